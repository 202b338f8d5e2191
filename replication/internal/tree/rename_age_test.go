package tree_test

import (
	"errors"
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

func TestNewKeyNeverShowsTheOldAge(t *testing.T) {
	t.Run("plain", func(t *testing.T) { moveOldFiles(t, false) })
	t.Run("versioned", func(t *testing.T) { moveOldFiles(t, true) })
}

// moveOldFiles loses the entries that follow the commits of renames and links.
func moveOldFiles(t *testing.T, versioned bool) {
	sim.Run(t, func(t *testing.T) {
		var ahead atomic.Int64
		cfg := NewConfig(t)
		cfg.Env.WallClock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		n, ctx := NodeWith(t, cfg)
		if versioned {
			Must(t, n.SetVersioning(ctx, "box", true))
		}
		for i, name := range []string{"a", "b", "c"} {
			DirIn(t, n, BoxRoot(t, n), name, object.PartitionID(1+i))
		}
		move := func(from, to string, exchange bool) error {
			return n.RenameObject(ctx, "box", from, "box", to, replication.RenameFlags{Exchange: exchange})
		}
		for _, key := range []string{"a/1", "a/2", "a/3", "a/4", "a/5", "a/6", "a/7", "a/8", "a/dir/f", "c/dir/f"} {
			PutWith(t, n, key, "x", replication.PutOptions{})
		}
		Must(t, errors.Join(move("a/1", "b/1", false), move("a/2", "b/2", false), move("a/8", "b/8", false)))
		ahead.Store(int64(100 * 24 * time.Hour))
		start := cfg.Env.WallClock()
		Must(t, n.ConfirmClock(start))
		lose := func(lost func(*namespace.Command) bool) {
			WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				if lost(c) {
					return nil, object.Errorf(object.KindTimeout, "the entry was lost")
				}
				return propose()
			})
		}

		lose(func(c *namespace.Command) bool { return c.SetAttr != nil && c.SetAttr.Renamed })
		Must(t, errors.Join(move("b/1", "b/near", false), move("b/2", "c/far", false), move("a/3", "a/4", true),
			move("a/dir/", "a/renamed/", false), move("c/dir/", "b/dir/", false)))
		lose(func(c *namespace.Command) bool { return c.Finish != nil })
		Must(t, errors.Join(move("a/5", "b/unfinished", false), move("a/6", "a/local", false), n.LinkObject(ctx, "box", "a/7", "box", "b/link")))
		for _, key := range []string{"b/near", "c/far", "a/3", "a/4", "a/renamed/f", "b/dir/f", "b/unfinished", "a/local", "b/link"} {
			if since := lifecycle.ContentSince(StatKey(t, n, key)); since.Before(start) {
				t.Errorf("the age of %s counts from %v before it got that key", key, start.Sub(since))
			}
		}

		lose(func(c *namespace.Command) bool { return c.SetAttr != nil })
		assert.Kind(t, move("b/8", "b/undated", false), object.KindUnavailable)
		StatKey(t, n, "b/8")
	})
}
