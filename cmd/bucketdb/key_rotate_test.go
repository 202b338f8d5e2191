package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// fullDisk is an output that takes nothing.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestUserRotatesItsOwnKeyWithoutLosingAccess(t *testing.T) {
	n, ctx := testnode.Guarded(t), t.Context()
	user := func(name string) api.Credentials {
		n.Check(n.Client.AddUser(ctx, name))
		key, err := n.Client.AddKey(ctx, name, "")
		n.Check(err)
		return key
	}
	ana, ben, file := user("ana"), user("ben"), filepath.Join(t.TempDir(), "credentials")
	asAna := func(addr string, out io.Writer, args ...string) (int, string) {
		var errs bytes.Buffer
		n.Check(os.WriteFile(file, []byte(ana.Text()), 0o600))
		code := run(ctx, append(args, "--endpoint", addr, "--credentials-file", file), streams{out: out, err: &errs}, noEnv)
		return code, errs.String()
	}
	works := func(key api.Credentials) bool {
		who, err := n.As(key).Client.WhoAmI(ctx)
		return err == nil && who.User != ""
	}
	var out bytes.Buffer
	if code, errs := asAna(n.Addr, &out, "key", "rotate"); code == 0 || out.Len() > 0 || !strings.Contains(errs, "--rotate-keys yes") {
		t.Errorf("without the permission it exits with %d: %s%s", code, &out, errs)
	}
	n.Check(n.Client.SetLimits(ctx, api.LimitsChange{User: api.AllUsers, Set: api.Limits{RotateKeys: new(true)}}))
	if code, errs := asAna(n.Addr, &out, "key", "rotate", ben.AccessKey); code == 0 || out.Len() > 0 || !strings.Contains(errs, "key list") || !works(ben) {
		t.Errorf("with another user's key it exits with %d: %s%s", code, &out, errs)
	}
	if code, errs := asAna(n.Addr, fullDisk{}, "key", "rotate"); code == 0 || !works(ana) {
		t.Fatalf("a key that was not printed has replaced the old one: %d, %s", code, errs)
	}

	losing := n.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if r.Method == http.MethodPost { // so the client gets the response to a second attempt
			body, err := io.ReadAll(r.Body)
			n.Check(err)
			first := r.Clone(r.Context())
			first.Body, r.Body = io.NopCloser(bytes.NewReader(body)), io.NopCloser(bytes.NewReader(body))
			node.ServeHTTP(httptest.NewRecorder(), first)
		}
		node.ServeHTTP(w, r)
	})
	for addr, succeeds := range map[string]bool{n.Addr: true, losing.Addr: false} {
		out.Reset()
		code, errs := asAna(addr, &out, "key", "rotate")
		printed, err := api.ParseCredentials(out.String())
		if (code == 0) != succeeds || err != nil || !works(printed) || works(ana) || !succeeds && !strings.Contains(errs, "Keep the key") {
			t.Fatalf("it exits with %d: %s%s", code, &out, errs)
		}
		ana = printed
	}
	out.Reset()
	if code, errs := asAna(n.Addr, &out, "key", "list"); code != 0 || strings.Count(out.String(), "\n") != 2 || !strings.Contains(out.String(), ana.AccessKey) {
		t.Errorf("the list: %s%s", &out, errs)
	}
}

func TestRefusedRotationPrintsNoKey(t *testing.T) {
	n, ctx := testnode.Guarded(t), t.Context()
	keys := map[string]api.Credentials{}
	for _, name := range []string{"admin", "ana"} {
		n.Check(n.Client.AddUser(ctx, name))
		key, err := n.Client.AddKey(ctx, name, "")
		n.Check(err)
		keys[name] = key
	}
	n.Check(n.Client.Grant(ctx, "admin", api.Grant{Bucket: api.AllBuckets, Role: "owner"}))
	demoting := n.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if r.Method == http.MethodPost {
			n.Check(n.Client.Grant(ctx, "admin", api.Grant{Bucket: api.AllBuckets, Role: "read"}))
		}
		node.ServeHTTP(w, r)
	})
	file := filepath.Join(t.TempDir(), "credentials")
	n.Check(os.WriteFile(file, []byte(keys["admin"].Text()), 0o600))
	var out bytes.Buffer
	code := run(ctx, []string{"key", "rotate", keys["ana"].AccessKey, "--endpoint", demoting.Addr, "--credentials-file", file}, streams{out: &out, err: &out}, noEnv)
	if code == 0 || !strings.Contains(out.String(), "add key") || strings.Contains(out.String(), "secret") {
		t.Errorf("it exits with %d: %s", code, &out)
	}
}
