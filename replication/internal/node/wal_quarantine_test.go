package node_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// flipLog flips a bit in the middle of what each segment of a stopped node's log holds.
func flipLog(t testing.TB, n *Node) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(n.Parts.Dir.WALPath(), "*.wal"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no log in %s: %v", n.Parts.Dir.WALPath(), err)
	}
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		b[len(strings.TrimRight(string(b), "\x00"))/2] ^= 0x10
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDamagedLogIsReplaced: of three nodes one comes back with a damaged log. No replica
// of it goes on under its id; all get new generations, and what was written is there.
func TestDamagedLogIsReplaced(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		if _, err := nodes[0].CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		AwaitThreeReplicas(t, nodes[0])
		keys := strings.Split("abcdefgh", "")
		for _, dir := range keys {
			MustPut(t, nodes[1], dir+"/f", []byte(dir))
		}
		victim := nodes[0] // the founder, which has replicas of generation 0
		before := replicasOf(t, nodes[1], "n1")
		if err := victim.Close(); err != nil {
			t.Fatal(err)
		}
		flipLog(t, victim)
		again := OpenMember(t, victim.Config)
		AwaitThreeReplicas(t, again)
		after := replicasOf(t, again, "n1")
		for _, id := range after {
			if slices.Contains(before, id) {
				t.Errorf("%s goes on without its log", id)
			}
		}
		if len(after) == 0 || len(before) == 0 {
			t.Errorf("this node had %v, and has %v", before, after)
		}
		for _, dir := range keys {
			if got := MustGet(t, again, dir+"/f"); string(got) != dir {
				t.Errorf("%s has %q", dir, got)
			}
		}
		if kept, err := filepath.Glob(filepath.Join(victim.Config.MetadataPath, datadir.QuarantinePrefix+"1", "*.wal")); err != nil || len(kept) == 0 {
			t.Errorf("the damaged log is not kept: %v", err)
		}

		// A second time it takes the next name, and the start reminds of the first.
		if err := again.Close(); err != nil {
			t.Fatal(err)
		}
		flipLog(t, again)
		heard := &Warnings{}
		cfg := victim.Config
		cfg.Logger = slog.New(heard)
		for range 2 {
			again = OpenMember(t, cfg)
			AwaitThreeReplicas(t, again)
			if err := again.Close(); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range []string{"1", "2"} {
			if !strings.Contains(strings.Join(heard.All(), "\n"), "quarantined at an earlier start; remove the directory when all partitions have their replicas again (bucketdb cluster status) directory="+filepath.Join(cfg.MetadataPath, datadir.QuarantinePrefix+name)) {
				t.Errorf("nothing reminds of %s%s: %q", datadir.QuarantinePrefix, name, heard.All())
			}
		}
	})
}

// replicasOf are the replicas in force of a node.
func replicasOf(t testing.TB, at *Node, node control.NodeID) (ids []string) {
	t.Helper()
	s, err := at.Control(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for i := range s.Partitions {
		for _, r := range s.Partitions[i].Replicas {
			if r.ID.Node == node && r.State == control.InForce {
				ids = append(ids, fmt.Sprintf("%d %s", i, r.ID))
			}
		}
	}
	return ids
}
