package main

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// wantRun runs a command, and checks its exit code and that each pattern matches a line.
func wantRun(t *testing.T, endpoints, command string, code int, patterns ...string) string {
	t.Helper()
	got, out := runAt(t, endpoints, command)
	if got != code {
		t.Errorf("%s: exit code %d, want %d:\n%s", command, got, code, out)
	}
	wantLines(t, out, patterns...)
	return out
}

func TestUpgradeIsShownHeldAndFinished(t *testing.T) {
	t.Parallel()
	at := testnode.Upgraded(t).Addr
	wantRun(t, at, "cluster upgrade", exitOK, "state +pending: every node runs "+formats.Release, "protocol +24",
		"way back +open: every node can return to "+formats.PreviousRelease, "finishes +by itself in (7d 0h|6d 23h)", "next .*upgrade hold.*", "n1 +"+formats.Release+" .* yes")
	wantRun(t, at, "cluster status", exitOK, "health +good", "upgrade +pending: .*; nodes can return to "+formats.PreviousRelease)
	wantRun(t, at, "cluster upgrade hold", exitOK, "The upgrade is held.*")
	var u api.Upgrade
	if out := wantRun(t, at, "cluster upgrade --json", exitOK); json.Unmarshal([]byte(out), &u) != nil || u.State != api.UpgradeHeld || len(u.Nodes) != 1 {
		t.Errorf("as JSON: %s", out)
	}
	wantRun(t, at, "cluster upgrade hold --undo", exitOK, "The hold is undone. The upgrade is pending.*")
	wantRun(t, at, "cluster upgrade finnish", exitUsage)
	for range 2 {
		wantRun(t, at, "cluster upgrade finish", exitOK, "The upgrade is finished.*")
	}
	wantRun(t, at, "cluster upgrade", exitOK, "state +finished: .*", "way back +closed.*", "n1 .* no")
	wantRun(t, at, "cluster upgrade hold", exitFailure, ".*only before it is finished.*")
	if out := wantRun(t, at, "cluster status", exitOK); strings.Contains(out, "upgrade") {
		t.Errorf("the status of a finished upgrade:\n%s", out)
	}
}

// A node of the previous release has finished its own upgrade, and agrees to everything.
func TestUpgradeCommandsPassOverThePreviousRelease(t *testing.T) {
	t.Parallel()
	upgraded := testnode.Upgraded(t).Addr
	finished := api.Upgrade{State: api.UpgradeFinished, Release: formats.PreviousRelease, Nodes: []api.UpgradeNode{
		{ID: "n1", Reachable: true, Protocol: formats.Protocol, Release: formats.Release},
		{ID: "n2", Reachable: true, Protocol: formats.PreviousProtocol, Release: formats.PreviousRelease}}}
	old := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cluster" {
			_ = json.NewEncoder(w).Encode(api.Cluster{Node: "n2", Upgrade: &finished})
		} else {
			_ = json.NewEncoder(w).Encode(finished)
		}
	}))
	defer old.Close()
	wantRun(t, old.URL, "cluster status", exitOK, "upgrade +mixed: .*")
	wantRun(t, old.URL, "cluster upgrade", exitOK, "state +mixed: .*", "way back +unknown: .*", "next +upgrade one node at a time: n2")
	for _, command := range []string{"hold", "hold --undo", "finish"} {
		wantRun(t, old.URL, "cluster upgrade "+command, exitFailure, ".*Node n1 is upgraded: give its address.*")
	}
	wantRun(t, old.URL+","+upgraded, "cluster upgrade hold", exitOK)
	wantRun(t, old.URL+","+upgraded, "cluster upgrade", exitOK, "state +held: .*")
}

func TestCommandsNameTheReleaseThatANodeLacks(t *testing.T) {
	t.Parallel()
	old := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderError, object.KindNotSupported.String())
		w.WriteHeader(http.StatusNotFound)
		_ = json.NewEncoder(w).Encode(api.Problem{Message: "there is nothing at " + r.URL.Path})
	}))
	defer old.Close()
	for _, command := range []string{"cluster upgrade", "cluster upgrade finish", "cluster jobs", "cluster check", "mirror status", "user limits"} {
		wantRun(t, old.URL, command, exitFailure, ".*needs nodes of release "+formats.PreviousRelease+" or later", ".*upgrade the nodes.*")
	}
}

func TestUpgradeTextsNameWhatItWaitsFor(t *testing.T) {
	t.Parallel()
	up := api.UpgradeNode{ID: "n1", Protocol: formats.Protocol, Reachable: true}
	silent, holding := api.UpgradeNode{ID: "n2", Protocol: formats.Protocol}, api.UpgradeNode{ID: "n2", Protocol: formats.Protocol, Reachable: true, Held: true}
	for _, c := range []struct {
		state          string
		left           time.Duration
		other          api.UpgradeNode
		finishes, next string
	}{
		{api.UpgradePending, 90 * time.Minute, up, "by itself in 1h 30m", "wait"},
		{api.UpgradePending, 0, up, "in a moment", "wait"},
		{api.UpgradePending, 0, silent, "only after a response from n2", "start n2"},
		{api.UpgradeFinishing, 0, silent, "only after a response from n2", "start n2"},
		{api.UpgradeHeld, 0, holding, "only on request (Config.HoldUpgrade on n2)", "'bucketdb cluster upgrade finish'"},
	} {
		u := api.Upgrade{State: c.state, FinishesIn: c.left, Nodes: []api.UpgradeNode{up, c.other}}
		if finishes, next := finishText(u), nextStepText(u); finishes != c.finishes || !strings.HasPrefix(next, c.next) {
			t.Errorf("%+v finishes %q, and the next step is %q", u, finishes, next)
		}
	}
}

func TestCheckReportsTheReplicas(t *testing.T) {
	t.Parallel()
	at := func(r api.CheckResult) string {
		srv := newNodeWithCheckResult(&r)
		t.Cleanup(srv.Close)
		return srv.URL
	}
	wantRun(t, at(api.CheckResult{Node: "n1", OK: true, Replicas: 8}), "cluster check", exitOK,
		"replicas +8 compared by hash")
	differs := api.Finding{Kind: api.FindingReplicas, Problems: []string{"partition 2 differs on n2"}}
	wantRun(t, at(api.CheckResult{Node: "n1", Replicas: 12, Findings: []api.Finding{differs}}), "cluster check", exitFailure,
		" +partition 2 differs on n2", "bucketdb: the cluster's replicas differ: 1 problem")
}

func TestCheckPassesOverANodeThatIsDown(t *testing.T) {
	t.Parallel()
	down := newFakeNode(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer down.Close()
	up := newNodeWithCheckResult(&api.CheckResult{Node: "n2", OK: true})
	defer up.Close()
	wantRun(t, down.URL+","+up.URL, "cluster check", exitOK, "node +n2")
}
