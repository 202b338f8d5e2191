package queue

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// proxiedNode replays results by token, as a node does. Its proxy ends the first request with 502, and
// passes only two steps at a time in the next ones.
type proxiedNode struct {
	appliesFirst bool
	limitedFor   int  // requests
	ownLimit     bool // it is the node's, and not the proxy's
	requests     int
	results      map[string]int
	applied      []api.ID
}

func (n *proxiedNode) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	var body api.Log
	w, err := httptest.NewRecorder(), json.NewDecoder(r.Body).Decode(&body)
	switch n.requests++; {
	case n.requests == 1:
		if n.appliesFirst {
			n.applyLog(body)
		}
		w.WriteHeader(http.StatusBadGateway)
	case n.requests <= n.limitedFor && len(body.Steps) > 2:
		if n.ownLimit {
			w.Header().Set(api.HeaderError, object.KindTooLarge.String())
		}
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	default:
		w.Header().Set(api.HeaderCluster, "test")
		err = json.NewEncoder(w).Encode(n.applyLog(body))
	}
	return w.Result(), err
}

// applyLog commits runs of up to three steps.
func (n *proxiedNode) applyLog(l api.Log) (out api.LogApplied) {
	for out.Steps < len(l.Steps) {
		run := l.Steps[out.Steps:min(len(l.Steps), out.Steps+3)]
		token := fmt.Sprint(run[0].Seq)
		if n.results[token] == 0 {
			n.results[token] = len(run)
			for _, s := range run {
				n.applied = append(n.applied, s.Inode)
			}
		}
		out.Steps, out.Runs = out.Steps+n.results[token], append(out.Runs, api.LogRun{Steps: n.results[token], Index: 1})
	}
	return out
}

// recorder is an Owner that lists what fails.
type recorder struct {
	failed  []Failed
	settled map[object.InodeID]uint64
}

func (r *recorder) Committed(c Commit) { r.settled = c.Settled }
func (r *recorder) Failed(f []Failed)  { r.failed = append(r.failed, f...) }

// unsent returns a locked queue that sends nothing by itself.
func unsent(t *testing.T, node http.RoundTripper) (*Queue, *recorder) {
	c, err := api.NewClient([]string{"127.0.0.1:1"}, api.ClientOptions{HTTPClient: &http.Client{Transport: node}, Retries: -1})
	if err != nil {
		t.Fatal(err)
	}
	owner := &recorder{}
	q := New(Options{Cluster: c, Owner: owner, Losses: &Losses{}, Keep: c.Keep, TokenLife: time.Hour,
		Monitor: op.NewMonitor(func() (context.Context, func()) { return t.Context(), func() {} })})
	q.sending = true
	q.Monitor.Lock()
	t.Cleanup(q.Monitor.Unlock)
	return q, owner
}

func TestHalvedRequestAppliesEachStepOnce(t *testing.T) {
	const attempts = 30
	for _, node := range []*proxiedNode{{limitedFor: attempts}, {limitedFor: attempts, ownLimit: true}, {appliesFirst: true, limitedFor: attempts / 2}} {
		node.results = map[string]int{}
		q, _ := unsent(t, node)
		want := []api.ID{1, 2, 3, 4, 5, 6, 7, 8}
		for _, id := range want {
			q.Push(&Step{Step: api.Step{Op: api.StepCreate, Dir: 9, Inode: id}})
		}
		var err error
		for q.Barrier(); len(q.steps) > 0 && node.requests < attempts; {
			err = q.attempt()
		}
		if len(q.steps) > 0 || !slices.Equal(node.applied, want) {
			t.Errorf("%d were applied, and %d steps are left: %v", node.applied, len(q.steps), err)
		}
	}
}

func TestRefusalWithholdsWhatDestroysOrBuildsOnIt(t *testing.T) {
	q, owner := unsent(t, nil)
	step := func(op string, inode api.ID, version uint64, destroys bool) *Step {
		return &Step{Step: api.Step{Op: op, Dir: 9, Inode: inode}, Version: version, Destroys: destroys}
	}
	copyOfLost := step(api.StepCopy, 5, 4, false)
	copyOfLost.Source, copyOfLost.Ranges = 1, []api.Range{{Length: 1}}
	lost := []*Step{step(api.StepWrite, 1, 1, false), step(api.StepRename, 1, 0, false), step(api.StepUnlink, 2, 0, true),
		step(api.StepWrite, 3, 2, true), step(api.StepWrite, 3, 3, false), copyOfLost, step(api.StepLink, 5, 0, false)}
	var kept []*Step
	for i, s := range lost {
		kept = append(kept, step(api.StepWrite, api.ID(10+i), uint64(10+i), false))
		q.Push(s)
		q.Push(kept[i])
	}
	q.fail(func(s *Step) bool { return s == lost[0] }, &object.Error{Kind: object.KindConflict})
	if !slices.EqualFunc(owner.failed, lost, func(f Failed, s *Step) bool { return f.Step == s && f.Withheld == (s != lost[0]) }) {
		t.Errorf("%+v have failed", owner.failed)
	}
	if !slices.Equal(q.steps, kept) || len(q.pending) != len(kept) {
		t.Errorf("%d steps are left, on %v", len(q.steps), q.pending)
	}
	if owner.settled[3] != 3 {
		t.Errorf("the owner is left with provisional versions; it has learned of %v", owner.settled)
	}
}

func TestRefusedReservationWithholdsNothing(t *testing.T) {
	q, owner := unsent(t, nil)
	q.Push(&Step{Step: api.Step{Op: api.StepReserve, Dir: 8}})
	q.Push(&Step{Step: api.Step{Op: api.StepUnlink, Dir: 9, Inode: 1}, Destroys: true})
	q.fail(func(s *Step) bool { return s.Op == api.StepReserve }, &object.Error{Kind: object.KindStale})
	if len(owner.failed) != 1 || len(q.steps) != 1 || q.Losses.Count() != 0 {
		t.Errorf("%+v have failed, and %d steps are left", owner.failed, len(q.steps))
	}
}

func TestAppendOrCopyIsNotRepeatedOnceItsResultMayBeForgotten(t *testing.T) {
	for _, step := range []api.Step{
		{Op: api.StepWrite, Dir: 9, Inode: 1, Append: true, Ranges: []api.Range{{}}},
		{Op: api.StepCopy, Dir: 9, Inode: 1, Source: 2, Ranges: []api.Range{{Length: 1}}},
	} {
		node := &proxiedNode{appliesFirst: true, results: map[string]int{}}
		q, owner := unsent(t, node)
		q.Push(&Step{Step: step, Version: 1})
		if q.attempt() == nil {
			t.Fatal("the first request has passed")
		}
		clear(node.results)
		q.steps[0].sentAt = q.steps[0].sentAt.Add(-2 * q.TokenLife)
		if err := q.attempt(); err != nil || len(node.applied) != 1 || len(owner.failed) != 1 {
			t.Errorf("the %s was applied %d times, and %d steps have failed: %v", step.Op, len(node.applied), len(owner.failed), err)
		}
	}
}

func TestLogTakesWhatTheClusterCommitsInASecond(t *testing.T) {
	q, _ := unsent(t, nil)
	const link, file = 100 << 10, 16 << 10 // bytes a second, and bytes
	for range 5 {
		q.NoteWrite(link, time.Second)
	}
	for q.HasRoom(file) {
		q.Push(&Step{Step: api.Step{Op: api.StepWrite, Dir: 9, Inode: 1, Content: make([]byte, file)}})
	}
	if q.Bytes() > 2*link || q.Takes(4*link) {
		t.Errorf("over a slow link the log has %d bytes, and takes a step of %d: %t", q.Bytes(), 4*link, q.Takes(4*link))
	}
	for range 5 {
		q.NoteWrite(1<<20, 10*time.Millisecond)
	}
	if !q.HasRoom(file) || !q.Takes(4*link) {
		t.Error("the log stays short once the link is fast")
	}
}
