package main

import (
	"archive/tar"
	"compress/gzip"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDiagnoseNamesMissingNodes(t *testing.T) {
	t.Parallel()
	// A node's diagnosis is an empty archive. Its view of the cluster has n2 at the given address.
	node := func(id, addressOfN2 string) string {
		srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasSuffix(r.URL.Path, "/diagnosis") {
				fmt.Fprintf(w, `{"node": %q, "nodes": [{"id": "n1"}, {"id": "n2", "api": %q}, {"id": "n3", "state": "removed"}]}`, id, addressOfN2)
			}
		}))
		t.Cleanup(srv.Close)
		return srv.Listener.Addr().String()
	}
	refusing := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	t.Cleanup(refusing.Close)
	broken, n2 := refusing.Listener.Addr().String(), node("n2", "")
	for _, c := range []struct {
		name      string
		endpoints []string
		lacks     string
	}{
		{"all answer", []string{node("n1", n2)}, ""},
		{"n2 answers at another address", []string{node("n1", broken), n2}, ""},
		{"n2 fails", []string{node("n1", broken)}, "n2"},
		{"n2 fails and was given", []string{broken, node("n1", broken)}, "n2"},
		{"n2 has no address", []string{node("n1", "")}, "n2"},
		{"the address of n2 leads to n1", []string{node("n1", node("n1", ""))}, "n2"},
		{"an unknown address fails", []string{broken, node("n1", n2)}, "http://" + broken},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			code, says := exitOK, "Wrote "
			if c.lacks != "" {
				code, says = exitFailure, "the archive lacks "+c.lacks+"\n"
			}
			expecter(t, "http://"+strings.Join(c.endpoints, ",http://"), dir)("diagnose @/d.tar.gz", code, says)
			f, err := os.Open(filepath.Join(dir, "d.tar.gz"))
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			z, err := gzip.NewReader(f)
			if err != nil {
				t.Fatal(err)
			}
			if h, err := tar.NewReader(z).Next(); err != nil || !strings.HasPrefix(h.Name, "n1/") {
				t.Errorf("the archive begins with %+v, %v", h, err)
			}
		})
	}
}
