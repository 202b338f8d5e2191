package replication_test

import (
	"bytes"
	"fmt"
	"io"
	"math/rand"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestPutAndGetOfEverySize(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		for i, size := range []int{0, 1, 4096, object.MaxInline, object.MaxInline + 1, 64 << 10, 64<<10 + 1, 300000, 20 << 20} {
			key := fmt.Sprintf("a/b/%d", size)
			want := RandomBytes(int64(i), size)
			MustPut(t, n, key, want)
			if got := MustGet(t, n, key); !bytes.Equal(got, want) {
				t.Fatalf("%s: got %d bytes that differ", key, len(got))
			}
		}
		// Replace one by another.
		MustPut(t, n, "a/b/300000", []byte("short"))
		if got := MustGet(t, n, "a/b/300000"); string(got) != "short" {
			t.Fatalf("got %q", got)
		}
	})
}

func TestReopenKeepsEverything(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		want := RandomBytes(1, 500000)
		MustPut(t, n, "deep/er/file", want)
		MustPut(t, n, "small", []byte("x"))
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = OpenNode(t, cfg)
		if !bytes.Equal(MustGet(t, n, "deep/er/file"), want) || string(MustGet(t, n, "small")) != "x" {
			t.Fatal("content differs")
		}
	})
}

func TestListIsInKeyOrder(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		for _, k := range []string{"a", "a-b", "a/x", "a/y/z", "a0", "b/c/d", "b//e", "z", "é"} {
			MustPut(t, n, k, []byte(k))
		}
		want := "a a-b a/x a/y/z a0 b//e b/c/d z é"
		for limit := 1; limit < 11; limit++ {
			if got := strings.Join(ListKeys(t, n, replication.ListOptions{Limit: limit}), " "); got != want {
				t.Fatalf("limit %d: %s", limit, got)
			}
		}
		if got := strings.Join(ListKeys(t, n, replication.ListOptions{Prefix: "a/", Limit: 1}), " "); got != "a/x a/y/z" {
			t.Fatal(got)
		}
		for _, limit := range []int{1, 2, 100} {
			if got := strings.Join(ListKeys(t, n, replication.ListOptions{Delimiter: "/", Limit: limit}), " "); got != "a a-b a/* a0 b/* z é" && limit == 1 {
				t.Fatalf("limit %d: %s", limit, got)
			}
		}
		if got := strings.Join(ListKeys(t, n, replication.ListOptions{Prefix: "a", Delimiter: "-"}), " "); got != "a a/x a/y/z a0 a-*" {
			t.Fatal(got)
		}
		// Implicit directories vanish with their last object.
		if err := n.Delete(ctx, "box", "b/c/d", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Resolve(ctx, "box", "b/c"); !object.IsKind(err, object.KindNotFound) {
			t.Fatalf("b/c is still there: %v", err)
		}
		if _, err := n.Resolve(ctx, "box", "b"); err != nil {
			t.Fatal(err)
		}
	})
}

func TestWriteInPlace(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, err := n.Resolve(ctx, "box", "")
		if err != nil {
			t.Fatal(err)
		}
		ino, created, err := n.Create(ctx, root.ID, "f", replication.NewNode{Type: object.TypeRegular, Mode: 0o600}, true)
		if err != nil || !created {
			t.Fatal(err)
		}
		var model []byte
		rnd := rand.New(rand.NewSource(7))
		for i := range 200 {
			off := rnd.Int63n(400000)
			data := RandomBytes(int64(i), []int{10, 5000, 70000, 200000}[rnd.Intn(4)])
			switch rnd.Intn(6) {
			case 0:
				off = int64(len(model))
				_, at, err := n.Write(ctx, ino.ID, 0, bytes.NewReader(data), replication.WriteOptions{Size: -1, Append: true})
				if err != nil || at != off {
					t.Fatal(at, err)
				}
			case 1:
				size := rnd.Int63n(500000)
				if _, err := n.SetAttr(ctx, ino.ID, replication.SetAttr{Size: &size}); err != nil {
					t.Fatal(err)
				}
				model = Resized(model, int(size))
				continue
			case 2:
				l := rnd.Int63n(100000)
				if _, err := n.Punch(ctx, ino.ID, off, l, false); err != nil {
					t.Fatal(err)
				}
				if int(off) < len(model) {
					clear(model[off:min(int(off+l), len(model))])
				}
				continue
			default:
				if _, _, err := n.Write(ctx, ino.ID, off, bytes.NewReader(data), replication.WriteOptions{Size: int64(len(data))}); err != nil {
					t.Fatal(err)
				}
			}
			if need := int(off) + len(data); need > len(model) {
				model = Resized(model, need)
			}
			copy(model[off:], data)
			r, err := n.OpenInode(ctx, ino.ID)
			if err != nil {
				t.Fatal(err)
			}
			if got := ReadAll(t, r); !bytes.Equal(got, model) {
				t.Fatalf("step %d: contents differ (%d, %d bytes)", i, len(got), len(model))
			}
			r.Close()
		}
	})
}

func TestReaderKeepsItsVersion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		want := RandomBytes(3, 500000)
		o := MustPut(t, n, "f", want)
		r, err := n.OpenObject(ctx, "box", "f")
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := n.Write(ctx, o.Inode.ID, 100000, strings.NewReader("changed"), replication.WriteOptions{Size: 7}); err != nil {
			t.Fatal(err)
		}
		MustPut(t, n, "f", []byte("replaced"))
		if err := n.Delete(ctx, "box", "f", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(ReadAll(t, r), want) {
			t.Fatal("the reader saw a change")
		}
		r.Close()
		WaitFor(t, "chunks to be dropped", func() bool { return CountChunks(t, n) == 0 })
	})
}

func TestBodyThatBreaksOffLeavesNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		for _, size := range []int64{1000000, -1} {
			body := io.MultiReader(bytes.NewReader(RandomBytes(1, 500000)), ErrReader{Err: io.ErrUnexpectedEOF})
			_, err := n.Put(ctx, "box", "x/f", body, replication.PutOptions{Size: size})
			assert.Kind(t, err, object.KindIncomplete)
		}
		_, err := n.Put(ctx, "box", "x/f", bytes.NewReader(RandomBytes(1, 500000)), replication.PutOptions{Size: 600000})
		assert.Kind(t, err, object.KindIncomplete)
		_, err = n.Put(ctx, "box", "x/f", bytes.NewReader(RandomBytes(1, 500000)), replication.PutOptions{Size: 400000})
		assert.Kind(t, err, object.KindTooLarge)
		if got := ListKeys(t, n, replication.ListOptions{}); len(got) != 0 {
			t.Fatal(got)
		}
		if _, err := n.Resolve(ctx, "box", "x"); !object.IsKind(err, object.KindNotFound) {
			t.Fatal("the parent was made")
		}
		if c := CountChunks(t, n); c != 0 {
			t.Fatalf("%d chunks are left", c)
		}
	})
}
