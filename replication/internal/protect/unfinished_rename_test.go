package protect_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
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
