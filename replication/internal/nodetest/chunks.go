package nodetest

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// AwaitPlacement waits until every chunk group is where the plan has it, on so many nodes.
func AwaitPlacement(t testing.TB, n *Node, holders int, nodes ...*Node) *control.State {
	t.Helper()
	var s *control.State
	Eventually(t, "the chunk groups at their places", func() (err error) {
		if s, err = n.Control(t.Context()); err != nil {
			return err
		}
		if s.Planned < s.Inputs {
			return fmt.Errorf("no plan yet")
		}
		for _, l := range s.Layouts {
			for i, g := range l.Groups {
				if g.Next != nil || !slices.Equal(g.Holders, l.Target[i]) {
					return fmt.Errorf("group %d is on %q, going to %q, planned %q", i, g.Holders, g.Next, l.Target[i])
				}
				if g.Former != nil {
					return fmt.Errorf("group %d on %q is being rebuilt from %v", i, g.Holders, g.Former)
				}
				if have := len(g.Holders) - count(g.Holders, placement.None); have != holders {
					return fmt.Errorf("group %d is on %q", i, g.Holders)
				}
			}
		}
		for _, x := range nodes {
			if x.Parts.Repair.AdoptedEpoch() < s.Epoch {
				return fmt.Errorf("%s has adopted epoch %d of %d", x.Config.NodeID, x.Parts.Repair.AdoptedEpoch(), s.Epoch)
			}
			if !slices.ContainsFunc(s.Layout(3).Groups, func(g placement.Group) bool { return slices.Contains(g.Holders, placement.NodeID(x.Config.NodeID)) }) {
				return fmt.Errorf("%s holds nothing", x.Config.NodeID)
			}
		}
		return nil
	})
	return s
}

func count(list []placement.NodeID, id placement.NodeID) (n int) {
	for _, x := range list {
		if x == id {
			n++
		}
	}
	return n
}

// LiveChunks are all that the owners have.
func LiveChunks(t testing.TB, n *Node) (list []namespace.ChunkRef) {
	t.Helper()
	for id := range n.Parts.Coord.PartitionIDs(txn.FirstData) {
		if err := n.Parts.Coord.InView(t.Context(), id, func(v *namespace.View) error {
			some, err := v.Chunks(object.ChunkID{}, 1<<20)
			list = append(list, some...)
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	return list
}

// MissingAt says which copies of live chunks are not at their holders, whole.
func MissingAt(list []namespace.ChunkRef, places *chunks.Placement, nodes []*Node) error {
	for _, c := range list {
		site, err := places.Locate(c.ID, copies.SchemeOf(c.Scheme))
		if err != nil {
			return err
		}
		for _, n := range nodes {
			if site.Shard(placement.NodeID(n.Config.NodeID)) < 0 {
				continue
			}
			if _, err := n.Parts.Chunks.ReadAll(context.Background(), c.ID, [32]byte(c.SHA256)); err != nil {
				return fmt.Errorf("chunk %v at %s: %w", c.ID, n.Config.NodeID, err)
			}
		}
	}
	return nil
}

// AwaitCopies waits until every holder has its copy of every live chunk, byte for byte.
func AwaitCopies(t testing.TB, nodes []*Node) []namespace.ChunkRef {
	t.Helper()
	list := LiveChunks(t, nodes[0])
	if len(list) == 0 {
		t.Fatal("no chunks at all")
	}
	Eventually(t, "all chunks at their holders", func() error { return MissingAt(list, nodes[0].Parts.Repair.Placement, nodes) })
	return list
}

// ThreeNodesWith is three nodes with every chunk group at its place, and count objects of some chunks.
func ThreeNodesWith(t *testing.T, objects ObjectSet, count int) []*Node {
	t.Helper()
	first := JoinNode(t, nil, "n1")
	if _, err := first.CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	nodes := []*Node{first, JoinNode(t, first, "n2"), JoinNode(t, first, "n3")}
	AwaitPlacement(t, first, 3, nodes...)
	for i := range count {
		objects.Put(t, nodes[i%3], fmt.Sprintf("first/%d", i), 150_000)
	}
	AwaitCopies(t, nodes)
	AwaitThreeReplicas(t, first)
	return nodes
}

// StoredChunks lists the chunks in a storage path, which must have some.
func StoredChunks(t *testing.T, dir string) []chunktest.Chunk {
	t.Helper()
	list, err := chunktest.List(dir)
	if err != nil || len(list) == 0 {
		t.Fatalf("%d chunks, %v", len(list), err)
	}
	return list
}

// NoChunksLeft waits until the node has no chunk, and checks its invariants.
func NoChunksLeft(t *testing.T, n *Node) {
	t.Helper()
	Eventually(t, "no chunk to be left", func() error {
		if left := CountFiles(t, n); len(left) > 0 {
			return fmt.Errorf("%d are", len(left))
		}
		return nil
	})
	CheckAtRest(t, n)
}

// CountChunks returns the number of chunks and shards on a node's disks.
func CountChunks(t testing.TB, n *Node) (count int) {
	t.Helper()
	parts, err := n.Parts.Chunks.Partitions()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range parts {
		if err := n.Parts.Chunks.Each(t.Context(), p, object.ChunkID{}, func(object.ChunkID) error { count++; return nil }); err != nil {
			t.Fatal(err)
		}
	}
	return count
}

// CountFiles counts the chunk files of nodes.
func CountFiles(t testing.TB, nodes ...*Node) (list []object.ChunkID) {
	t.Helper()
	for _, n := range nodes {
		owners, err := n.Parts.Chunks.Partitions()
		if err != nil {
			t.Fatal(err)
		}
		for _, owner := range owners {
			if err := n.Parts.Chunks.Each(t.Context(), owner, object.ChunkID{}, func(id object.ChunkID) error { list = append(list, id); return nil }); err != nil {
				t.Fatal(err)
			}
		}
	}
	return list
}

// MustScheme parses a storage scheme.
func MustScheme(t testing.TB, text string) object.Scheme {
	t.Helper()
	s, err := object.ParseScheme(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// BucketWithScheme creates a bucket.
func BucketWithScheme(t testing.TB, n *Node, name string, s object.Scheme) replication.Bucket {
	t.Helper()
	b, err := n.MakeBucket(t.Context(), name, replication.BucketOptions{Owner: "me", Scheme: s})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// SchemesIn are the schemes of a file's chunks, each once.
func SchemesIn(t testing.TB, n *Node, ino object.InodeID) (list []object.Scheme) {
	t.Helper()
	r, err := n.OpenInode(t.Context(), ino)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	err = content.EachExtent(t.Context(), r, 0, r.Inode().Size, func(e object.Extent) error {
		if e.Data == nil && !slices.Contains(list, e.Scheme) {
			list = append(list, e.Scheme)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// OnlyScheme reports that a file has chunks, and all of one scheme.
func OnlyScheme(t testing.TB, n *Node, ino object.InodeID, s object.Scheme) bool {
	return slices.Equal(SchemesIn(t, n, ino), []object.Scheme{s})
}

// AwaitRewrite waits until a bucket's data has followed its setting.
func AwaitRewrite(t testing.TB, n *Node, bucket string) {
	t.Helper()
	WaitFor(t, "the rewriting of "+bucket, func() bool {
		b, err := n.Bucket(t.Context(), bucket)
		if err != nil {
			t.Fatal(err)
		}
		r, err := n.Rewriting(t.Context(), b)
		if err != nil {
			t.Fatal(err)
		}
		return r == nil
	})
}
