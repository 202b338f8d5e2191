package tree_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func aDirectory() replication.NewNode {
	return replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}
}

func TestMkdirAndRmdirAreOneEntryEach(t *testing.T) {
	for name, setUp := range map[string]func(t *testing.T, n *Node){
		"plain":     func(*testing.T, *Node) {},
		"quota":     func(t *testing.T, n *Node) { LimitBox(t, []*Node{n}, replication.Quota{Inodes: 1000}) },
		"versioned": func(t *testing.T, n *Node) { Must(t, n.SetVersioning(t.Context(), "box", true)) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				setUp(t, n)
				parent := CreateIn(t, n, BoxRoot(t, n), "parent", aDirectory())
				if got := EntriesOf(n, func() { CreateIn(t, n, parent, "sub", aDirectory()) }); got != 1 {
					t.Errorf("mkdir took %d entries, want 1", got)
				}
				WantUsage(t, n, "box", replication.BucketUsage{Inodes: 2})
				if got := EntriesOf(n, func() { Must(t, n.Rmdir(ctx, parent, "sub")) }); got != 1 {
					t.Errorf("rmdir took %d entries, want 1", got)
				}
				WantUsage(t, n, "box", replication.BucketUsage{Inodes: 1})
			})
		})
	}
}

func TestRepeatedOrRefusedMkdirCreatesNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		parent := CreateIn(t, n, BoxRoot(t, n), "parent", aDirectory())
		token := replication.Token{Session: types.RandomID(), Seq: 1}
		first, _, err := n.Create(replication.WithToken(ctx, token), parent, "sub", aDirectory(), true)
		Must(t, err)
		token.Retry = true
		again, _, err := n.Create(replication.WithToken(ctx, token), parent, "sub", aDirectory(), true)
		if Must(t, err); again.ID != first.ID {
			t.Errorf("the retry got directory %s, want %s", again.ID, first.ID)
		}
		CreateIn(t, n, parent, "file", replication.NewNode{Type: object.TypeRegular, Mode: 0o644})
		for _, taken := range []string{"sub", "file"} {
			_, _, err = n.Create(ctx, parent, taken, aDirectory(), true)
			assert.Kind(t, err, object.KindExists)
		}
		WantUsage(t, n, "box", replication.BucketUsage{Inodes: 3})
		d, err := n.GetAttr(ctx, parent)
		if Must(t, err); d.Nlink != 3 {
			t.Errorf("the parent has %d links, want 3", d.Nlink)
		}
	})
}

func TestTreesSpreadOverThePartitions(t *testing.T) {
	const directories = 1000
	for name, parentOf := range map[string]func(i int) int{
		"wide":   func(int) int { return 0 },
		"binary": func(i int) int { return (i - 1) / 2 },
		"bushy":  func(i int) int { return (i - 1) / 10 },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, _ := NewNode(t)
				tree := []object.InodeID{CreateIn(t, n, BoxRoot(t, n), "top", aDirectory())}
				counts := map[object.PartitionID]int{}
				for i := 1; i < directories; i++ {
					tree = append(tree, CreateIn(t, n, tree[parentOf(i)], fmt.Sprint(i), aDirectory()))
					counts[tree[i].Partition()]++
				}
				mean := directories / n.Config.Partitions
				if len(counts) < n.Config.Partitions-1 || slices.Max(slices.Collect(maps.Values(counts))) > 2*mean {
					t.Errorf("the partitions have %v directories, want about %d each", counts, mean)
				}
			})
		})
	}
}
