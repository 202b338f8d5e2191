package mounts_test

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Renewing holds keeps unlinked files, all that are there, for as long as it goes on.
func TestHoldsAreKeptByRenewing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions, cfg.LeasePeriod = 2, 3*time.Second
		n, ctx := NodeWith(t, cfg)
		d := Mkdirs(t, n, "a")
		session := types.RandomID()
		f, g := NewFile(t, n, d, "f", "f"), NewFile(t, n, d, "g", "g")
		gone := NewFile(t, n, d, "gone", "x")
		if err := n.Unlink(ctx, d, "gone"); err != nil {
			t.Fatal(err)
		}
		WaitFor(t, "the inode to go", func() bool { _, err := n.GetAttr(ctx, gone.ID); return err != nil })
		all := []object.InodeID{gone.ID, f.ID, g.ID}
		assert.Kind(t, n.Hold(ctx, session, all), object.KindStale)
		for _, name := range []string{"f", "g"} {
			if err := n.Unlink(ctx, d, name); err != nil {
				t.Fatal(err)
			}
		}
		until := time.Now().Add(3 * n.Config.LeasePeriod)
		WaitFor(t, "several lease periods", func() bool {
			assert.Kind(t, n.Hold(ctx, session, all), object.KindStale)
			return time.Now().After(until)
		})
		if FileContent(t, n, f.ID) != "f" || FileContent(t, n, g.ID) != "g" {
			t.Fatal("a held file changed")
		}
		if kept := keptFiles(t, n, session); kept > 0 {
			t.Errorf("%d references have lapsed", kept)
		}
		Must(t, n.Release(ctx, session, all))
		WaitFor(t, "the files to go", func() bool { _, err := n.GetAttr(ctx, f.ID); return err != nil })
	})
}

// A file that has just lost its name is still there for the mount that had opened it a moment before, and is yet to say so.
func TestNamelessFileWaitsForItsHold(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions, cfg.LeasePeriod = 1, 4500*time.Millisecond
		n, ctx := NodeWith(t, cfg)
		dir := Mkdirs(t, n, "d")
		for range 2 { // a new leader waits anyhow
			f, named := NewFile(t, n, dir, "f", "content"), time.Now()
			Must(t, n.Unlink(ctx, dir, "f"))
			WaitFor(t, "it to go", func() bool { _, err := n.GetAttr(ctx, f.ID); return err != nil })
			if kept := time.Since(named); kept < cfg.LeasePeriod/15 {
				t.Errorf("it was gone after %v", kept)
			}
		}
	})
}
