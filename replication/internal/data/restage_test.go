package data_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/multipart"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// inSteps applies a command as one is that would replace more extents than an
// entry may: the file is restaged first.
func inSteps(ctx context.Context, n *Node, cmd *namespace.Command) error {
	part := cmd.Target().Partition()
	if err := n.Parts.Content.Consolidate(ctx, part, cmd, &namespace.Result{Failed: true, Scattered: true, Pieces: true}, 0); err != nil {
		return err
	}
	_, err := n.Parts.Coord.Apply(ctx, part, cmd)
	return err
}

func cutTo(f *object.Inode, size int64) *namespace.Command {
	return &namespace.Command{SetAttr: &namespace.SetAttr{Inode: f.ID, Size: &size}}
}

func TestFileOfManyPiecesIsCutAndOverwrittenWhole(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		d := Mkdirs(t, n, "d")
		const few, many = 700, 17000 // more than one entry may replace
		big := RandomBytes(1, 2*many+100)
		for name, c := range map[string]struct {
			pieces int
			change func(f *object.Inode, model []byte) ([]byte, error)
		}{
			"cut": {many, func(f *object.Inode, model []byte) ([]byte, error) {
				to := int64(1001)
				_, err := n.SetAttr(ctx, f.ID, replication.SetAttr{Size: &to})
				return model[:to], err
			}},
			"overwrite": {many, func(f *object.Inode, model []byte) ([]byte, error) {
				_, _, err := n.Write(ctx, f.ID, 0, bytes.NewReader(big), replication.WriteOptions{Size: int64(len(big))})
				return big, err
			}},
			"cut to nothing": {few, func(f *object.Inode, model []byte) ([]byte, error) {
				return nil, inSteps(ctx, n, cutTo(f, 0))
			}},
			"overwrite the middle": {few, func(f *object.Inode, model []byte) ([]byte, error) {
				copy(model[501:], big[:701])
				return model, inSteps(ctx, n, Splice(f, namespace.Splice{Offset: 501, Data: big[:701], Grow: true}))
			}},
			"truncating write": {few, func(f *object.Inode, model []byte) ([]byte, error) {
				return append(model[:3:3], "end"...), inSteps(ctx, n, Splice(f, namespace.Splice{Offset: 3, Data: []byte("end"), Truncate: true}))
			}},
			"punch": {few, func(f *object.Inode, model []byte) ([]byte, error) {
				clear(model[3 : 2*few-2])
				return model, inSteps(ctx, n, Splice(f, namespace.Splice{Offset: 3, Length: 2*few - 5}))
			}},
			"append": {few, func(f *object.Inode, model []byte) ([]byte, error) {
				return append(model, "end"...), inSteps(ctx, n, Splice(f, namespace.Splice{Append: true, Data: []byte("end"), Grow: true}))
			}},
		} {
			f, model := Perforate(t, n, d, name, c.pieces)
			old := bytes.Clone(model)
			r, err := n.OpenInode(ctx, f.ID)
			if err != nil {
				t.Fatal(err)
			}
			want, err := c.change(f, model)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if got := FileContent(t, n, f.ID); got != string(want) {
				t.Fatalf("%s: the content differs afterwards (%d and %d bytes)", name, len(got), len(want))
			}
			if !bytes.Equal(ReadAll(t, r), old) {
				t.Fatalf("%s: an open reader saw the change", name)
			}
			r.Close()
			if err := n.Unlink(ctx, d, name); err != nil {
				t.Fatal(err)
			}
		}
		if r := CheckAtRest(t, n); r.Extents != 0 {
			t.Fatalf("%d extents are left", r.Extents)
		}
	})
}

// Whoever vanishes at any entry of it leaves the old content or the new one.
func TestCrashWhileAFileOfManyPiecesIsCut(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		d := Mkdirs(t, n, "d")
		f, model := Perforate(t, n, d, "f", 2000)
		entries := 0
		for crashAt, size := 1, int64(3000); ; crashAt++ {
			var count atomic.Int32
			step := func(object.PartitionID) error {
				if int(count.Add(1)) >= crashAt {
					return ErrCrash
				}
				return nil
			}
			n.Parts.Coord.Hooks.BeforePropose.Store(&step)
			err := inSteps(ctx, n, cutTo(f, size))
			n.Parts.Coord.Hooks.BeforePropose.Store(nil)
			switch got := FileContent(t, n, f.ID); {
			case err == nil && got != string(model[:size]), err != nil && got != string(model):
				t.Fatalf("crash at %d, %v: the content is neither the old nor the new one", crashAt, err)
			}
			if err := n.Parts.GC.DropStaged(t.Context(), Nobody); err != nil { // as the next incarnation does
				t.Fatal(err)
			}
			if err == nil {
				entries = crashAt
				break
			}
		}
		if entries < 8 {
			t.Fatalf("%d entries: it was not done in steps", entries)
		}
		if r := CheckAtRest(t, n); r.Extents > 1600 {
			t.Fatalf("%d extents are left", r.Extents)
		}
	})
}

// What others write meanwhile, in front of the cut, is not lost.
func TestWritersWhileAFileOfManyPiecesIsCut(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		d := Mkdirs(t, n, "d")
		f, model := Perforate(t, n, d, "f", 2000)
		stop, size := make(chan struct{}), int64(600)
		var writers sync.WaitGroup
		for w := range 2 {
			writers.Go(func() {
				for i := w; i < int(size); i += 2 {
					select {
					case <-stop:
						return
					default:
					}
					if _, _, err := n.Write(context.Background(), f.ID, int64(i), bytes.NewReader([]byte("w")), replication.WriteOptions{Size: 1}); err != nil {
						t.Error(fmt.Errorf("write: %w", err))
					}
					model[i] = 'w'
				}
			})
		}
		err := inSteps(ctx, n, cutTo(f, size))
		for err != nil && object.IsKind(err, object.KindConflict) { // changed all the time: it says so
			err = inSteps(ctx, n, cutTo(f, size))
		}
		close(stop)
		writers.Wait()
		if err != nil {
			t.Fatal(err)
		}
		if got := FileContent(t, n, f.ID); got != string(model[:size]) {
			t.Fatal("the content differs")
		}
		CheckAtRest(t, n)
	})
}

// A log file grows by small appends; then its whole is overwritten, and cut.
func TestOverwriteOfAScatteredFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		d := Mkdirs(t, n, "a")
		f := NewFile(t, n, d, "f", strings.Repeat("x", 17000))
		piece := RandomBytes(9, 16<<10)
		for i := range 400 {
			if _, _, err := n.Write(ctx, f.ID, 0, bytes.NewReader(piece), replication.WriteOptions{Size: int64(len(piece)), Append: true}); err != nil {
				t.Fatal(i, err)
			}
		}
		want := []byte(strings.Repeat("x", 17000) + strings.Repeat(string(piece), 400))
		if got := FileContent(t, n, f.ID); got != string(want) {
			t.Fatal("content differs after the appends")
		}
		big := bytes.Repeat(RandomBytes(10, 16<<10), 200)
		if _, _, err := n.Write(ctx, f.ID, 100, bytes.NewReader(big), replication.WriteOptions{Size: int64(len(big))}); err != nil {
			t.Fatal(err)
		}
		copy(want[100:], big)
		if got := FileContent(t, n, f.ID); got != string(want) {
			t.Fatal("content differs after the overwrite")
		}
		size := int64(1000)
		if _, err := n.SetAttr(ctx, f.ID, replication.SetAttr{Size: &size}); err != nil {
			t.Fatal(err)
		}
		if got := FileContent(t, n, f.ID); got != string(want[:1000]) {
			t.Fatal("content differs after the cut")
		}
		CheckAtRest(t, n)
	})
}

// An entry that no transaction of the store can hold is refused; the partition lives on.
func TestEntryTooLargeForTheStore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		d := Mkdirs(t, n, "a")
		before := NewFile(t, n, d, "before", "x")
		var list []object.Extent
		for i := range 3000 { // 12 MiB of inline bytes: far over any one transaction
			list = append(list, object.Extent{Offset: int64(i) * 4096, Length: 4096, Data: make([]byte, 4096)})
		}
		_, err := n.Parts.Coord.Apply(ctx, d.Partition(), &namespace.Command{PutPart: &namespace.PutPart{Body: namespace.Body{Extents: list}}})
		assert.Kind(t, err, object.KindNotFound) // the operation itself refuses first
		up, err := n.CreateUpload(ctx, "box", "a/m", replication.PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
		part, id, err := multipart.ParseUploadName(up.ID)
		if err != nil {
			t.Fatal(err)
		}
		_, err = n.Parts.Coord.Apply(ctx, part, &namespace.Command{PutPart: &namespace.PutPart{Upload: id, Part: namespace.PartRec{Number: 1},
			Body: namespace.Body{Content: types.NewContentID(), Extents: list}}})
		assert.Kind(t, err, object.KindTooLarge)
		if got := FileContent(t, n, before.ID); got != "x" {
			t.Fatal(got)
		}
		NewFile(t, n, d, "after", "y")
	})
}

func TestWriteOfAsManyChunksAsOneEntryHolds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		f := NewFile(t, n, Mkdirs(t, n, "a"), "f", "x")
		max := namespace.MaxExtents * n.Config.ChunkSize
		if _, _, err := n.Write(ctx, f.ID, 0, bytes.NewReader(make([]byte, max)), replication.WriteOptions{Size: -1}); err != nil {
			t.Fatal(err)
		}
		_, _, err := n.Write(ctx, f.ID, 0, bytes.NewReader(make([]byte, max+1)), replication.WriteOptions{Size: -1})
		assert.Kind(t, err, object.KindTooLarge)
	})
}
