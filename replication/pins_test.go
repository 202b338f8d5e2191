package replication

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// longLeases is a node whose leases last for far longer than a step of a test
// takes; it reclaims nothing by itself for as long.
func longLeases(t *testing.T) (*Node, context.Context) {
	t.Helper()
	cfg := testConfig(t)
	cfg.Partitions, cfg.LeasePeriod = 2, 4*time.Second
	n := openNode(t, cfg)
	if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	return n, t.Context()
}

// A reader whose pin does not hold any more, whatever its clock says, ends: what
// was reclaimed under it looks like holes, and must not be answered as zeros.
func TestReaderWithoutItsPinEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := nodeOf(t, 2)
		d := mkdirs(t, n, "a")
		f := newFile(t, n, d, "f", "")
		big := randomBytes(5, 200_000)
		write := func() {
			t.Helper()
			if _, _, err := n.Write(ctx, f.ID, 0, bytes.NewReader(big), WriteOptions{Size: int64(len(big))}); err != nil {
				t.Fatal(err)
			}
		}
		write()
		r, err := n.OpenInode(ctx, f.ID)
		if err != nil {
			t.Fatal(err)
		}
		sure, err := n.OpenInodeAt(ctx, f.ID, 0, int64(len(big))) // it has learned where the bytes are
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range []*Reader{r, sure} {
			content.DropPin(r) // as if its node had been waited for in vain
		}
		chunks := countChunks(t, n)
		write()
		waitFor(t, "the old version to go", func() bool { return countChunks(t, n) == chunks })
		var b bytes.Buffer
		assert.Kind(t, r.WriteRange(ctx, &b, 0, int64(len(big))), object.KindUnavailable)
		if err := sure.WriteRange(ctx, &b, 0, int64(len(big))); err == nil {
			t.Fatal("a version that is gone was read")
		}
		if b.Len() > 0 {
			t.Fatalf("%d bytes of a version that is gone", b.Len())
		}
		_, _, err = content.ExtentPage(ctx, r, 0, int64(len(big)))
		assert.Kind(t, err, object.KindUnavailable)
		fresh, err := n.OpenInode(ctx, f.ID)
		if err != nil {
			t.Fatal(err)
		}
		defer fresh.Close()
		b.Reset()
		if err := fresh.WriteRange(ctx, &b, 0, int64(len(big))); err != nil || !bytes.Equal(b.Bytes(), big) {
			t.Fatalf("the version in force: %d bytes, %v", b.Len(), err)
		}
	})
}

// Who says where it will read first learns from one view where those bytes are; what it reads is the same.
func TestRangeThatComesWithTheRecord(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		o := mustPut(t, n, "f", nil)
		rnd := rand.New(rand.NewPCG(1, 2))
		var model []byte
		for i := range 60 { // extents of all sizes, and holes between them
			at, b := rnd.Int64N(3_000_000), randomBytes(int64(i), 20_000+rnd.IntN(60_000))
			if _, _, err := n.Write(ctx, o.Inode.ID, at, bytes.NewReader(b), WriteOptions{Size: int64(len(b))}); err != nil {
				t.Fatal(err)
			}
			model = resized(model, max(len(model), int(at)+len(b)))
			copy(model[at:], b)
		}
		size := int64(len(model))
		known := 0
		for range need.Size(50, 200) {
			from := rnd.Int64N(size)
			r, err := n.OpenInodeAt(ctx, o.Inode.ID, from, from+1+rnd.Int64N(size))
			if err != nil {
				t.Fatal(err)
			}
			known += content.PrefetchedExtents(r)
			for _, off := range []int64{from, rnd.Int64N(size)} { // what was said, and something else
				length := 1 + rnd.Int64N(size)
				var b bytes.Buffer
				if err := r.WriteRange(ctx, &b, off, length); err != nil || !bytes.Equal(b.Bytes(), model[off:min(off+length, size)]) {
					t.Fatalf("opened at %d, read %d from %d: %d bytes, %v", from, length, off, b.Len(), err)
				}
			}
			r.Close()
		}
		if known == 0 {
			t.Fatal("no extent came with a record")
		}
	})
}

// An open file that is written over again and again keeps what is in force, not
// every version that it ever had.
func TestOpenFileKeepsNoOldVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := longLeases(t)
		d := mkdirs(t, n, "a")
		f := newFile(t, n, d, "f", "")
		s := types.RandomID()
		if err := n.Hold(ctx, s, []object.InodeID{f.ID}); err != nil {
			t.Fatal(err)
		}
		big := randomBytes(6, 200_000)
		for range 8 {
			if _, _, err := n.Write(ctx, f.ID, 0, bytes.NewReader(big), WriteOptions{Size: int64(len(big))}); err != nil {
				t.Fatal(err)
			}
		}
		waitFor(t, "old versions to go while the file is open", func() bool {
			if err := n.Hold(ctx, s, []object.InodeID{f.ID}); err != nil {
				t.Fatal(err)
			}
			return countChunks(t, n) <= 4
		})
	})
}

// A hold on a file without a name is answered by the log: what was found to be
// garbage before it is spared, however late the entry comes.
func TestHoldAgainstALateReclaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := longLeases(t)
		d := mkdirs(t, n, "a")
		f, g := newFile(t, n, d, "f", "kept"), newFile(t, n, d, "g", "gone")
		other, mine := types.RandomID(), types.RandomID()
		both := []object.InodeID{f.ID, g.ID}
		if err := n.Hold(ctx, other, both); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"f", "g"} {
			if err := n.Unlink(ctx, d, name); err != nil {
				t.Fatal(err)
			}
		}
		// A leader has listed them, and asked all nodes.
		p := n.coord.Partitions()[f.ID.Partition()]
		seen := p.Local().Machine.Applied()
		v := p.Local().Machine.View()
		list, err := v.Garbage(0, 0, 100)
		v.Close()
		if err != nil || len(list) != 2 {
			t.Fatal(list, err)
		}
		// The session asks for one of them at a node that did not know of it.
		if err := n.Hold(ctx, mine, []object.InodeID{f.ID}); err != nil {
			t.Fatal(err)
		}
		spared, err := n.gc.ReclaimItems(t.Context(), p, &namespace.Reclaim{Items: list, Seen: seen})
		if err != nil || !spared {
			t.Fatal(spared, err)
		}
		if fileContent(t, n, f.ID) != "kept" {
			t.Fatal("a held file changed")
		}
		assert.Kind(t, n.Hold(ctx, mine, both), object.KindStale)
		if err := n.Release(ctx, other, both); err != nil {
			t.Fatal(err)
		}
		// The garbage is still known as such.
		waitFor(t, "the file to go when nobody renews", func() bool { _, err := n.GetAttr(ctx, f.ID); return err != nil })
	})
}

// What becomes garbage in a row is reclaimed by few entries: whoever writes meanwhile waits for the fsync of each.
func TestGarbageSharesEntries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		d := mkdirs(t, n, "a")
		const files = 300
		for i := range files {
			newFile(t, n, d, fmt.Sprint(i), "")
		}
		p := n.coord.Partitions()[d.Partition()].Local()
		waitFor(t, "reclaiming to begin", func() bool { return n.coord.Partitions()[d.Partition()].Pins.Wait() <= 0 })
		before := p.Machine.Applied()
		for i := range files {
			if err := n.Unlink(ctx, d, fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		waitFor(t, "the garbage to go", func() bool {
			v := p.Machine.View()
			defer v.Close()
			list, err := v.Garbage(0, 0, 1)
			return err == nil && len(list) == 0
		})
		if more := p.Machine.Applied() - before - files; more > files/2 {
			t.Errorf("%d unlinks took %d entries more", files, more)
		}
	})
}

// Files are held though others that are reported with them live in a partition without a leader.
func TestHoldsBesideALostPartition(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := nodesOf(t, 3, 1, 8)
		n, ctx := nodes[0], t.Context()
		mkBox(t, n, "box", object.DefaultScheme)
		var lost, there object.InodeID
		for i := 0; lost == 0 || there == 0; i++ {
			f := newFile(t, n, mkdirs(t, n, fmt.Sprint("d", i)), "f", "").ID
			if n.coord.Partitions()[f.Partition()].Local() != nil {
				there = f
			} else if nodes[2].coord.Partitions()[f.Partition()].Local() != nil {
				lost = f
			}
		}
		if err := nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		session := types.RandomID()
		short, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		if err := n.Hold(short, session, []object.InodeID{lost, there}); err == nil {
			t.Error("all are said to be held")
		}
		if sure, err := n.coord.Partitions()[there.Partition()].Pins.Hold(ctx, there, session); err != nil || !sure {
			t.Errorf("the file that is there was not held: %v", err)
		}
	})
}
