package main

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/internal/diagnose"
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
	log := diagnose.NewLog(1 << 20)
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	if node, err = replication.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	if text := string(log.Bytes()); !strings.Contains(text, "each disk is a risk to all files") {
		t.Errorf("the start did not warn of the disks:\n%s", text)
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
	expect("cluster status", 0, "over 2 disks, so each disk is a risk to all files")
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

func TestDiskReplaceChecksTheNewDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node, err := replication.Open(t.Context(), replication.Config{NodeID: "n1", MetadataPath: dir + "/a/meta",
		StoragePaths: []string{dir + "/a/chunks", dir + "/b/chunks"}, Partitions: 1})
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Close(); err != nil {
		t.Fatal(err)
	}
	expect := expecter(t, "127.0.0.1:1", dir) // the command calls no node
	const flags, join = " --id n1 --metadata @/a/meta --storage @/a/chunks,@/b/chunks", " --join 127.0.0.1:1"
	expect("disk replace @/a"+flags+join, exitFailure, "has a node's metadata")
	expect("disk replace @/b"+flags, exitFailure, "is still at")
	if err := os.RemoveAll(dir + "/a"); err != nil {
		t.Fatal(err)
	}
	expect("disk replace @/a"+flags+join, exitFailure, "mount the new disk")
	if err := os.Mkdir(dir+"/a", 0o755); err != nil {
		t.Fatal(err)
	}
	expect("disk replace @/a"+flags, exitFailure, "has no join")
	expect("disk replace @/a"+flags+join+" --http 127.0.0.1:1", exitFailure, "has no join")
	expect("disk replace @/a --id n1 --metadata @/a/meta --storage @/a/chunks"+join, 0, "'bucketdb cluster remove n1'")
	for range 2 {
		expect("disk replace @/a"+flags+join, 0, "Start the node now")
	}
}

func TestCheckWithASilentNodeIsIncompleteNotInconsistent(t *testing.T) {
	t.Parallel()
	err := verdict(api.CheckResult{Findings: []api.Finding{{Kind: api.FindingStray}, {Kind: api.FindingUnchecked}}})
	if !object.IsKind(err, object.KindUnavailable) {
		t.Error(err)
	}
}
