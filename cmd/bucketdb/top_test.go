package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/top"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const metricsPage = "bucketdb_http_requests_in_flight 3\n"

func TestTopRefusesBadArguments(t *testing.T) {
	s := newSession(t)
	s.fails(exitUsage, "--interval is 0s", "top", "--interval", "0s")
	s.fails(exitUsage, "--count is -1", "top", "--count=-1")
	s.fails(exitFailure, "not the mount point", "top", t.TempDir())
}

func TestTopReachesAdvertisedNodes(t *testing.T) {
	t.Parallel()
	other := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, metricsPage) }))
	defer other.Close()
	first := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/metrics" {
			fmt.Fprint(w, metricsPage)
			return
		}
		_ = json.NewEncoder(w).Encode(api.Cluster{Node: "n1", Nodes: []api.ClusterNode{
			{ID: "n1"}, {ID: "n2", API: other.Listener.Addr().String()}, {ID: "n3"}, {ID: "n4", State: "removed"}}})
	}))
	defer first.Close()
	code, out, errs := command(t, first.URL, "top", "--interval", "10ms", "-n", "2")
	for text, times := range map[string]int{"\nn1 ": 2, "\nn2 ": 2, "\ntotal ": 2, "n3: it advertises no API address": 2, "n4": 0, "\x1b": 0} {
		if code != exitOK || strings.Count(out, text) != times {
			t.Errorf("exit code %d; want %q %d times in:\n%s%s", code, text, times, out, errs)
		}
	}
	var r top.Report
	_, out, errs = command(t, first.URL, "top", "--interval", "10ms", "-n", "1", "--json")
	if err := json.Unmarshal([]byte(out), &r); err != nil || len(r.Nodes) != 3 || r.Total.Active != 4 {
		t.Errorf("%v: %s%s", err, out, errs)
	}
}

func TestTopFailsIfAReportHadNoNode(t *testing.T) {
	t.Parallel()
	var scrapes atomic.Int32
	node := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/metrics":
			_ = json.NewEncoder(w).Encode(api.Cluster{Node: "n1", Nodes: []api.ClusterNode{{ID: "n1"}}})
		case scrapes.Add(1) == 2:
			fmt.Fprint(w, "not metrics\n")
		default:
			fmt.Fprint(w, metricsPage)
		}
	}))
	defer node.Close()
	code, out, errs := command(t, node.URL, "top", "--interval", "10ms", "-n", "3")
	if code == exitOK || strings.Count(out, "NODE") != 3 || !strings.Contains(errs, "no node responded for report 1") {
		t.Errorf("exit code %d:\n%s%s", code, out, errs)
	}
}
