package replication

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// abandonParents leaves what a crash does after the directories for a key have been made.
func abandonParents(t *testing.T, n *Node, bucket, key string) {
	t.Helper()
	p, err := n.paths.WithVersions().Locate(t.Context(), bucket, key)
	must(t, err)
	must(t, n.dentries.MakeMissing(t.Context(), txn.Mutation{InVersions: true}, &p, n.coord.RandomPartition()))
}

func wantFilesAfterVacuum(t *testing.T, n *Node, bucket string, want int64) {
	t.Helper()
	must(t, n.vacuum.Pass(t.Context(), 0))
	settleAll(t, n)
	if got := used(t, n, bucket).Inodes; got != want {
		t.Fatalf("the bucket counts %d files, want %d", got, want)
	}
}

func TestVacuumRemovesImplicitDirectoriesThatStayEmpty(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		mustPut(t, n, "explicit/", nil)
		for _, key := range []string{"explicit/a/b/file", "slow/file", paths.VersionsDir + "/a/b/file"} {
			abandonParents(t, n, "box", key)
		}
		wantFilesAfterVacuum(t, n, "box", 7)
		mustPut(t, n, "slow/file", nil)
		wantFilesAfterVacuum(t, n, "box", 3)
		wantSound(t, n)
	})
}

// A restore may be about to fill the directories.
func TestRequestedVacuumSparesNewDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		abandonParents(t, n, "box", "slow/file")
		for range 3 {
			must(t, n.vacuum.Task().Run(t.Context()))
		}
		if settleAll(t, n); used(t, n, "box").Inodes != 1 {
			t.Error("the directory was removed")
		}
	})
}

func TestRefusedBatchLeavesNoUsageForGood(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		q := newQueue(t, n, dirApartFrom(t, n, "far", boxRoot(t, n)))
		q.send(q.file("kept", "1"), q.file("taken", "2"))
		if _, err := n.ApplyBatch(q.own(), DelegatedBatch{Calls: []DelegatedCall{q.file("taken", "3"), q.unlink("kept")}}); err == nil {
			t.Fatal("the batch was applied")
		}
		must(t, n.vacuum.Pass(t.Context(), 0))
		wantFilesAfterVacuum(t, n, "box", 3)
	})
}

// setMirrorState stores a bucket's record under a new generation, which it fences. State 0 drops it.
func setMirrorState(t *testing.T, n *Node, b Bucket, state namespace.MirrorState) {
	t.Helper()
	var m namespace.Mirror
	must(t, n.coord.InView(t.Context(), object.Control, func(v *namespace.View) (err error) {
		m, err = v.Mirror(b.Root)
		return err
	}))
	m.Bucket, m.Name, m.State = b.Root, b.Name, state
	r, err := n.coord.Apply(t.Context(), object.Control, &namespace.Command{Mirror: &namespace.MirrorOp{Put: &m, NewGeneration: true}})
	must(t, err)
	m.Generation = r.Index
	for id := range n.coord.PartitionIDs(txn.FirstData) {
		_, err := n.coord.Apply(t.Context(), id, &namespace.Command{Mirror: &namespace.MirrorOp{Fence: new(m.Fence())}})
		must(t, err)
	}
}

// At the other site the directory may have SSE-C objects, which a failback would displace without it.
func TestVacuumKeepsEmptyPrefixUntilMirrorEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		b, err := n.CreateBucket(ctx, "target", "me")
		must(t, err)
		abandonParents(t, n, "target", "prefix/secret")
		setMirrorState(t, n, b, namespace.MirrorPromoted)
		for range 3 {
			wantFilesAfterVacuum(t, n, "target", 1)
		}
		setMirrorState(t, n, b, 0)
		wantFilesAfterVacuum(t, n, "target", 0)
	})
}

// bucketWithRecords returns an empty bucket that has left a fence in every partition, and an outbox.
func bucketWithRecords(t *testing.T, n *Node) Bucket {
	ctx := t.Context()
	b, err := n.CreateBucket(ctx, "brief", "me")
	must(t, err)
	setMirrorState(t, n, b, 0)
	newReceiver(t).tell(t, n, b.Name, nil)
	_, err = n.Put(ctx, b.Name, "file", strings.NewReader("x"), PutOptions{Size: 1})
	must(t, errors.Join(err, n.Delete(ctx, b.Name, "file", Conditions{})))
	waitFor(t, "the events to be delivered", func() bool {
		waiting, err := n.outbox.OutboxesOf(n.coord.Partitions()[b.Root.Partition()])
		return err == nil && !slices.ContainsFunc(waiting, func(o namespace.Outbox) bool { return o.Bucket == b.Root })
	})
	return b
}

// rememberAfterVacuum returns how many partitions still have a fence or an outbox of a bucket.
func rememberAfterVacuum(t *testing.T, n *Node, b Bucket) (count int) {
	t.Helper()
	must(t, n.vacuum.Pass(t.Context(), 0))
	for _, p := range n.coord.Partitions() {
		must(t, n.coord.InView(t.Context(), p.ID, func(v *namespace.View) error {
			buckets, err := v.RememberedBuckets()
			if slices.Contains(buckets, b.Root) {
				count++
			}
			return err
		}))
	}
	return count
}

func useForgottenBuckets(t *testing.T, n *Node) {
	ctx, b := t.Context(), bucketWithRecords(t, n)
	if got := rememberAfterVacuum(t, n, b); got != len(n.coord.Partitions()) {
		t.Fatalf("only %d partitions remember a bucket that exists", got)
	}
	_, err := n.Put(ctx, b.Name, "open", strings.NewReader(strings.Repeat("x", 40_000)), PutOptions{Size: 40_000})
	must(t, err)
	reader, err := n.paths.OpenObject(ctx, b.Name, "open")
	must(t, errors.Join(err, n.Delete(ctx, b.Name, "open", Conditions{}), n.DeleteBucket(ctx, b.Name)))
	if got := rememberAfterVacuum(t, n, b); got != 1 {
		t.Errorf("%d partitions remember the deleted bucket, want the one with its open file", got)
	}
	reader.Close()
	waitFor(t, "the bucket to be forgotten", func() bool { return rememberAfterVacuum(t, n, b) == 0 })
}

func TestVacuumForgetsDeletedBucketAfterItsLastInode(t *testing.T) {
	sim.Run(t, func(t *testing.T) { useForgottenBuckets(t, openNode(t, testConfig(t))) })
}

// nodeInOpenUpgrade returns a single node that writes the formats of the previous release.
func nodeInOpenUpgrade(t *testing.T) *Node {
	cfg := testConfig(t)
	cfg.Env.Protocol = formats.AutomaticProtocol
	n := switchTo(t, openNode(t, cfg), formats.Protocol)
	must(t, errors.Join(n.coord.Require(t.Context(), formats.Mirrors), n.HoldUpgrade(t.Context(), true)))
	return n
}

func TestVacuumForgetsNoBucketDuringAnUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := nodeInOpenUpgrade(t)
		b := bucketWithRecords(t, n)
		must(t, n.DeleteBucket(t.Context(), b.Name))
		if got := rememberAfterVacuum(t, n, b); got != len(n.coord.Partitions()) {
			t.Errorf("only %d partitions remember the bucket", got)
		}
	})
}
