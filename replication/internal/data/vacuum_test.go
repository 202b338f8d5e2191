package data_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/reclaim"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// abandonParents leaves what a crash does after the directories for a key have been made.
func abandonParents(t *testing.T, n *Node, bucket, key string) {
	t.Helper()
	p, err := n.Parts.Paths.WithVersions().Locate(t.Context(), bucket, key)
	Must(t, err)
	Must(t, n.Parts.Dentries.MakeMissing(t.Context(), txn.Mutation{InVersions: true}, &p, n.Parts.Coord.RandomPartition()))
}

func wantFilesAfterVacuum(t *testing.T, n *Node, bucket string, want int64) {
	t.Helper()
	Must(t, n.Parts.Vacuum.Pass(t.Context(), 0))
	ResolveAll(t, n)
	if got := UsageOf(t, n, bucket).Inodes; got != want {
		t.Fatalf("the bucket counts %d files, want %d", got, want)
	}
}

func TestVacuumRemovesImplicitDirectoriesThatStayEmpty(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		MustPut(t, n, "explicit/", nil)
		for _, key := range []string{"explicit/a/b/file", "slow/file", paths.VersionsDir + "/a/b/file"} {
			abandonParents(t, n, "box", key)
		}
		wantFilesAfterVacuum(t, n, "box", 7)
		MustPut(t, n, "slow/file", nil)
		wantFilesAfterVacuum(t, n, "box", 3)
		WantSound(t, n)
	})
}

// A restore may be about to fill the directories.
func TestRequestedVacuumSparesNewDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		abandonParents(t, n, "box", "slow/file")
		for range 3 {
			Must(t, n.Parts.Vacuum.Task().Run(t.Context()))
		}
		if ResolveAll(t, n); UsageOf(t, n, "box").Inodes != 1 {
			t.Error("the directory was removed")
		}
	})
}

func TestRefusedLogLeavesNoUsageForGood(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		q := NewLogIn(t, n, DirApartFrom(t, n, "far", BoxRoot(t, n)))
		q.Send(q.File("kept", "1"), q.File("taken", "2"))
		if _, err := q.Try(false, q.File("taken", "3"), q.Unlink("kept")); err == nil {
			t.Fatal("the log was applied")
		}
		Must(t, n.Parts.Vacuum.Pass(t.Context(), 0))
		wantFilesAfterVacuum(t, n, "box", 3)
	})
}

// At the other site the directory may have SSE-C objects, which a failback would displace without it.
func TestVacuumKeepsEmptyPrefixUntilMirrorEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		b, err := n.CreateBucket(ctx, "target", "me")
		Must(t, err)
		abandonParents(t, n, "target", "prefix/secret")
		SetMirrorState(t, n, b, namespace.MirrorPromoted)
		for range 3 {
			wantFilesAfterVacuum(t, n, "target", 1)
		}
		SetMirrorState(t, n, b, 0)
		wantFilesAfterVacuum(t, n, "target", 0)
	})
}

func TestVacuumForgetsDeletedBucketAfterItsLastInode(t *testing.T) {
	sim.Run(t, func(t *testing.T) { UseForgottenBuckets(t, OpenNode(t, NewConfig(t))) })
}

func TestVacuumResumesAfterARestart(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		abandonParents(t, n, "box", "first/file")
		for i := range 600 { // more than a page
			MustPut(t, n, fmt.Sprint(i), nil)
		}
		abandonParents(t, n, "box", "last/file")
		restarted := func() *reclaim.Vacuum {
			store := *n.Parts.Cursors
			store.Interval = 0
			return &reclaim.Vacuum{Cluster: n.Parts.Cluster, Coord: n.Parts.Coord, Paths: n.Parts.Paths, Cursors: &store}
		}
		wantFiles := func(want int64) {
			t.Helper()
			if ResolveAll(t, n); UsageOf(t, n, "box").Inodes != want {
				t.Fatalf("the bucket counts %d files, want %d", UsageOf(t, n, "box").Inodes, want)
			}
		}
		Must(t, restarted().Pass(ctx, 0))
		wantFiles(602)

		// The second pass fails to remove the first directory, and is killed behind its first page.
		killed, kill := context.WithCancel(ctx)
		lift := Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			if cmd.SetXattr == nil {
				return nil, object.Errorf(object.KindNoSpace, "injected")
			}
			defer kill()
			return send()
		})
		_ = restarted().Pass(killed, 0)
		lift()
		wantFiles(602)
		Must(t, restarted().Pass(ctx, 0))
		wantFiles(601)
		Must(t, restarted().Pass(ctx, 0))
		wantFiles(600)
	})
}
