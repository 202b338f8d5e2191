package main

import (
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

// The certificate's files have byte order marks, which the server and --ca-file must skip.
func TestHealthOfALocalNodeWithTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := makeCertificates(dir, []string{"127.0.0.1"}, time.Now()); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"ca.crt", "server.crt", "server.key"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		writeTree(t, dir, map[string]string{name: "\ufeff" + string(text)})
	}
	pair, err := auth.OpenCertificate(dir+"/server.crt", dir+"/server.key", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	plain := newFakeNode(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer plain.Close()
	secure := httptest.NewUnstartedServer(plain.Config.Handler)
	secure.Listener = tls.NewListener(secure.Listener, pair.Config())
	secure.Start()
	defer secure.Close()
	address := secure.Listener.Addr().String()
	expect := expecter(t, "", dir)
	expect("health --wait 1m --local --api "+address[len("127.0.0.1"):], 0, "https://"+address+" is ready")
	expect("health --wait 1m --local --api "+plain.Listener.Addr().String(), 0, plain.URL+" is ready")
	expect("health --wait 1m --ca-file @/ca.crt --endpoint https://"+address, 0, "is ready")
}

func TestHealthWaitsForTheCluster(t *testing.T) {
	t.Parallel()
	var status atomic.Pointer[api.Cluster]
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(status.Load()) }))
	defer srv.Close()
	expect := expecter(t, srv.URL, t.TempDir())
	up, down := api.ClusterNode{Reachable: true, Ready: true}, api.ClusterNode{}
	const line = "health --nodes 2 --formed-file @/formed"

	status.Store(&api.Cluster{Nodes: []api.ClusterNode{up, down}, Progress: api.Progress{Planned: true}})
	expect(line, exitFailure, "1 of 2 nodes are ready")
	status.Store(&api.Cluster{Nodes: []api.ClusterNode{up, up}, Health: api.ClusterHealth{State: api.HealthDegraded, Problems: []string{"3 partitions lack replicas"}}})
	expect(line, exitFailure, "3 partitions lack replicas")
	status.Store(&api.Cluster{Nodes: []api.ClusterNode{up, up}, Progress: api.Progress{Planned: true}, Health: api.ClusterHealth{State: api.HealthGood}})
	expect(line, 0, "health is good")
	status.Store(&api.Cluster{Nodes: []api.ClusterNode{up, down}})
	expect(line, 0, "is ready") // the loss of another node does not make this one unhealthy
}

func TestHealthMentionsADoubtedDate(t *testing.T) {
	t.Parallel()
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.Health{ClockDoubt: "the clock has jumped"})
	}))
	defer srv.Close()
	expecter(t, srv.URL, t.TempDir())("health", 0, "is ready; it doubts the date, because the clock has jumped")
}
