package mounts_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// retryBatch sends calls under the token of the queue's latest request.
func retryBatch(t *testing.T, q *Queue, calls ...replication.DelegatedCall) replication.DelegatedApplied {
	t.Helper()
	token := replication.Token{Session: q.Session, Seq: q.Seq, Retry: true}
	applied, err := q.Node.ApplyBatch(replication.WithToken(q.Own(), token), replication.DelegatedBatch{Calls: calls})
	Must(t, err)
	return applied
}

func TestQueuedRenameIsRetriedAfterItHasResetTheAge(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var ahead atomic.Int64
		cfg := NewConfig(t)
		cfg.Env.WallClock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		n, _ := NodeWith(t, cfg)
		q := NewQueue(t, n, DirApartFrom(t, n, "dir"))
		q.Send(q.File("f", "text"))
		rename, seen := q.Rename("f", "g"), AttrOf(t, n, q.IDs["f"])
		rename.SeenChange, rename.SeenCtime = seen.Change, seen.Ctime
		SplitApart(t, n, q.IDs["."])
		ahead.Store(int64(48 * time.Hour))
		start := cfg.Env.WallClock()
		Must(t, n.ConfirmClock(start))

		var interrupts atomic.Bool
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.SetAttr != nil && c.SetAttr.Renamed {
				return nil, object.Errorf(object.KindTimeout, "the entry was lost")
			}
			r, err := propose()
			if c.SetAttr != nil && interrupts.Load() {
				return nil, object.Errorf(object.KindTimeout, "the response was lost")
			}
			return r, err
		})
		interrupts.Store(true)
		_, err := n.ApplyBatch(q.Own(), replication.DelegatedBatch{Calls: []replication.DelegatedCall{rename}})
		assert.Kind(t, err, object.KindUnavailable)
		interrupts.Store(false)
		retryBatch(t, q, rename)
		if since := lifecycle.ContentSince(StatKey(t, n, "dir/g")); since.Before(start) {
			t.Errorf("the file's age counts from %v before it got its key", start.Sub(since))
		}
	})
}

// A client that has halved a batch learns from this that more may have been applied.
func TestShortenedRetryOfAnAppliedBatchGetsNoIndex(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		q := NewQueue(t, n, DirApartFrom(t, n, "dir"))
		calls := []replication.DelegatedCall{q.File("a", "1"), q.File("b", "2"), q.File("c", "3")}
		q.Send(calls...)
		if got := retryBatch(t, q, calls[:2]...); got.Calls != 2 || got.Entry == 0 || got.Index != 0 {
			t.Errorf("the retry returns %+v", got)
		}
	})
}
