package data_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// roomyNode has memory for eight chunks of 1 MiB.
func roomyNode(t *testing.T) *Node {
	t.Helper()
	cfg := NewConfig(t)
	cfg.ChunkSize, cfg.BufferMemory = 1<<20, 8<<20
	n := OpenNode(t, cfg)
	if _, err := n.CreateBucket(context.Background(), "box", ""); err != nil {
		t.Fatal(err)
	}
	return n
}

// stalled is a reader behind which memory readers hide their type: the bytes,
// and then nothing until the end is let through.
type stalled struct {
	io.Reader
	sent chan<- struct{}
	end  <-chan struct{}
}

func (s *stalled) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if err == io.EOF {
		s.sent <- struct{}{}
		<-s.end
	}
	return n, err
}

// TestBodiesThatTrickle: many bodies that stand still after some bytes, more than
// there are chunks of memory, keep nobody else from storing objects. In the end
// they are stored as they are.
func TestBodiesThatTrickle(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		n := roomyNode(t)
		const slow = 24
		for _, size := range []int{100 << 10, 1<<20 - 1, 1<<20 + 100} {
			sent, end := make(chan struct{}, slow), make(chan struct{})
			body := RandomBytes(int64(size), size)
			var all sync.WaitGroup
			for i := range slow {
				all.Go(func() {
					declared := []int64{-1, int64(size)}[i%2]
					r := &stalled{bytes.NewReader(body), sent, end}
					if _, err := n.Put(context.Background(), "box", fmt.Sprintf("slow%d", i), r, replication.PutOptions{Size: declared}); err != nil {
						t.Errorf("%d bytes, body %d: %v", size, i, err)
					}
				})
			}
			deadline := time.After(time.Minute)
			for range slow {
				select {
				case <-sent:
				case <-deadline:
					t.Fatalf("bodies of %d bytes do not get on beside each other", size)
				}
			}
			start := time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			quick := RandomBytes(5, 5<<20)
			for i := range 4 {
				if _, err := n.Put(ctx, "box", fmt.Sprintf("quick%d", i), io.MultiReader(bytes.NewReader(quick)), replication.PutOptions{Size: int64(len(quick))}); err != nil {
					t.Errorf("beside %d bodies that stand still after %d bytes: %v", slow, size, err)
				}
			}
			cancel()
			t.Logf("%d bytes: %v", size, time.Since(start))
			close(end)
			all.Wait()
			for i := range slow {
				if got := MustGet(t, n, fmt.Sprintf("slow%d", i)); !bytes.Equal(got, body) {
					t.Fatalf("%d bytes, body %d: the content differs", size, i)
				}
			}
		}
		wantNoMemoryLost(t, n)
	})
}

// wantNoMemoryLost checks that all room was given back.
func wantNoMemoryLost(t *testing.T, n *Node) {
	t.Helper()
	if !content.BuffersAreFree(n.Parts.Content) {
		t.Error("memory of bodies was not given back")
	}
}

// TestMemoryIsGivenBack: whatever ends a body, its memory is free again.
func TestMemoryIsGivenBack(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		n := roomyNode(t)
		broken := errors.New("the cable was pulled")
		for size := 0; size <= 3<<20; size += 300_001 {
			for _, declared := range []int64{-1, int64(size), int64(size) + 1, int64(size) - 1} {
				body := RandomBytes(9, size)
				_, err := n.Put(context.Background(), "box", "k", io.MultiReader(bytes.NewReader(body)), replication.PutOptions{Size: declared})
				if fits := declared < 0 || declared == int64(size); fits != (err == nil) {
					t.Fatalf("%d bytes declared as %d: %v", size, declared, err)
				}
				_, err = n.Put(context.Background(), "box", "k", io.MultiReader(bytes.NewReader(body), failing{broken}), replication.PutOptions{Size: declared})
				if err == nil || declared < 0 && !errors.Is(err, broken) {
					t.Fatalf("%d bytes declared as %d, then an error: %v", size, declared, err)
				}
				ctx, cancel := context.WithCancel(context.Background())
				cancel()
				if _, err = n.Put(ctx, "box", "k", bytes.NewReader(body), replication.PutOptions{Size: declared}); err == nil {
					t.Fatal("a put that was canceled went through")
				}
				wantNoMemoryLost(t, n)
			}
		}
	})
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

// TestUnsummed: the SHA-256 of the whole is the caller's, or that of the only
// chunk; without either it is not known.
func TestUnsummed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := roomyNode(t)
		known := bytes.Repeat([]byte{7}, 32)
		for _, c := range []struct {
			size     int
			sum      []byte
			computed bool
		}{{100, known, true}, {100_000, known, true}, {1 << 20, nil, true}, {2 << 20, known, false}, {2 << 20, nil, false}} {
			body := RandomBytes(1, c.size)
			want := c.sum
			if c.computed {
				want = sum256(body)
			}
			for _, declared := range []int64{-1, int64(c.size)} {
				obj, err := n.Put(context.Background(), "box", "k", replication.Unsummed(bytes.NewReader(body), func() []byte { return c.sum }), replication.PutOptions{Size: declared})
				if err != nil || !bytes.Equal(obj.Inode.SHA256, want) {
					t.Errorf("%d of %d bytes: %x, not %x (%v)", declared, c.size, obj.Inode.SHA256, want, err)
				}
				obj, err = n.Put(context.Background(), "box", "k", bytes.NewReader(body), replication.PutOptions{Size: declared})
				if err != nil || !bytes.Equal(obj.Inode.SHA256, sum256(body)) {
					t.Errorf("%d of %d bytes, summed: %x (%v)", declared, c.size, obj.Inode.SHA256, err)
				}
			}
		}
	})
}

func sum256(b []byte) []byte { s := sha256.Sum256(b); return s[:] }

// Each chunk has its own SHA-256, whether that of the verified body served for it or not.
func TestVerifiedBodyMakesSoundChunks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx, owners := roomyNode(t), t.Context(), map[object.PartitionID]bool{}
		for _, size := range []int{100_000, 1 << 20, 1<<20 + 1} {
			body := RandomBytes(1, size)
			for _, declared := range []int64{-1, int64(size)} {
				obj, err := n.Put(ctx, "box", fmt.Sprint(size, declared), replication.Verified(bytes.NewReader(body), sha256.Sum256(body)), replication.PutOptions{Size: declared})
				if err != nil || !bytes.Equal(obj.Inode.SHA256, sum256(body)) {
					t.Fatalf("%d of %d bytes: %v", declared, size, err)
				}
				owners[obj.Inode.ID.Partition()] = true
			}
		}
		chunks := 0
		for owner := range owners {
			err := n.Parts.Chunks.Each(ctx, owner, object.ChunkID{}, func(id object.ChunkID) error {
				chunks++
				return n.Parts.Chunks.Verify(ctx, id)
			})
			if err != nil {
				t.Error(err)
			}
		}
		if chunks != 8 {
			t.Errorf("%d chunks were verified", chunks)
		}
	})
}

// A wrong hash shows that the node has not computed one of its own.
func TestVerifiedBodyOfOneChunkIsNotHashed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, claimed := roomyNode(t), [sha256.Size]byte{7}
		obj, err := n.Put(t.Context(), "box", "k", replication.Verified(bytes.NewReader(RandomBytes(1, 1<<20)), claimed), replication.PutOptions{Size: 1 << 20})
		if err != nil || !bytes.Equal(obj.Inode.SHA256, claimed[:]) {
			t.Errorf("%+v, %v", obj, err)
		}
	})
}
