package bucket_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// countReads returns the linearizable reads of each kind of change by inode in a directory.
func countReads(t *testing.T, n *Node, dir object.InodeID) map[string]int64 {
	type counted struct{}
	var reads atomic.Int64
	ctx, counts := context.WithValue(t.Context(), counted{}, true), map[string]int64{}
	n.Parts.Coord.Hooks.BeforeRead.Store(new(func(ctx context.Context) {
		if ctx.Value(counted{}) != nil {
			reads.Add(1)
		}
	}))
	count := func(change string, err error) {
		Must(t, err)
		counts[change] = reads.Swap(0)
	}
	for range 2 { // the first round fills caches
		file, _, err := n.Create(ctx, dir, "a", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, true)
		count("create", err)
		_, _, err = n.Write(ctx, file.ID, 0, strings.NewReader("x"), replication.WriteOptions{Size: 1})
		count("write", err)
		_, err = n.SetAttr(ctx, file.ID, replication.SetAttr{Size: new(int64)})
		count("truncate", err)
		count("rename", n.Rename(ctx, dir, "a", dir, "b", replication.RenameFlags{}))
		_, err = n.Link(ctx, file.ID, dir, "c")
		count("link", err)
		count("unlink", errors.Join(n.Unlink(ctx, dir, "b"), n.Unlink(ctx, dir, "c")))
		_, _, err = n.Create(ctx, dir, "d", replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
		count("mkdir", err)
		count("rmdir", n.Rmdir(ctx, dir, "d"))
	}
	return counts
}

func TestWebhookCostsOtherBucketsNoRead(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		other, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		dir := DirIn(t, n, other.Root, "dir", 1)
		without := countReads(t, n, dir)
		NewReceiver(t).Tell(t, n, "box", nil)
		if with := countReads(t, n, dir); !maps.Equal(with, without) || with["rename"] == 0 {
			t.Errorf("the reads are %v, and without any webhook %v", with, without)
		}
	})
}

// To the entry, a move after the coordinator's read is the same as one that its replica has yet to apply.
func TestWebhookReportsChangesWhoseCoordinatorMissedAMove(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		inOwnBucket := func(name string) object.InodeID {
			from, err := n.CreateBucket(ctx, "from-"+name, "me")
			Must(t, err)
			return DirIn(t, n, from.Root, name, 1)
		}
		r, a, b := NewReceiver(t), inOwnBucket("a"), inOwnBucket("b")
		open := NewFile(t, n, a, "open", "1").ID
		r.Tell(t, n, "box", func(h *replication.Webhook) { h.Suffix = "n" })
		NewFile(t, n, b, "forgotten", "1")
		var move atomic.Pointer[string]
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.Splice == nil && c.Unlink == nil {
				return propose()
			}
			if key := move.Swap(nil); key != nil {
				Must(t, n.RenameObject(ctx, "from-"+*key, *key+"/", "box", *key+"/", replication.RenameFlags{}))
			}
			return propose()
		})
		move.Store(new("a"))
		WriteAt(t, n, open, 1, []byte("2"))
		move.Store(new("b"))
		Must(t, n.Unlink(ctx, b, "forgotten"))
		r.Wait(t, "ObjectCreated:Put a/open 2", "ObjectRemoved:Delete b/forgotten")
	})
}
