package nodetest

import (
	"errors"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SnapshotBox creates a snapshot, and waits until it is narrow.
func SnapshotBox(t *testing.T, n *Node, name string) replication.Snapshot {
	t.Helper()
	s, err := n.CreateSnapshot(t.Context(), "box", name)
	Must(t, err)
	AwaitNarrow(t, n, s)
	return s
}

// ReadSnapshot returns an object's content in a snapshot.
func ReadSnapshot(t *testing.T, n *Node, name, key string) []byte {
	t.Helper()
	tree, err := n.OpenSnapshot(t.Context(), "box", name)
	Must(t, err)
	r, err := tree.Open(t.Context(), key)
	Must(t, err)
	defer r.Close()
	return ReadAll(t, r)
}

// UseSnapshots proposes every kind of entry that snapshots have, for the recorded logs.
func UseSnapshots(t *testing.T, n *Node) {
	ctx := t.Context()
	_, err := n.CreateBucket(ctx, "other", "me")
	Must(t, err)
	Must(t, errors.Join(PutResent(t, n, "other", "linked", []byte("text")), n.LinkObject(ctx, "other", "linked", "box", "linked")))
	Must(t, n.SetSnapshotSchedule(ctx, "other", replication.SnapshotSchedule{}))
	small, large := MustPut(t, n, "snap/small", []byte("text")).Inode.ID, MustPut(t, n, "snap/large", RandomBytes(3, 20_000)).Inode.ID
	for i, name := range []string{"kept", "deleted"} {
		SnapshotBox(t, n, name)
		WriteAt(t, n, small, i, []byte("x"))
		WriteAt(t, n, large, 100*i, []byte("x"))
	}
	Must(t, errors.Join(n.Delete(ctx, "box", "snap/small", replication.Conditions{}), n.RenameObject(ctx, "box", "snap/large", "other", "large", replication.RenameFlags{})))
	CheckWholeAtRest(t, n)
	Must(t, n.DeleteSnapshot(ctx, "box", "deleted"))
	WaitFor(t, "the cuts to be dropped", func() bool { return len(cutsOf(t, n, BoxRoot(t, n))) == n.Config.Partitions })
}

// cutsOf returns the cuts of a bucket in all partitions.
func cutsOf(t *testing.T, n *Node, root object.InodeID) (all []namespace.CutInfo) {
	t.Helper()
	for _, p := range n.Parts.Coord.Partitions() {
		Must(t, n.Parts.Coord.InView(t.Context(), p.ID, func(v *namespace.View) error {
			cuts, err := v.Cuts(root)
			all = append(all, cuts...)
			return err
		}))
	}
	return all
}

// AwaitNarrow waits until a snapshot's bucket preserves only its own inodes.
func AwaitNarrow(t *testing.T, n *Node, s replication.Snapshot) {
	t.Helper()
	WaitFor(t, "the survey", func() bool {
		return !slices.ContainsFunc(cutsOf(t, n, s.Root), func(c namespace.CutInfo) bool { return c.Wide })
	})
}

// RestoreBox restores a snapshot, and returns the one that undoes that.
func RestoreBox(t *testing.T, n *Node, name string, o replication.RestoreOptions) (undo replication.Snapshot) {
	t.Helper()
	o.OnUndo = func(s replication.Snapshot) { undo = s }
	_, err := n.RestoreSnapshot(t.Context(), "box", name, o)
	Must(t, err)
	return undo
}
