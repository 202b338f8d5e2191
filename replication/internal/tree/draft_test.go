package tree_test

import (
	"bytes"
	"context"
	"math/rand"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// over is model with p at off.
func over(model []byte, off int, p []byte) []byte {
	model = append(model, make([]byte, max(0, off+len(p)-len(model)))...)
	copy(model[off:], p)
	return model
}

// scribble writes anywhere in a file, and in its model: nothing, some bytes, chunks, or more pieces than one entry publishes.
func scribble(t *testing.T, n *Node, rng *rand.Rand, ino object.InodeID, model []byte) []byte {
	for range rng.Intn(6) {
		off := rng.Intn([]int{10, 3000, 50_000}[rng.Intn(3)])
		if rng.Intn(3) > 0 {
			p := RandomBytes(rng.Int63(), 1+rng.Intn([]int{10, 5000, 60_000}[rng.Intn(3)]))
			WriteAt(t, n, ino, off, p)
			model = over(model, off, p)
			continue
		}
		for range 3 {
			p := RandomBytes(rng.Int63(), 3*namespace.MaxExtents)
			sp := namespace.Splice{Offset: int64(off), Length: int64(len(p)), Grow: true}
			for i := 0; i < len(p); i += 3 {
				sp.Extents = append(sp.Extents, object.Extent{Offset: int64(i), Length: 3, Data: p[i : i+3]})
			}
			_, err := n.Parts.Coord.Apply(t.Context(), ino.Partition(), Splice(&object.Inode{ID: ino}, sp))
			Must(t, err)
			model, off = over(model, off, p), off+len(p)+rng.Intn(3)
		}
	}
	return model
}

// Whatever a file and its draft hold: nothing shows before, all of it after, who reads the version before reads on, the
// bucket's usage is right, and no chunk is left over.
func TestPublishAgainstAModel(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		dir := Mkdirs(t, n, "d")
		empty := UsageOf(t, n, "box")
		for seed := range need.Size[int64](10, 500) {
			rng := rand.New(rand.NewSource(seed))
			f := NewFile(t, n, dir, "f", "")
			before := scribble(t, n, rng, f.ID, nil)
			d, err := n.Draft(ctx, f.ID)
			Must(t, err)
			want, a := slices.Clone(before), replication.SetAttr{}
			if cut := int64(rng.Intn(2) * rng.Intn(len(before)+1)); rng.Intn(2) == 0 {
				want, a.Size = want[:cut:cut], &cut
			}
			size := rng.Intn(2) * rng.Intn(100_000)
			want = over(scribble(t, n, rng, d.ID, want), size, nil)
			reader, err := n.OpenInode(ctx, f.ID)
			Must(t, err)
			first, second := Attempts(ctx)
			for _, ctx := range []context.Context{first, second} {
				f, err = n.Publish(ctx, f.ID, d.ID, int64(size), a)
				Must(t, err)
			}
			if !bytes.Equal(ReadAll(t, reader), before) || !bytes.Equal(ReadInode(t, n, f.ID), want) {
				t.Fatalf("seed %d: the version before, or the one after, is wrong", seed)
			}
			reader.Close()
			WantUsage(t, n, "box", empty.Plus(replication.BucketUsage{Bytes: bytesOfExtents(t, n, f.ID), Inodes: 1}))
			_, err = n.Publish(ctx, f.ID, d.ID, 0, a)
			assert.Kind(t, err, object.KindStale)
			Must(t, n.Unlink(ctx, dir, "f"))
		}
		NoChunksLeft(t, n)
	})
}

func bytesOfExtents(t *testing.T, n *Node, ino object.InodeID) (sum int64) {
	r, err := n.OpenInode(t.Context(), ino)
	Must(t, err)
	defer r.Close()
	Must(t, content.EachExtent(t.Context(), r, 0, r.Inode().Size, func(e object.Extent) error { sum += e.Length; return nil }))
	return sum
}

// A publication of several steps goes on when its client leaves; when its node does, the next attempt ends it, with what was
// written to the draft in between.
func TestPublishInSteps(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		dir := Mkdirs(t, n, "d")
		for _, leaves := range []string{"client", "node"} {
			f, model := Perforate(t, n, dir, leaves, 3000)
			d, err := n.Draft(ctx, f.ID)
			Must(t, err)
			p := RandomBytes(1, 5000)
			WriteAt(t, n, d.ID, 10, p)
			model = over(model, 10, p)
			asking, leave := context.WithCancel(ctx)
			var steps atomic.Int32
			step := func(object.PartitionID) error {
				if leave(); steps.Add(1) >= 3 && leaves == "node" {
					return ErrCrash
				}
				return nil
			}
			n.Parts.Coord.Hooks.BeforePropose.Store(&step)
			_, err = n.Publish(asking, f.ID, d.ID, 0, replication.SetAttr{})
			n.Parts.Coord.Hooks.BeforePropose.Store(nil)
			if leave(); leaves == "node" {
				WriteAt(t, n, d.ID, 1, []byte("late"))
				model = over(model, 1, []byte("late"))
				_, err = n.Publish(ctx, f.ID, d.ID, 0, replication.SetAttr{})
			}
			if Must(t, err); steps.Load() < 3 || !bytes.Equal(ReadInode(t, n, f.ID), model) {
				t.Fatalf("the %s left: the file is wrong after %d steps", leaves, steps.Load())
			}
		}
		CheckAtRest(t, n)
	})
}

// Only its own file takes a draft, and it gets no name. It goes with that file.
func TestDraftIsItsFiles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		dir := Mkdirs(t, n, "d")
		f, other := NewFile(t, n, dir, "f", "mine"), NewFile(t, n, dir, "other", "theirs")
		d, err := n.Draft(ctx, f.ID)
		Must(t, err)
		WriteAt(t, n, d.ID, 0, RandomBytes(1, 100_000))
		for _, wrong := range []object.InodeID{d.ID, f.ID, other.ID, 0} {
			_, err = n.Publish(ctx, other.ID, wrong, 0, replication.SetAttr{})
			assert.Kind(t, err, object.KindStale)
		}
		_, err = n.Draft(ctx, d.ID)
		assert.Kind(t, err, object.KindInvalid)
		if _, err = n.Link(ctx, d.ID, dir, "name"); err == nil {
			t.Error("a draft got a name")
		}
		d, err = n.Draft(ctx, other.ID)
		Must(t, err)
		WriteAt(t, n, d.ID, 0, RandomBytes(2, 100_000))
		if now, err := n.Discard(ctx, other.ID, d.ID); err != nil || now.Change != other.Change {
			t.Errorf("the file of a draft that was discarded: %+v, %v", now, err)
		}
		CheckAtRest(t, n)
		Must(t, n.Unlink(ctx, dir, "f"))
		NoChunksLeft(t, n)
	})
}

func TestAbandonedDraftGoes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions, cfg.LeasePeriod = 1, 50*time.Millisecond
		n, ctx := NodeWith(t, cfg)
		f := NewFile(t, n, Mkdirs(t, n, "d"), "f", "before")
		before := UsageOf(t, n, "box")
		d, err := n.Draft(ctx, f.ID)
		Must(t, err)
		written := time.Now()
		WriteAt(t, n, d.ID, 0, RandomBytes(1, 100_000))
		WantUsage(t, n, "box", before.Plus(replication.BucketUsage{Bytes: 100_000, Inodes: 1}))
		NoChunksLeft(t, n)
		if kept := time.Since(written); kept < absence.Leases*cfg.LeasePeriod {
			t.Errorf("it was kept for %v only", kept)
		}
		WantUsage(t, n, "box", before)
		_, err = n.Publish(ctx, f.ID, d.ID, 0, replication.SetAttr{})
		assert.Kind(t, err, object.KindStale)
	})
}

// A program of before would pass over the entries of drafts when it replays the log: it must refuse the store.
func TestFirstDraftRaisesTheFormat(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		_, err := n.Draft(ctx, NewFile(t, n, Mkdirs(t, n, "d"), "f", "").ID)
		Must(t, err)
		if l, err := datadir.ReadIdentity(n.Config.FS, n.Config.MetadataPath); err != nil || l.Version <= 4 {
			t.Errorf("%+v, %v", l, err)
		}
	})
}

// A publication outlives its client, so it must end by itself where it has to begin anew at each step.
func TestPublishThatDoesNotGetOnEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		f := NewFile(t, n, Mkdirs(t, n, "d"), "f", "old")
		d, err := n.Draft(ctx, f.ID)
		Must(t, err)
		for i := range 100 { // more than a step takes
			WriteAt(t, n, d.ID, i*20_000, RandomBytes(1, 16_000))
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
		n.Parts.Coord.Hooks.BeforePropose.Store(&step)
		_, err = n.Publish(ctx, f.ID, d.ID, 0, replication.SetAttr{})
		n.Parts.Coord.Hooks.BeforePropose.Store(nil)
		assert.Kind(t, err, object.KindConflict)
	})
}
