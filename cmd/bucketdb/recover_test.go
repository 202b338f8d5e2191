package main

import (
	"bytes"
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server"
)

// pair is a cluster of two whose partitions all are on both, and both are stopped.
func pair(t *testing.T) (metadata []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var nodes []*replication.Node
	first := replication.Config{}
	for _, id := range []string{"n1", "n2"} {
		dir := t.TempDir()
		cfg := replication.Config{NodeID: id, API: "127.0.0.1:1", Peer: freeAddress(t), MetadataPath: filepath.Join(dir, "meta"), StoragePaths: []string{filepath.Join(dir, "data")}, Partitions: 2}
		if id == "n1" {
			first = cfg
		} else {
			cfg.Join = []string{first.Peer}
		}
		n, err := replication.Open(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		nodes, metadata = append(nodes, n), append(metadata, cfg.MetadataPath)
	}
	for both := false; !both; {
		s, err := nodes[0].Control(ctx)
		if ctx.Err() != nil {
			t.Fatal(ctx.Err())
		}
		both = err == nil
		for i := 0; both && i < len(s.Partitions); i++ {
			r := s.Partitions[i].Replicas
			both = len(r) == 2 && r[0].State == control.InForce && r[1].State == control.InForce
		}
		time.Sleep(20 * time.Millisecond)
	}
	for _, n := range nodes {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return metadata
}

// The command shows, changes nothing without --force, and recovers one node and several.
func TestRecoverCommand(t *testing.T) {
	dirs := pair(t)
	recover := func(code int, says string, args ...string) {
		t.Helper()
		var out, errs bytes.Buffer
		got := run(t.Context(), append([]string{"cluster", "recover"}, args...), streams{in: strings.NewReader(""), out: &out, err: &errs}, noEnv)
		if got != code || !strings.Contains(out.String()+errs.String(), says) {
			t.Errorf("%q ended with %d:\n%s%s", args, got, &out, &errs)
		}
	}
	tmp := t.TempDir()
	r1, r2, plan := filepath.Join(tmp, "n1.json"), filepath.Join(tmp, "n2.json"), filepath.Join(tmp, "plan.json")
	recover(exitUsage, "can only be combined with --metadata", "--report", r1, "--lost", "n2")
	recover(exitFailure, "not the metadata path", "--metadata", tmp, "--lost", "n2")
	recover(exitFailure, "more nodes, n2", "--metadata", dirs[0])
	recover(exitFailure, `no node "n7"`, "--metadata", dirs[0], "--lost", "n2,n7")
	recover(exitFailure, "more nodes, n2", "--metadata", dirs[0], "--force")
	recover(exitOK, "node n1 of cluster", "--metadata", dirs[0], "--report", r1)
	recover(exitOK, "node n2 of cluster", "--metadata", dirs[1], "--report", r2)
	recover(exitOK, "nothing\n", "--plan", plan, r1, r2)
	recover(exitFailure, "every partition still has a majority", "--metadata", dirs[0], "--plan", plan, "--force")
	recover(exitFailure, "not a recovery plan", "--metadata", dirs[0], "--plan", r1, "--force")
	recover(exitOK, "Nothing was changed", "--metadata", dirs[0], "--lost", "n2")
	recover(exitOK, "3 of 3 partitions have lost their majority", "--metadata", dirs[0], "--lost", "n2", "--force")
	recover(exitFailure, "omit it", "--metadata", dirs[0], "--lost", "n2", "--force")
	recover(exitFailure, "every partition still has a majority", "--metadata", dirs[0], "--force")
	wantClientToFollowRecovery(t, dirs[0])
}

// wantClientToFollowRecovery starts a recovered node, for a client that knows its cluster's earlier ID.
func wantClientToFollowRecovery(t *testing.T, metadata string) {
	n := testnode.Node{T: t}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	n.Check(err)
	node, err := replication.Open(t.Context(), replication.Config{NodeID: "n1", API: l.Addr().String(), Peer: freeAddress(t),
		MetadataPath: metadata, StoragePaths: []string{filepath.Join(metadata, "../data")}})
	n.Check(err)
	defer node.Close()
	s, err := server.New(node, server.Options{})
	n.Check(err)
	go func() { _ = s.Serve(l) }()
	defer func() { _ = s.Shutdown(t.Context()) }()
	client, former := n.At(l.Addr().String()).Client, node.FormerClusterIDs()
	if len(former) != 1 || former[0] == node.ClusterID() {
		t.Fatalf("cluster %s was formerly %q", node.ClusterID(), former)
	}
	client.ExpectCluster(former[0])
	_, err = client.CreateBucket(t.Context(), "box", "")
	n.Check(err)
}
