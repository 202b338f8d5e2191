package replication

import (
	"bytes"
	"errors"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These tests are about nameless files that have lost their label, because a directory was moving.

// markBucket moves a new directory into a bucket, which marks it until the verifier's next run.
func markBucket(t *testing.T, n *Node, bucket string) {
	t.Helper()
	ctx, dir := t.Context(), object.ClientID(types.RandomID()).String()+"/"
	if _, err := n.CreateBucket(ctx, "origin", "me"); !object.IsKind(err, object.KindBucketExists) {
		must(t, err)
	}
	must(t, errors.Join(putSize(n, ctx, "origin", dir, 0), n.RenameObject(ctx, "origin", dir, bucket, dir, RenameFlags{})))
}

// removeWhileMarked creates a file, opens it, and removes it so that it loses its label.
func removeWhileMarked(t *testing.T, n *Node, bucket string, size int) (file object.InodeID, release func()) {
	t.Helper()
	o, err := n.Put(t.Context(), bucket, "file", bytes.NewReader(make([]byte, size)), PutOptions{Size: int64(size)})
	must(t, err)
	file, release = o.Inode.ID, holdOpen(t, n, o.Inode.ID)
	markBucket(t, n, bucket)
	must(t, n.Delete(t.Context(), bucket, "file", Conditions{}))
	waitFor(t, "the last link to go", func() bool { return attrOf(t, n, file).Nlink == 0 })
	if label := attrOf(t, n, file).Bucket; label != 0 {
		t.Fatalf("the file is still labeled %s", label)
	}
	return file, release
}

// useUnlabeledFiles leaves a nameless file without a label, and a draft of it.
func useUnlabeledFiles(t *testing.T, n *Node) {
	mkBox(t, n, "marked", object.DefaultScheme)
	file, release := removeWhileMarked(t, n, "marked", 10)
	defer release()
	_, err := n.Draft(t.Context(), file)
	must(t, errors.Join(err, appendSize(t.Context(), n, file, 5)))
}

func TestFilesRemovedDuringAMoveTakeTheAllowance(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		limitBox(t, []*Node{n}, Quota{Bytes: 1000})
		_, closeFirst := removeWhileMarked(t, n, "box", 990)
		_, closeSecond := removeWhileMarked(t, n, "box", 990)
		wantUnfinished(t, n, BucketUsage{}, BucketUsage{Bytes: 1980, Inodes: 2})
		assert.Kind(t, putSize(n, ctx, "box", "third", 990), object.KindQuota)
		closeFirst()
		must(t, putSize(n, ctx, "box", "third", 990))
		closeSecond()
		checkWholeAtRest(t, n)
	})
}

func TestQuotaLimitsFilesWithoutALabel(t *testing.T) {
	removed := func(t *testing.T, n *Node) object.InodeID {
		file, _ := removeWhileMarked(t, n, "box", 1)
		return file
	}
	temporary := func(linkable bool) func(*testing.T, *Node) object.InodeID {
		return func(t *testing.T, n *Node) object.InodeID {
			markBucket(t, n, "box")
			file, err := n.Tmpfile(t.Context(), object.ClientID{1}, boxRoot(t, n), NewNode{}, linkable)
			if must(t, err); file.Bucket != 0 {
				t.Fatalf("the file is labeled %s", file.Bucket)
			}
			return file.ID
		}
	}
	for name, create := range map[string]func(*testing.T, *Node) object.InodeID{
		"removed": removed, "temporary": temporary(false), "linkable": temporary(true),
		"draft": func(t *testing.T, n *Node) object.InodeID {
			draft, err := n.Draft(t.Context(), removed(t, n))
			must(t, err)
			return draft.ID
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := newNode(t)
				limitBox(t, []*Node{n}, Quota{Bytes: 1000})
				file := create(t, n)
				must(t, appendSize(ctx, n, file, 1000))
				assert.Kind(t, appendSize(ctx, n, file, 1), object.KindQuota)
			})
		})
	}
}

func TestTemporaryFileIsNotChargedAgainForItsName(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		limitBox(t, []*Node{n}, Quota{Bytes: 1000})
		markBucket(t, n, "box")
		file, err := n.Tmpfile(ctx, object.ClientID{1}, boxRoot(t, n), NewNode{}, true)
		must(t, err)
		must(t, appendSize(ctx, n, file.ID, 600))
		_, err = n.Link(ctx, file.ID, boxRoot(t, n), "file")
		must(t, err)
		assert.Kind(t, putSize(n, ctx, "box", "more", 401), object.KindQuota)
	})
}

func TestLinkedTemporaryFileCountsOnlyWhereItsNameIs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		markBucket(t, n, "box")
		file, err := n.Tmpfile(ctx, object.ClientID{1}, boxRoot(t, n), NewNode{}, true)
		must(t, err)
		must(t, appendSize(ctx, n, file.ID, 100))
		wantBytes := func(inBox, inOrigin int64) {
			t.Helper()
			for name, want := range map[string]int64{"box": inBox, "origin": inOrigin} {
				b, err := n.Bucket(ctx, name)
				must(t, err)
				if used, err := n.BucketUsage(ctx, b); err != nil || used.Bytes != want {
					t.Errorf("%s uses %d bytes, want %d: %v", name, used.Bytes, want, err)
				}
			}
		}
		wantBytes(100, 0)
		origin, err := n.Bucket(ctx, "origin")
		must(t, err)
		_, err = n.Link(ctx, file.ID, origin.Root, "file")
		must(t, err)
		wantBytes(0, 100)
		if former := attrOf(t, n, file.ID).FormerBucket; former != 0 {
			t.Errorf("a file with a name has the former bucket %s", former)
		}
		checkWholeAtRest(t, n)
	})
}
