package nodetest

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SetMirrorState stores a bucket's record under a new generation, which it fences and returns. State 0 drops it.
func SetMirrorState(t *testing.T, n *Node, b replication.Bucket, state namespace.MirrorState) uint64 {
	t.Helper()
	var m namespace.Mirror
	Must(t, n.Parts.Coord.InView(t.Context(), object.Control, func(v *namespace.View) (err error) {
		m, err = v.Mirror(b.Root)
		return err
	}))
	m.Bucket, m.Name, m.State = b.Root, b.Name, state
	r, err := n.Parts.Coord.Apply(t.Context(), object.Control, &namespace.Command{Mirror: &namespace.MirrorOp{Put: &m, NewGeneration: true}})
	Must(t, err)
	m.Generation = r.Index
	for id := range n.Parts.Coord.PartitionIDs(txn.FirstData) {
		_, err := n.Parts.Coord.Apply(t.Context(), id, &namespace.Command{Mirror: &namespace.MirrorOp{Fence: new(m.Fence())}})
		Must(t, err)
	}
	return m.Generation
}

// BucketWithRecords returns an empty bucket that has left a fence in every partition, and an outbox.
func BucketWithRecords(t *testing.T, n *Node) replication.Bucket {
	ctx := t.Context()
	b, err := n.CreateBucket(ctx, "brief", "me")
	Must(t, err)
	SetMirrorState(t, n, b, 0)
	NewReceiver(t).Tell(t, n, b.Name, nil)
	_, err = n.Put(ctx, b.Name, "file", strings.NewReader("x"), replication.PutOptions{Size: 1})
	Must(t, errors.Join(err, n.Delete(ctx, b.Name, "file", replication.Conditions{})))
	WaitFor(t, "the events to be delivered", func() bool {
		waiting, err := n.Parts.Outbox.OutboxesOf(n.Parts.Coord.Partitions()[b.Root.Partition()])
		return err == nil && !slices.ContainsFunc(waiting, func(o namespace.Outbox) bool { return o.Bucket == b.Root })
	})
	return b
}

// RememberAfterVacuum returns how many partitions still have a fence or an outbox of a bucket.
func RememberAfterVacuum(t *testing.T, n *Node, b replication.Bucket) (count int) {
	t.Helper()
	Must(t, n.Parts.Vacuum.Pass(t.Context(), 0))
	for _, p := range n.Parts.Coord.Partitions() {
		Must(t, n.Parts.Coord.InView(t.Context(), p.ID, func(v *namespace.View) error {
			buckets, err := v.RememberedBuckets()
			if slices.Contains(buckets, b.Root) {
				count++
			}
			return err
		}))
	}
	return count
}

// UseForgottenBuckets deletes a bucket, and has the vacuum remove its last records.
func UseForgottenBuckets(t *testing.T, n *Node) {
	ctx, b := t.Context(), BucketWithRecords(t, n)
	if got := RememberAfterVacuum(t, n, b); got != len(n.Parts.Coord.Partitions()) {
		t.Fatalf("only %d partitions remember a bucket that exists", got)
	}
	_, err := n.Put(ctx, b.Name, "open", strings.NewReader(strings.Repeat("x", 40_000)), replication.PutOptions{Size: 40_000})
	Must(t, err)
	reader, err := n.Parts.Paths.OpenObject(ctx, b.Name, "open")
	Must(t, errors.Join(err, n.Delete(ctx, b.Name, "open", replication.Conditions{}), n.DeleteBucket(ctx, b.Name)))
	if got := RememberAfterVacuum(t, n, b); got != 1 {
		t.Errorf("%d partitions remember the deleted bucket, want the one with its open file", got)
	}
	reader.Close()
	WaitFor(t, "the bucket to be forgotten", func() bool { return RememberAfterVacuum(t, n, b) == 0 })
}
