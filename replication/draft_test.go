package replication

import (
	"bytes"
	"context"
	"fmt"
	"math/rand"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/reclaim"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// over is model with p at off.
func over(model []byte, off int, p []byte) []byte {
	model = append(model, make([]byte, max(0, off+len(p)-len(model)))...)
	copy(model[off:], p)
	return model
}

func writeAt(t *testing.T, n *Node, ino object.InodeID, off int, p []byte) {
	t.Helper()
	_, _, err := n.Write(t.Context(), ino, int64(off), bytes.NewReader(p), WriteOptions{Size: int64(len(p))})
	must(t, err)
}

// scribble writes anywhere in a file, and in its model: nothing, some bytes, chunks, or more pieces than one entry publishes.
func scribble(t *testing.T, n *Node, rng *rand.Rand, ino object.InodeID, model []byte) []byte {
	for range rng.Intn(6) {
		off := rng.Intn([]int{10, 3000, 50_000}[rng.Intn(3)])
		if rng.Intn(3) > 0 {
			p := randomBytes(rng.Int63(), 1+rng.Intn([]int{10, 5000, 60_000}[rng.Intn(3)]))
			writeAt(t, n, ino, off, p)
			model = over(model, off, p)
			continue
		}
		for range 3 {
			p := randomBytes(rng.Int63(), 3*namespace.MaxExtents)
			sp := namespace.Splice{Offset: int64(off), Length: int64(len(p)), Grow: true}
			for i := 0; i < len(p); i += 3 {
				sp.Extents = append(sp.Extents, object.Extent{Offset: int64(i), Length: 3, Data: p[i : i+3]})
			}
			_, err := n.coord.Apply(t.Context(), ino.Partition(), splice(&object.Inode{ID: ino}, sp))
			must(t, err)
			model, off = over(model, off, p), off+len(p)+rng.Intn(3)
		}
	}
	return model
}

// Whatever a file and its draft hold: nothing shows before, all of it after, who reads the version before reads on, the
// bucket's usage is right, and no chunk is left over.
func TestPublishAgainstAModel(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := nodeOf(t, 1)
		dir := mkdirs(t, n, "d")
		empty := used(t, n, "box")
		for seed := range need.Size[int64](10, 500) {
			rng := rand.New(rand.NewSource(seed))
			f := newFile(t, n, dir, "f", "")
			before := scribble(t, n, rng, f.ID, nil)
			d, err := n.Draft(ctx, f.ID)
			must(t, err)
			want, a := slices.Clone(before), SetAttr{}
			if cut := int64(rng.Intn(2) * rng.Intn(len(before)+1)); rng.Intn(2) == 0 {
				want, a.Size = want[:cut:cut], &cut
			}
			size := rng.Intn(2) * rng.Intn(100_000)
			want = over(scribble(t, n, rng, d.ID, want), size, nil)
			reader, err := n.OpenInode(ctx, f.ID)
			must(t, err)
			first, second := attempts(ctx)
			for _, ctx := range []context.Context{first, second} {
				f, err = n.Publish(ctx, f.ID, d.ID, int64(size), a)
				must(t, err)
			}
			if !bytes.Equal(readAll(t, reader), before) || !bytes.Equal(readInode(t, n, f.ID), want) {
				t.Fatalf("seed %d: the version before, or the one after, is wrong", seed)
			}
			reader.Close()
			wantUsage(t, n, "box", empty.Plus(BucketUsage{Bytes: bytesOfExtents(t, n, f.ID), Inodes: 1}))
			_, err = n.Publish(ctx, f.ID, d.ID, 0, a)
			assert.Kind(t, err, object.KindStale)
			must(t, n.Unlink(ctx, dir, "f"))
		}
		noChunksLeft(t, n)
	})
}

func bytesOfExtents(t *testing.T, n *Node, ino object.InodeID) (sum int64) {
	r, err := n.OpenInode(t.Context(), ino)
	must(t, err)
	defer r.Close()
	must(t, content.EachExtent(t.Context(), r, 0, r.Inode().Size, func(e object.Extent) error { sum += e.Length; return nil }))
	return sum
}

func noChunksLeft(t *testing.T, n *Node) {
	t.Helper()
	eventually(t, "no chunk to be left", func() error {
		if left := countFiles(t, n); len(left) > 0 {
			return fmt.Errorf("%d are", len(left))
		}
		return nil
	})
	checkAtRest(t, n)
}

// A publication of several steps goes on when its client leaves; when its node does, the next attempt ends it, with what was
// written to the draft in between.
func TestPublishInSteps(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := nodeOf(t, 1)
		dir := mkdirs(t, n, "d")
		for _, leaves := range []string{"client", "node"} {
			f, model := perforate(t, n, dir, leaves, 3000)
			d, err := n.Draft(ctx, f.ID)
			must(t, err)
			p := randomBytes(1, 5000)
			writeAt(t, n, d.ID, 10, p)
			model = over(model, 10, p)
			asking, leave := context.WithCancel(ctx)
			var steps atomic.Int32
			step := func(object.PartitionID) error {
				if leave(); steps.Add(1) >= 3 && leaves == "node" {
					return errCrash
				}
				return nil
			}
			n.coord.Hooks.BeforePropose.Store(&step)
			_, err = n.Publish(asking, f.ID, d.ID, 0, SetAttr{})
			n.coord.Hooks.BeforePropose.Store(nil)
			if leave(); leaves == "node" {
				writeAt(t, n, d.ID, 1, []byte("late"))
				model = over(model, 1, []byte("late"))
				_, err = n.Publish(ctx, f.ID, d.ID, 0, SetAttr{})
			}
			if must(t, err); steps.Load() < 3 || !bytes.Equal(readInode(t, n, f.ID), model) {
				t.Fatalf("the %s left: the file is wrong after %d steps", leaves, steps.Load())
			}
		}
		checkAtRest(t, n)
	})
}

// Only its own file takes a draft, and it gets no name. It goes with that file.
func TestDraftIsItsFiles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := nodeOf(t, 1)
		dir := mkdirs(t, n, "d")
		f, other := newFile(t, n, dir, "f", "mine"), newFile(t, n, dir, "other", "theirs")
		d, err := n.Draft(ctx, f.ID)
		must(t, err)
		writeAt(t, n, d.ID, 0, randomBytes(1, 100_000))
		for _, wrong := range []object.InodeID{d.ID, f.ID, other.ID, 0} {
			_, err = n.Publish(ctx, other.ID, wrong, 0, SetAttr{})
			assert.Kind(t, err, object.KindStale)
		}
		_, err = n.Draft(ctx, d.ID)
		assert.Kind(t, err, object.KindInvalid)
		if _, err = n.Link(ctx, d.ID, dir, "name"); err == nil {
			t.Error("a draft got a name")
		}
		d, err = n.Draft(ctx, other.ID)
		must(t, err)
		writeAt(t, n, d.ID, 0, randomBytes(2, 100_000))
		if now, err := n.Discard(ctx, other.ID, d.ID); err != nil || now.Change != other.Change {
			t.Errorf("the file of a draft that was discarded: %+v, %v", now, err)
		}
		checkAtRest(t, n)
		must(t, n.Unlink(ctx, dir, "f"))
		noChunksLeft(t, n)
	})
}

func TestAbandonedDraftGoes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.Partitions, cfg.LeasePeriod = 1, 50*time.Millisecond
		n, ctx := nodeWith(t, cfg)
		f := newFile(t, n, mkdirs(t, n, "d"), "f", "before")
		before := used(t, n, "box")
		d, err := n.Draft(ctx, f.ID)
		must(t, err)
		written := time.Now()
		writeAt(t, n, d.ID, 0, randomBytes(1, 100_000))
		wantUsage(t, n, "box", before.Plus(BucketUsage{Bytes: 100_000, Inodes: 1}))
		noChunksLeft(t, n)
		if kept := time.Since(written); kept < reclaim.DraftLeases*cfg.LeasePeriod {
			t.Errorf("it was kept for %v only", kept)
		}
		wantUsage(t, n, "box", before)
		_, err = n.Publish(ctx, f.ID, d.ID, 0, SetAttr{})
		assert.Kind(t, err, object.KindStale)
	})
}

// A program of before would pass over the entries of drafts when it replays the log: it must refuse the store.
func TestFirstDraftRaisesTheFormat(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := nodeOf(t, 1)
		_, err := n.Draft(ctx, newFile(t, n, mkdirs(t, n, "d"), "f", "").ID)
		must(t, err)
		if l, err := datadir.ReadIdentity(n.cfg.FS, n.cfg.MetadataPath); err != nil || l.Version <= 4 {
			t.Errorf("%+v, %v", l, err)
		}
	})
}

// A publication outlives its client, so it must end by itself where it has to begin anew at each step.
func TestPublishThatDoesNotGetOnEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := nodeOf(t, 1)
		f := newFile(t, n, mkdirs(t, n, "d"), "f", "old")
		d, err := n.Draft(ctx, f.ID)
		must(t, err)
		for i := range 100 { // more than a step takes
			writeAt(t, n, d.ID, i*20_000, randomBytes(1, 16_000))
		}
		var steps atomic.Int32
		var inside atomic.Bool
		step := func(object.PartitionID) (err error) {
			if inside.CompareAndSwap(false, true) && steps.Add(1) < 50 {
				_, err = n.Punch(ctx, d.ID, 1<<30, 1, false)
				inside.Store(false)
			}
			return err
		}
		n.coord.Hooks.BeforePropose.Store(&step)
		_, err = n.Publish(ctx, f.ID, d.ID, 0, SetAttr{})
		n.coord.Hooks.BeforePropose.Store(nil)
		assert.Kind(t, err, object.KindConflict)
	})
}
