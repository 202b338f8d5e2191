package data_test

import (
	"bytes"
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// stalledWriter accepts nothing until its context ends.
type stalledWriter struct{ context.Context }

func (w stalledWriter) Write([]byte) (int, error) {
	<-w.Done()
	return 0, w.Err()
}

// longestWrite is a buffer that notes the length of its longest write.
type longestWrite struct {
	bytes.Buffer
	longest int
}

func (w *longestWrite) Write(b []byte) (int, error) {
	w.longest = max(w.longest, len(b))
	return w.Buffer.Write(b)
}

// The file has whole chunks, runs of small extents, embedded data and holes.
func TestReadsAreWholeWhileStalledOnesHoldTheBudget(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, want := roomyNode(t), append(RandomBytes(1, 5<<20), make([]byte, 2<<20)...)
		obj, err := n.Put(t.Context(), "box", "k", bytes.NewReader(want[:5<<20]), replication.PutOptions{Size: 5 << 20})
		if err != nil {
			t.Fatal(err)
		}
		end := 4 << 20
		for i := range 24 {
			patch, off := RandomBytes(int64(i), []int{100, 70_001, 150_000}[i%3]), end+9000
			end = off + copy(want[off:], patch)
			if _, _, err := n.Write(t.Context(), obj.Inode.ID, int64(off), bytes.NewReader(patch), replication.WriteOptions{Size: int64(len(patch))}); err != nil {
				t.Fatal(err)
			}
		}
		r, err := n.OpenInode(t.Context(), obj.Inode.ID)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		read := func(user string, w io.Writer) error {
			ctx := &fair.Request{Context: t.Context()}
			ctx.SetUser(user)
			return r.WriteRange(ctx, w, 0, int64(end))
		}
		stalled, release := context.WithCancel(t.Context())
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() { _ = read("careless", stalledWriter{stalled}) })
			time.Sleep(time.Millisecond)
		}
		for user, buffer := range map[string]int{"careless": 64 << 10, "quiet": 1 << 20} {
			var got longestWrite
			if err := read(user, &got); err != nil || !bytes.Equal(got.Bytes(), want[:end]) || got.longest != buffer {
				t.Errorf("%s read %d of %d bytes, up to %d at a time: %v", user, got.Len(), end, got.longest, err)
			}
		}
		release()
		all.Wait()
		wantNoMemoryLost(t, n)
	})
}

// More bodies stall within their first piece than the budget has pieces.
func TestStalledUploadsHoldNoBudget(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const slow = 150
		n, sent, end := roomyNode(t), make(chan struct{}, slow), make(chan struct{})
		var all sync.WaitGroup
		for range slow {
			all.Go(func() {
				_, _ = n.Put(t.Context(), "box", "slow", &stalled{bytes.NewReader(make([]byte, 20_000)), sent, end}, replication.PutOptions{Size: 1 << 20})
			})
		}
		time.Sleep(time.Second)
		start := time.Now()
		_, err := n.Put(t.Context(), "box", "quick", io.MultiReader(bytes.NewReader(make([]byte, 2<<20))), replication.PutOptions{Size: 2 << 20})
		if err != nil || time.Since(start) > 100*time.Millisecond {
			t.Errorf("the quick upload took %v: %v", time.Since(start), err)
		}
		close(end)
		all.Wait()
		wantNoMemoryLost(t, n)
	})
}

// countedBody counts the bytes that have been read of it.
type countedBody struct {
	io.Reader
	read atomic.Int64
}

func (b *countedBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	b.read.Add(int64(n))
	return n, err
}

func TestUploadIsReceivedInItsTurn(t *testing.T) {
	t.Run("shared", func(t *testing.T) { wantReadBeforeTurn(t, "flood", "quiet", 64<<10) })
	t.Run("alone", func(t *testing.T) { wantReadBeforeTurn(t, "flood", "flood", 1<<20) })
	t.Run("mount", func(t *testing.T) { wantReadBeforeTurn(t, fair.Lane("flood", "mount"), "quiet", 1<<20) })
}

func wantReadBeforeTurn(t *testing.T, user, neighbor string, want int64) {
	sim.Run(t, func(t *testing.T) {
		n, turns, request := roomyNode(t), fair.NewScheduler(), &fair.Request{Context: t.Context()}
		request.SetUser(user)
		request.Schedule(turns, fair.Commit, time.Second)
		fair.Yield(request)
		turns.Take(t.Context(), neighbor, fair.Commit, time.Second).End()
		earlier := turns.Take(t.Context(), "flood", 1<<30, time.Second) // fills any window
		body := &countedBody{Reader: bytes.NewReader(RandomBytes(1, 1<<20))}
		stored := make(chan error)
		go func() {
			_, err := n.Put(request, "box", "k", body, replication.PutOptions{Size: 1 << 20})
			stored <- err
		}()
		time.Sleep(100 * time.Millisecond)
		if read := body.read.Load(); read != want || turns.Waiting() == 0 {
			t.Errorf("%d bytes were read, and %d turns wait", read, turns.Waiting())
		}
		earlier.End()
		Must(t, <-stored)
		time.Sleep(time.Second) // the scheduler's probe ends
		wantNoMemoryLost(t, n)
	})
}
