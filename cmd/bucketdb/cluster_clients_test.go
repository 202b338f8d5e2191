package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestClientsCommands(t *testing.T) {
	t.Parallel()
	at := startSingleNode(t)
	mount, err := api.NewClient([]string{"http://" + at}, api.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer mount.Close()
	if _, err := mount.OpenLease(t.Context()); err != nil {
		t.Fatal(err)
	}
	// A listing omits the partitions that are slow to respond, and says so.
	clients := func(args string) (code int, out, errs string) {
		for deadline := time.Now().Add(time.Minute); ; {
			code, out, errs = command(t, at, strings.Fields("cluster clients "+args)...)
			if !strings.Contains(out, "partition 0: ") || time.Now().After(deadline) {
				return code, out, errs
			}
			if _, err := mount.RenewLease(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	var list api.ClusterClients
	_, out, errs := clients("--json")
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list.Clients) != 1 {
		t.Fatalf("%v: %s%s", err, out, errs)
	}
	id := list.Clients[0].ID
	for _, tc := range []struct {
		args string
		code int
		says string
	}{
		{"", 0, id + "  -     -        0            active        0"},
		{"evcit " + id, 2, "evcit"},
		{"evict", 2, "--help"},
		{"evict 12", 2, "32 hexadecimal digits"},
		{"evict " + strings.Repeat("1", 32), 1, "has no delegations, client lease or kept files"},
		{"evict " + id, 0, "Ended the client lease of client " + id},
	} {
		code, out, errs := clients(tc.args)
		if code != tc.code || !strings.Contains(out+errs, tc.says) {
			t.Errorf("%q: want exit code %d and %q, got %d:\n%s%s", tc.args, tc.code, tc.says, code, out, errs)
		}
	}
	if _, err := mount.RenewLease(t.Context()); !object.IsKind(err, object.KindSessionEnded) {
		t.Errorf("the evicted client renews its lease: %v", err)
	}
}

func TestClientsTableEscapesText(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	a := &app{io: streams{out: &out}}
	err := a.printClients(api.ClusterClients{
		Clients:  []api.ClusterClient{{ID: "1", User: "a\x1b[2J\nb", Address: "c\td", Directories: 2, Lease: "none"}},
		Problems: []string{"node n2: e\nf"},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`$'a\u001b[2J\nb'`, `$'c\td'`, "2 (idle)", "incomplete", `node n2: e\nf`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in\n%s", want, &out)
		}
	}
}

func TestEvictionFailsIfANodeDidNotRespond(t *testing.T) {
	t.Parallel()
	for _, found := range []bool{false, true} {
		_, err := evictionText(object.ClientID{1}, api.Eviction{Lease: found, Problems: []string{"node n2: down"}})
		if err == nil || !strings.Contains(err.Error(), "node n2: down") || strings.Contains(err.Error(), "ended") != found {
			t.Errorf("found %t: %v", found, err)
		}
	}
}
