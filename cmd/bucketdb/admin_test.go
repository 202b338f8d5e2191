package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/s3"
)

// command runs the CLI against an endpoint.
func command(t *testing.T, endpoint string, args ...string) (code int, out, errs string) {
	t.Helper()
	var o, e bytes.Buffer
	code = run(t.Context(), append(args, "-endpoint", endpoint), streams{in: strings.NewReader(""), out: &o, err: &e}, noEnv)
	return code, o.String(), e.String()
}

func startSingleNode(t *testing.T) (endpoint string) {
	t.Helper()
	n, _ := testnode.Start(t, freeAddress(t), server.Options{Lifecycle: s3.Lifecycle()})
	return n.Addr
}

// TestClusterCommands checks the commands' output and errors against a real node.
func TestClusterCommands(t *testing.T) {
	at := startSingleNode(t)
	for _, tc := range []struct {
		args string
		code int
		says []string
	}{
		{"cluster rebalance -timeout 30s", 0, []string{"The cluster is balanced"}},
		{"cluster status", 0, []string{"member      n1, up", "health      good", "to move     nothing", "5, 5 with a leader"}},
		{"cluster nodes", 0, []string{"NODE", "n1    up", "CHUNK GROUPS", " 1024 "}},
		{"cluster partitions", 0, []string{"PARTITION", "n1*", "1/1", "COPIES OR SHARDS"}},
		{"cluster partitions -unsettled", 0, []string{"PARTITION"}},
		{"cluster join", 0, []string{"bucketdb -id n2 -join 127.0.0.1:", "no secret"}},
		{"cluster join n7", 0, []string{"-id n7", "./n7/metadata"}},
		{"cluster join n1", 1, []string{`already has a node "n1"`}},
		{"cluster weight n1 42", 0, []string{"weight 42"}},
		{"cluster weight n1 much", 2, []string{"whole number"}},
		{"cluster weight n1", 2, []string{"--help"}},
		{"cluster zone n1 cellar", 0, []string{`zone "cellar"`}},
		{"cluster drain n1", 1, []string{"the last one that accepts data", "--join"}},
		{"cluster drain --undo n1", 0, []string{"accepts data again"}},
		{"cluster drain n9 -no-wait", 1, []string{"no node", "n9"}},
		{"cluster remove n1", 1, []string{"drain it", "cluster nodes"}},
		{"cluster transfer 1 n1", 0, []string{"n1 leads partition 1", "after 10m"}},
		{"cluster transfer 0 n1 -keep 90s", 0, []string{"n1 leads partition 0", "1m30s"}},
		{"cluster transfer 1", 1, []string{"no other replica", "cluster partitions"}},
		{"cluster transfer 1 n9", 1, []string{`no node "n9"`}},
		{"cluster transfer 77 n1", 1, []string{"no partition 77", "0 (the control group) to 4"}},
		{"cluster transfer one", 2, []string{"must be a number"}},
		{"cluster transfer 1 -keep 0s", 2, []string{"--keep"}},
		{"cluster transfer", 2, []string{"--help"}},
		{"cluster grow 6", 0, []string{"The cluster has 6 partitions"}},
		{"cluster grow 6 -no-wait", 0, []string{"growing to 6 partitions"}},
		{"cluster grow 5", 1, []string{"none can be removed"}},
		{"cluster grow many", 2, []string{"whole number"}},
		{"cluster status", 0, []string{"7, 7 with a leader"}},
		{"cluster settings", 0, []string{"rf               3", "gone-after       10m0s"}},
		{"cluster settings rf=2 gone-after=90s group_moves=9", 0, []string{"rf               2", "gone-after       1m30s", "group-moves      9"}},
		{"cluster settings repair-rate=16M rewrite_rate=2048", 0, []string{"repair-rate      16M", "rewrite-rate     2K"}},
		{"cluster settings repair-rate=0", 0, []string{"repair-rate      0", "rewrite-rate     2K"}},
		{"cluster settings repair-rate=slow", 2, []string{"repair-rate", "not a size"}},
		{"cluster settings rewrite-rate=1", 1, []string{"1024 bytes per second"}},
		{"cluster settings scheme=replicated:2", 0, []string{"scheme           replicated:2"}},
		{"mb two-copies", 0, nil},
		{"storage two-copies", 0, []string{"replicated:2"}},
		{"mb --scheme replicated:3 three-copies", 0, nil},
		{"storage three-copies", 0, []string{"replicated:3"}},
		{"cluster export", 0, []string{"\n  scheme: replicated:2\n"}},
		{"cluster settings scheme=rs:4+2", 1, []string{"needs 6 nodes"}},
		{"cluster settings scheme=raid6", 2, []string{"not a storage scheme"}},
		{"cluster settings scheme=replicated:3", 0, []string{"scheme           replicated:3"}},
		{"cluster settings rf=none", 2, []string{"whole number"}},
		{"cluster settings fr=1", 2, []string{"not a setting", "groups-per-node"}},
		{"cluster settings rf=99", 1, []string{"choose 1 to"}},
		{"health", 0, []string{"is ready"}},
	} {
		code, out, errs := command(t, at, strings.Fields(tc.args)...)
		if code != tc.code {
			t.Errorf("%s: exit code %d, want %d", tc.args, code, tc.code)
		}
		for _, want := range tc.says {
			if !strings.Contains(out+errs, want) {
				t.Errorf("%s: %q is missing in\n%s%s", tc.args, want, out, errs)
			}
		}
	}
	for args, into := range map[string]any{"cluster status": &api.Cluster{}, "cluster nodes": &api.Nodes{}, "cluster partitions": &api.Placement{}, "cluster settings": &api.Settings{}, "cluster join": &joinInfo{}} {
		code, out, errs := command(t, at, append(strings.Fields(args), "-json")...)
		d := json.NewDecoder(strings.NewReader(out))
		d.DisallowUnknownFields()
		if err := d.Decode(into); code != 0 || err != nil {
			t.Errorf("%s -json: %d, %v: %s%s", args, code, err, out, errs)
		}
	}
}

// Joining requires the secret if the nodes are reachable from other machines.
func TestJoinPlanRequiresSecretOffLoopback(t *testing.T) {
	s := api.Cluster{Nodes: []api.ClusterNode{{ID: "a", State: "up", Peer: "10.0.0.1:8080"}, {ID: "n2", State: "removed", Peer: "10.0.0.2:8080"}, {ID: "c", State: "up", Peer: "10.0.0.3:8080"}}}
	j, err := planJoin(s, "")
	if err != nil || j.ID != "n4" || !j.Secret || strings.Join(j.Join, ",") != "10.0.0.1:8080,10.0.0.3:8080" || !strings.Contains(j.Command, "--cluster-secret-file") {
		t.Errorf("%+v, %v", j, err)
	}
	if j, err := planJoin(s, "n2"); err != nil || j.ID != "n2" {
		t.Errorf("the name of a removed node: %+v, %v", j, err)
	}
	if _, err := planJoin(api.Cluster{Nodes: []api.ClusterNode{{ID: "a", State: "up"}}}, ""); err == nil || !strings.Contains(cli.Format(err), "-http") {
		t.Errorf("without a port: %v", err)
	}
}

// drainServer responds to node listings with a scripted sequence, and repeats the last entry.
type drainServer struct {
	mu        sync.Mutex
	responses []api.ClusterNode
}

func (d *drainServer) script(responses ...api.ClusterNode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.responses = responses
}

func (d *drainServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r.Method == http.MethodPost {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	n := d.responses[0]
	if len(d.responses) > 1 {
		d.responses = d.responses[1:]
	}
	_ = json.NewEncoder(w).Encode(api.Nodes{Nodes: []api.ClusterNode{n}}) // the client reports a failure
}

// The command also ends if the drain is stuck, times out or is cancelled.
func TestDrainWaitsUntilNodeIsEmpty(t *testing.T) {
	var d drainServer
	srv := newFakeNode(&d)
	defer srv.Close()
	busy := api.ClusterNode{ID: "n3", State: "draining", Replicas: 4, Groups: 9}
	stuck := api.ClusterNode{ID: "n3", State: "draining", Replicas: 1, PlannedReplicas: 1, Note: "keeps 1 replicas: add a node"}
	for name, tc := range map[string]struct {
		responses []api.ClusterNode
		code      int
		says      string
	}{
		"done":          {[]api.ClusterNode{busy, {ID: "n3", State: "draining", Empty: true}}, 0, "n3 is empty"},
		"stuck":         {[]api.ClusterNode{busy, stuck}, 1, "add a node"},
		"was cancelled": {[]api.ClusterNode{busy, {ID: "n3", State: "up"}}, 1, "was cancelled"},
		"too long":      {[]api.ClusterNode{busy}, 1, "continues in the background"},
		"vanished":      {[]api.ClusterNode{{ID: "other"}}, 1, "no node"},
	} {
		d.script(tc.responses...)
		timeout := "1m"
		if name == "too long" {
			timeout = "2s"
		}
		began := time.Now()
		code, out, errs := command(t, srv.URL, "cluster", "drain", "n3", "-timeout", timeout)
		if code != tc.code || !strings.Contains(out+errs, tc.says) {
			t.Errorf("%s: %d after %v, %s%s", name, code, time.Since(began), out, errs)
		}
	}
}

func TestStatusShowsEstimateAndAdvice(t *testing.T) {
	var out bytes.Buffer
	a := &app{}
	a.io.out = &out
	err := a.printStatus(api.Cluster{Nodes: []api.ClusterNode{{ID: "n3", State: "up"}},
		Progress: api.Progress{Planned: true, Partitions: 65, Adding: 2, Suggested: 256, BytesToGo: 90 << 20, Speed: 1 << 20, SecondsLeft: 90}})
	for _, want := range []string{"to go, 1m30s at 1", "2 partitions, waiting for n3", "outgrown the 64 partitions: 'bucketdb cluster grow 256'"} {
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%q lacks %q: %v", &out, want, err)
		}
	}
}
