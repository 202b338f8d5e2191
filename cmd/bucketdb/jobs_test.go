package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestJobsAreShownPausedAndRun(t *testing.T) {
	at := testnode.New(t).Addr
	for range 2 {
		wantRun(t, at, "cluster jobs pause scrub", exitOK, "scrub is paused on all nodes")
	}
	wantRun(t, at, "cluster jobs", exitOK, "scrub +paused +0 B +- +- +-", "mirrors +standby .*")
	wantRun(t, at, "cluster status", exitOK, "paused jobs +scrub")
	if out := wantRun(t, at, "cluster jobs run scrub", exitFailure, ".*resume scrub.*"); strings.Contains(out, "try again") {
		t.Errorf("misleading advice: %s", out)
	}
	wantRun(t, at, "cluster jobs resume scrub", exitOK)
	wantRun(t, at, "cluster jobs run scrub --on n1", exitOK, "scrub has succeeded on 1 node")
	wantRun(t, at, "cluster jobs scrub", exitOK, `n1 +idle +0 B +\d+s ago +in (6d 23h|7d 0h) +1 +0 +-`)
	wantRun(t, at, "cluster jobs run mirrors", exitOK, ".*nothing to do")
	wantRun(t, at, "cluster jobs pause repair", exitFailure, ".*cannot be paused.*repair-rate.*")
	wantRun(t, at, "cluster jobs scrab", exitFailure, `.*no job "scrab".*`)
	wantRun(t, at, "cluster settings hold=yes", exitOK)
	_ = poll(t.Context(), time.Now().Add(time.Minute), func() error { // the next command reports a failure
		if _, out := runAt(t, at, "cluster jobs orphans"); !strings.Contains(out, "blocked") {
			return errors.New("the node has not adopted the setting")
		}
		return nil
	})
	wantRun(t, at, "cluster jobs run orphans", exitFailure, ".*node n1: .*hold is on.*")
	wantRun(t, at, "cluster jobs orphans", exitOK, "orphans is blocked, because .*hold.*")
}

func TestRunOfAJobFailsOnNodesThatFailRestartOrFallSilent(t *testing.T) {
	run := jobRun{pending: []string{"done", "failed", "restarted", "silent", "slow"}}
	for range maxSilentPolls {
		run.update(api.Jobs{Jobs: []api.Job{{Nodes: []api.JobStatus{{Node: "done", Request: api.JobRequestDone}, {Node: "restarted"},
			{Node: "failed", Request: api.JobRequestFailed, RequestError: "broken"}, {Node: "slow", Request: api.JobRequestPending}}}}})
	}
	want := []string{"node failed: broken", "node restarted: it has restarted, or no longer has this work", "node silent: it no longer responds"}
	if !slices.Equal(run.failures, want) || !slices.Equal(run.pending, []string{"slow"}) {
		t.Errorf("%+v", run)
	}
}
