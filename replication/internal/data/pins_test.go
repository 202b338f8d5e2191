package data_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// longLeases is a node whose leases last for far longer than a step of a test
// takes; it reclaims nothing by itself for as long.
func longLeases(t *testing.T) (*Node, context.Context) {
	t.Helper()
	cfg := NewConfig(t)
	cfg.Partitions, cfg.LeasePeriod = 2, 4*time.Second
	n := OpenNode(t, cfg)
	if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	return n, t.Context()
}

// A reader whose pin does not hold any more, whatever its clock says, ends: what
// was reclaimed under it looks like holes, and must not be answered as zeros.
func TestReaderWithoutItsPinEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		d := Mkdirs(t, n, "a")
		f := NewFile(t, n, d, "f", "")
		big := RandomBytes(5, 200_000)
		write := func() {
			t.Helper()
			if _, _, err := n.Write(ctx, f.ID, 0, bytes.NewReader(big), replication.WriteOptions{Size: int64(len(big))}); err != nil {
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
		for _, r := range []*replication.Reader{r, sure} {
			content.DropPin(r) // as if its node had been waited for in vain
		}
		chunks := CountChunks(t, n)
		write()
		WaitFor(t, "the old version to go", func() bool { return CountChunks(t, n) == chunks })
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
		n, ctx := NewNode(t)
		o := MustPut(t, n, "f", nil)
		rnd := rand.New(rand.NewPCG(1, 2))
		var model []byte
		for i := range 60 { // extents of all sizes, and holes between them
			at, b := rnd.Int64N(3_000_000), RandomBytes(int64(i), 20_000+rnd.IntN(60_000))
			if _, _, err := n.Write(ctx, o.Inode.ID, at, bytes.NewReader(b), replication.WriteOptions{Size: int64(len(b))}); err != nil {
				t.Fatal(err)
			}
			model = Resized(model, max(len(model), int(at)+len(b)))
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
		d := Mkdirs(t, n, "a")
		f := NewFile(t, n, d, "f", "")
		s := types.RandomID()
		if err := n.Hold(ctx, s, []object.InodeID{f.ID}); err != nil {
			t.Fatal(err)
		}
		big := RandomBytes(6, 200_000)
		for range 8 {
			if _, _, err := n.Write(ctx, f.ID, 0, bytes.NewReader(big), replication.WriteOptions{Size: int64(len(big))}); err != nil {
				t.Fatal(err)
			}
		}
		WaitFor(t, "old versions to go while the file is open", func() bool {
			if err := n.Hold(ctx, s, []object.InodeID{f.ID}); err != nil {
				t.Fatal(err)
			}
			return CountChunks(t, n) <= 4
		})
	})
}

// A hold on a file without a name is answered by the log: what was found to be
// garbage before it is spared, however late the entry comes.
func TestHoldAgainstALateReclaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := longLeases(t)
		d := Mkdirs(t, n, "a")
		f, g := NewFile(t, n, d, "f", "kept"), NewFile(t, n, d, "g", "gone")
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
		p := n.Parts.Coord.Partitions()[f.ID.Partition()]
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
		spared, err := n.Parts.GC.ReclaimItems(t.Context(), p, &namespace.Reclaim{Items: list, Seen: seen})
		if err != nil || !spared {
			t.Fatal(spared, err)
		}
		if FileContent(t, n, f.ID) != "kept" {
			t.Fatal("a held file changed")
		}
		assert.Kind(t, n.Hold(ctx, mine, both), object.KindStale)
		Must(t, n.Release(ctx, other, both))
		Must(t, n.Release(ctx, mine, both))
		// The garbage is still known as such.
		WaitFor(t, "the file to go when nobody holds it", func() bool { _, err := n.GetAttr(ctx, f.ID); return err != nil })
	})
}

// What becomes garbage in a row is reclaimed by few entries: whoever writes meanwhile waits for the fsync of each.
func TestGarbageSharesEntries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		d := Mkdirs(t, n, "a")
		const files = 300
		for i := range files {
			NewFile(t, n, d, fmt.Sprint(i), "")
		}
		p := n.Parts.Coord.Partitions()[d.Partition()].Local()
		WaitFor(t, "reclaiming to begin", func() bool { return n.Parts.Coord.Partitions()[d.Partition()].Pins.Wait() <= 0 })
		before := p.Machine.Applied()
		for i := range files {
			if err := n.Unlink(ctx, d, fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		WaitFor(t, "the garbage to go", func() bool {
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
		nodes := NodesOf(t, 3, 1, 8)
		n, ctx := nodes[0], t.Context()
		BucketWithScheme(t, n, "box", object.DefaultScheme)
		var lost, there object.InodeID
		for i := 0; lost == 0 || there == 0; i++ {
			f := NewFile(t, n, Mkdirs(t, n, fmt.Sprint("d", i)), "f", "").ID
			if n.Parts.Coord.Partitions()[f.Partition()].Local() != nil {
				there = f
			} else if nodes[2].Parts.Coord.Partitions()[f.Partition()].Local() != nil {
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
		if sure, err := n.Parts.Coord.Partitions()[there.Partition()].Pins.Hold(ctx, there, session); err != nil || !sure {
			t.Errorf("the file that is there was not held: %v", err)
		}
	})
}

// A reader that opens an inode which just lost its last name reads it whole, or not at all.
func TestOpenOfAReplacedInode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		for try := range need.Size(10, 30) {
			body := RandomBytes(int64(try), 300000)
			o := MustPut(t, n, "k", body)
			opened := make(chan error, 1)
			go func() {
				for range need.Size(40, 200) { // whoever opens it all the time keeps it
					r, err := n.OpenInode(ctx, o.Inode.ID)
					if err != nil {
						break // gone
					}
					time.Sleep(time.Duration(1+try) * sim.SyncLatency) // the replacement and the collector come in between
					var b bytes.Buffer
					err = r.WriteRange(ctx, &b, 0, r.Inode().Size)
					if err == nil && !bytes.Equal(b.Bytes(), body) {
						err = fmt.Errorf("%d bytes that are not the content", b.Len())
					}
					if object.IsKind(err, object.KindStale) {
						err = nil
					}
					r.Close()
					if err != nil {
						opened <- err
						return
					}
				}
				opened <- nil
			}()
			MustPut(t, n, "k", []byte("next"))
			if err := <-opened; err != nil {
				t.Fatal(err)
			}
		}
	})
}
