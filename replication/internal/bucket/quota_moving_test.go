package bucket_test

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These tests are about nameless files that have lost their label, because a directory was moving.

func TestFilesRemovedDuringAMoveTakeTheAllowance(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
		_, closeFirst := RemoveWhileMarked(t, n, "box", 990)
		_, closeSecond := RemoveWhileMarked(t, n, "box", 990)
		wantUnfinished(t, n, replication.BucketUsage{}, replication.BucketUsage{Bytes: 1980, Inodes: 2})
		assert.Kind(t, PutSize(n, ctx, "box", "third", 990), object.KindQuota)
		closeFirst()
		Must(t, PutSize(n, ctx, "box", "third", 990))
		closeSecond()
		CheckWholeAtRest(t, n)
	})
}

func TestQuotaLimitsFilesWithoutALabel(t *testing.T) {
	removed := func(t *testing.T, n *Node) object.InodeID {
		file, _ := RemoveWhileMarked(t, n, "box", 1)
		return file
	}
	temporary := func(linkable bool) func(*testing.T, *Node) object.InodeID {
		return func(t *testing.T, n *Node) object.InodeID {
			MarkBucket(t, n, "box")
			file, err := n.Tmpfile(t.Context(), object.ClientID{1}, BoxRoot(t, n), replication.NewNode{}, linkable)
			if Must(t, err); file.Bucket != 0 {
				t.Fatalf("the file is labeled %s", file.Bucket)
			}
			return file.ID
		}
	}
	for name, create := range map[string]func(*testing.T, *Node) object.InodeID{
		"removed": removed, "temporary": temporary(false), "linkable": temporary(true),
		"draft": func(t *testing.T, n *Node) object.InodeID {
			draft, err := n.Draft(t.Context(), removed(t, n))
			Must(t, err)
			return draft.ID
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
				file := create(t, n)
				Must(t, AppendSize(ctx, n, file, 1000))
				assert.Kind(t, AppendSize(ctx, n, file, 1), object.KindQuota)
			})
		})
	}
}

func TestTemporaryFileIsNotChargedAgainForItsName(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
		MarkBucket(t, n, "box")
		file, err := n.Tmpfile(ctx, object.ClientID{1}, BoxRoot(t, n), replication.NewNode{}, true)
		Must(t, err)
		Must(t, AppendSize(ctx, n, file.ID, 600))
		_, err = n.Link(ctx, file.ID, BoxRoot(t, n), "file")
		Must(t, err)
		assert.Kind(t, PutSize(n, ctx, "box", "more", 401), object.KindQuota)
	})
}

func TestLinkedTemporaryFileCountsOnlyWhereItsNameIs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MarkBucket(t, n, "box")
		file, err := n.Tmpfile(ctx, object.ClientID{1}, BoxRoot(t, n), replication.NewNode{}, true)
		Must(t, err)
		Must(t, AppendSize(ctx, n, file.ID, 100))
		wantBytes := func(inBox, inOrigin int64) {
			t.Helper()
			for name, want := range map[string]int64{"box": inBox, "origin": inOrigin} {
				b, err := n.Bucket(ctx, name)
				Must(t, err)
				if used, err := n.BucketUsage(ctx, b); err != nil || used.Bytes != want {
					t.Errorf("%s uses %d bytes, want %d: %v", name, used.Bytes, want, err)
				}
			}
		}
		wantBytes(100, 0)
		origin, err := n.Bucket(ctx, "origin")
		Must(t, err)
		_, err = n.Link(ctx, file.ID, origin.Root, "file")
		Must(t, err)
		wantBytes(0, 100)
		if former := AttrOf(t, n, file.ID).FormerBucket; former != 0 {
			t.Errorf("a file with a name has the former bucket %s", former)
		}
		CheckWholeAtRest(t, n)
	})
}
