package protect_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stallRename stops the site's next rename after its commit, when its old name is still stored, until
// someone else resolves it. The channel is closed at the commit.
func (s *site) stallRename() <-chan struct{} {
	committed, resolved := make(chan struct{}), make(chan struct{})
	commit, resolve := sync.OnceFunc(func() { close(committed) }), sync.OnceFunc(func() { close(resolved) })
	context.AfterFunc(s.t.Context(), resolve)
	var prepared atomic.Bool
	var rename atomic.Pointer[namespace.TxID]
	s.Nodes[0].WatchProposals(func(entry []byte) {
		c, err := namespace.DecodeCommand(entry)
		switch tx := rename.Load(); {
		case err != nil:
			s.t.Error(err)
		case c.Prepare != nil && slices.ContainsFunc(c.Prepare.Halves, func(h namespace.Half) bool { return h.Moving != nil }):
			prepared.Store(true)
		case tx == nil && c.Decide != nil && prepared.Load():
			rename.Store(&c.Decide.Tx)
		case tx != nil && c.RefuseTx != nil && c.RefuseTx.Tx == *tx:
			resolve()
		case tx != nil && c.Finish != nil && c.Finish.Tx == *tx:
			commit()
			<-resolved
		}
	})
	return committed
}

func TestPromotionUndoesAnUnfinishedMove(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.put("parent/removed/file", []byte("the only copy"))
		source.put("parent/other", nil)
		source.addMirror()
		source.awaitSent()
		point, stalled := source.tree(), target.stallRename()
		source.remove("parent/removed/file")
		<-stalled
		target.promote()
		target.shows(point)
	})
}

func TestRestoreUndoesAnUnfinishedRename(t *testing.T) {
	for kind, name := range map[string]string{"file": "file", "directory": "dir/"} {
		t.Run(kind, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NodeWith(t, NewConfig(t))
				DirIn(t, n, BoxRoot(t, n), "a", 1)
				DirIn(t, n, BoxRoot(t, n), "b", 2)
				keys := []string{"a/file", "a/dir/file"}
				for _, key := range keys {
					PutWith(t, n, key, "text", replication.PutOptions{})
				}
				_, err := n.CreateSnapshot(ctx, "box", "before")
				Must(t, err)
				lift := Intercept(t, n, func(c *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
					if c.Finish != nil {
						return nil, object.Errorf(object.KindTimeout, "the entry was lost")
					}
					return send()
				})
				Must(t, n.RenameObject(ctx, "box", "a/"+name, "box", "b/"+name, replication.RenameFlags{}))
				lift()
				_, err = n.RestoreSnapshot(ctx, "box", "before", replication.RestoreOptions{})
				Must(t, err)
				for _, key := range keys {
					StatKey(t, n, key)
				}
			})
		})
	}
}

// Every partition has a directory, so one of them loses its new names before it is asked for its changes.
func TestRestoreFindsNewNamesThatASplitMoves(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeWith(t, NewConfig(t))
		var dirs []object.InodeID
		for id := range n.Parts.Coord.PartitionIDs(txn.FirstData) {
			dirs = append(dirs, DirIn(t, n, BoxRoot(t, n), fmt.Sprint(len(dirs)), id))
		}
		_, err := n.CreateSnapshot(ctx, "box", "before")
		Must(t, err)
		for _, dir := range dirs {
			NewFile(t, n, dir, "new", "text")
		}
		var reads atomic.Int64
		n.Parts.Coord.Hooks.BetweenReads.Store(new(func() {
			if int(reads.Add(1)) == len(dirs) {
				time.Sleep(100 * time.Millisecond) // for the other partitions to answer
				for _, dir := range dirs {
					SplitApart(t, n, dir)
				}
			}
		}))
		_, err = n.RestoreSnapshot(ctx, "box", "before", replication.RestoreOptions{})
		if Must(t, err); AttrOf(t, n, dirs[0]).Split == nil {
			t.Fatal("nothing was split")
		}
		for i := range dirs {
			_, err := n.Stat(ctx, "box", fmt.Sprint(i, "/new"))
			assert.Kind(t, err, object.KindNotFound)
		}
	})
}
