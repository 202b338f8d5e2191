package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// newNodeWithCheckResult starts a server whose checks end at once.
func newNodeWithCheckResult(result *api.CheckResult) *httptest.Server {
	return newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.CheckStatus{ID: "1", Result: result})
	}))
}

func refuse(w http.ResponseWriter, status int, kind object.Kind) {
	w.Header().Set(api.HeaderError, kind.String())
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(api.Problem{Kind: kind.String(), Message: "refused"})
}

// The first check is lost with its node, the second ends, and the third fails.
func TestCheckFollowsTheJob(t *testing.T) {
	t.Parallel()
	var started, polls atomic.Int64
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := api.CheckStatus{ID: path.Base(r.URL.Path), Node: "n2", Seconds: 90, Pass: 1, Stage: "survey", Done: 3, Total: 65}
		switch {
		case r.Method == "POST":
			s.ID = fmt.Sprint(started.Add(1))
			w.WriteHeader(http.StatusAccepted)
		case s.ID == "1":
			refuse(w, http.StatusNotFound, object.KindNotFound)
			return
		case s.ID == "3":
			s.Error, s.ErrorKind = "partition 2 has no leader", object.KindUnavailable.String()
		case polls.Add(1) == 1:
			s.Done = 40
		default:
			s.Result = &api.CheckResult{Node: "n2", OK: true}
		}
		_ = json.NewEncoder(w).Encode(s)
	}))
	defer srv.Close()
	wantRun(t, srv.URL, "cluster check", exitOK, "checking for 1m30s: node n2, pass 1, survey: 3 of 65 partitions",
		"checking for .* 40 of 65 partitions", "result +every invariant holds")
	wantRun(t, srv.URL, "cluster check", exitFailure, "bucketdb: the check on node n2 has no result: partition 2 has no leader")
}

// The report names each kind as programs know it, and says where it was cut off.
func TestCheckReport(t *testing.T) {
	result := api.CheckResult{Node: "n1", Chunks: 7, Truncated: true, Findings: []api.Finding{
		{Kind: api.FindingMissing, Meaning: "gone", Advice: "bring it back", Problems: []string{"chunk 1"}},
		{Kind: api.FindingStray, Meaning: "too many", Advice: "wait", Problems: []string{"chunk 2", "chunk 3"}, Truncated: true},
	}}
	srv := newNodeWithCheckResult(&result)
	defer srv.Close()
	check := func(args ...string) (int, string) {
		var out, errs bytes.Buffer
		args = append([]string{"cluster", "check", "--endpoint", srv.URL}, args...)
		code := run(t.Context(), args, streams{in: strings.NewReader(""), out: &out, err: &errs}, noEnv)
		return code, out.String() + errs.String()
	}
	code, out := check()
	for _, want := range []string{"3 or more problems", "missing-data (1)\n", "stray-data (2 or more)\n", "What to do: bring it back", "is inconsistent"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in the report:\n%s", want, out)
		}
	}
	if code != exitFailure {
		t.Errorf("exit code %d", code)
	}
	result.Findings[1].Unlisted = 40
	if _, out = check(); !strings.Contains(out, "  43 problems\n") || !strings.Contains(out, "stray-data (42, of which 2 are listed)\n") {
		t.Errorf("%s", out)
	}
	_, out = check("--json")
	var got api.CheckResult
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&got); err != nil || got.Findings[1].Kind != api.FindingStray || !got.Findings[1].Truncated {
		t.Errorf("%v: %s", err, out)
	}
	result.Truncated, result.Findings = false, result.Findings[:1]
	if _, out = check(); !strings.Contains(out, "  1 problem\n") {
		t.Errorf("%s", out)
	}
}

// cp of a standard input that nobody writes to ends when it is interrupted.
func TestCopyOfASilentInputCanBeInterrupted(t *testing.T) {
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) })) // cut off
	defer srv.Close()
	in, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan int, 1)
	go func() {
		done <- run(ctx, []string{"cp", "-", "bd://box/key", "--endpoint", srv.URL}, streams{in: in, out: io.Discard, err: io.Discard}, noEnv)
	}()
	if _, err := w.Write([]byte("some")); err != nil { // returns when the command has read it
		t.Fatal(err)
	}
	cancel()
	select {
	case code := <-done:
		if code == exitOK {
			t.Error("it succeeds")
		}
	case <-time.After(time.Minute):
		t.Fatal("it does not end")
	}
}

// A check that began before the command has found nothing, and the next finds a fault.
func TestCheckAcceptsAnEarlierOneOnlyWithAttach(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]int{"cluster check": exitFailure, "cluster check --attach": exitOK} {
		var started atomic.Int64
		srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s := api.CheckStatus{ID: path.Base(r.URL.Path), Node: "n2", Seconds: 90}
			if r.Method == "POST" {
				s.ID = fmt.Sprint(started.Add(1))
				w.WriteHeader(http.StatusAccepted)
			} else if s.ID == "1" {
				s.Result = &api.CheckResult{Node: "n2", OK: true}
			} else {
				s.Error, s.ErrorKind = "a later fault", object.KindCorrupt.String()
			}
			_ = json.NewEncoder(w).Encode(s)
		}))
		defer srv.Close()
		wantRun(t, srv.URL, command, want)
	}
}

func TestCheckWithHeadersAcceptsNoReportOfNames(t *testing.T) {
	t.Parallel()
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := api.CheckStatus{ID: "1", Result: &api.CheckResult{OK: true, Chunks: 7, NamesOnly: 5}}
		if r.URL.Query().Has("headers") {
			s.Result.AllHeaders, s.Result.NamesOnly = true, 0
		}
		_ = json.NewEncoder(w).Encode(s)
	}))
	defer srv.Close()
	wantRun(t, srv.URL, "cluster check", exitOK, "headers +not read for 5 chunks, .*")
	wantRun(t, srv.URL, "cluster check --headers", exitOK, "headers +all read, on the nodes that responded")
	wantRun(t, srv.URL, "cluster check --headers --last", exitFailure, "bucketdb: the last check did not read all headers")
}

func TestCheckCancelStartsNoCheck(t *testing.T) {
	t.Parallel()
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != "DELETE" || r.URL.Path != "/cluster/checks" {
			t.Errorf("a request %s %s", r.Method, r.URL)
		}
		_ = json.NewEncoder(w).Encode(api.CheckStatus{ID: "1", Node: "n2"})
	}))
	defer srv.Close()
	wantRun(t, srv.URL, "cluster check --cancel", exitOK, "canceled the check that node n2 began at .*")
}
