package main

import (
	"errors"
	"net"
	"os"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestMissingDiskShowsUntilItIsReplaced(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := replication.Config{NodeID: "n1", MetadataPath: dir + "/meta", StoragePaths: []string{dir + "/a", dir + "/b"}, Partitions: 1}
	node, err := replication.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(node.Close(), os.RemoveAll(dir+"/b"), os.Mkdir(dir+"/b", 0o755)); err != nil {
		t.Fatal(err)
	}
	if node, err = replication.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	s, err := server.New(node, server.Options{})
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Shutdown(t.Context()) })

	missing := func() float64 {
		families, err := s.Metrics().(prometheus.Gatherer).Gather()
		for _, f := range families {
			for _, m := range f.GetMetric() {
				if f.GetName() == "bucketdb_disks" && m.GetLabel()[0].GetValue() == "missing" {
					return m.GetGauge().GetValue()
				}
			}
		}
		t.Fatalf("no metric of missing disks: %v", err)
		return 0
	}
	expect := expecter(t, l.Addr().String(), dir)
	expect("health", 0, "with 1 disk failed or missing")
	expect("cluster status", 0, "1 disk of n1 failed or missing")
	expect("cluster status", 0, "0 node failures for reading, 0 for writing; limited by a lone node, which keeps one copy of its data, however many disks it has")
	expect("disk list", 0, "mount it")
	expect("disk list --metadata @/meta", 0, "missing")
	expect("disk add @/b --metadata @/meta", exitFailure, "disk replace")
	expect("disk add @/b --metadata @/a", exitFailure, "not the metadata path")
	before := missing()
	expect("disk replace @/b --metadata @/meta", 0, "Done")
	expect("health", 0, "is ready\n")
	if after := missing(); before != 1 || after != 0 {
		t.Errorf("the metric went from %v to %v", before, after)
	}
}

func TestCheckWithASilentNodeIsIncompleteNotInconsistent(t *testing.T) {
	t.Parallel()
	err := verdict(api.CheckResult{Findings: []api.Finding{{Kind: api.FindingStray}, {Kind: api.FindingUnchecked}}})
	if !object.IsKind(err, object.KindUnavailable) {
		t.Error(err)
	}
}
