package data_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// However many sessions are idle, one round ends them all, and no others.
func TestAllIdleSessionsEndInOneRound(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		d := Mkdirs(t, n, "d")
		long := types.RandomID() // one with more results than one entry drops
		for i := range 2*txn.ScanBatch + 1100 {
			s := long
			if i >= 1100 {
				s = types.RandomID()
			}
			c := &namespace.Command{Token: &namespace.Token{Session: s, Seq: uint64(i + 1)}, SetXattr: &namespace.SetXattr{Inode: d, Name: "x", Value: []byte("x")}}
			if _, err := n.Parts.Coord.Apply(ctx, d.Partition(), c); err != nil {
				t.Fatal(err)
			}
		}
		since := time.Now()
		alive := replication.WithToken(ctx, replication.Token{Session: types.RandomID(), Seq: 1})
		if err := n.SetXattr(alive, d, "y", []byte("y"), false, false); err != nil {
			t.Fatal(err)
		}
		if err := n.Parts.GC.EndIdleSessions(since); err != nil {
			t.Fatal(err)
		}
		v := n.Parts.Coord.Partitions()[d.Partition()].Local().Machine.View()
		defer v.Close()
		left, _, err := v.IdleSessions(time.Now().UnixNano(), object.UploadID{}, 1000)
		if err != nil || len(left) != 1 {
			t.Fatalf("%d sessions are left, %v", len(left), err)
		}
		if r, err := v.Result(namespace.Token{Session: long, Seq: 1}); r != nil || err != nil {
			t.Fatal("a result is left", err)
		}
	})
}

// A session that comes back while it is being ended keeps what it has now, and
// what went is not applied a second time.
func TestSessionThatComesBack(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		d := Mkdirs(t, n, "d")
		s := types.RandomID()
		do := func(seq uint64) (*namespace.Result, error) {
			return n.Parts.Coord.Apply(ctx, d.Partition(), &namespace.Command{Token: &namespace.Token{Session: s, Seq: seq}, SetXattr: &namespace.SetXattr{Inode: d, Name: "x", Value: []byte("x")}})
		}
		for seq := uint64(1); seq <= 1100; seq++ {
			if _, err := do(seq); err != nil {
				t.Fatal(err)
			}
		}
		end := &namespace.Command{EndSession: &namespace.EndSession{Session: s, Since: time.Now().UnixNano()}}
		if r, err := n.Parts.Coord.Propose(ctx, d.Partition(), end); err != nil || r.Done {
			t.Fatal(r, err)
		}
		_, err := do(1)
		assert.Kind(t, err, object.KindConflict)
		if _, err := do(1101); err != nil {
			t.Fatal(err)
		}
		if r, err := n.Parts.Coord.Propose(ctx, d.Partition(), end); err != nil || !r.Done {
			t.Fatal(r, err)
		}
		if r, err := do(1101); err != nil || !r.Recalled {
			t.Fatal("the session lost a result of its own", r, err)
		}
	})
}

// Uploads of a bucket that is gone are ended, however many others there are.
func TestAllUploadsOfAGoneBucketEndInOneRound(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		if _, err := n.CreateBucket(ctx, "gone", "me"); err != nil {
			t.Fatal(err)
		}
		for i := range txn.ScanBatch + 50 {
			for _, bucket := range []string{"box", "gone"} {
				if _, err := n.CreateUpload(ctx, bucket, fmt.Sprint(i), replication.PutOptions{}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := n.DeleteBucket(ctx, "gone"); err != nil {
			t.Fatal(err)
		}
		if err := n.Parts.Multipart.AbortAbandoned(t.Context()); err != nil {
			t.Fatal(err)
		}
		left := map[string]int{}
		v := n.Parts.Coord.Partitions()[1].Local().Machine.View()
		defer v.Close()
		if err := v.Uploads(object.UploadID{}, func(_ object.UploadID, r namespace.UploadRec) bool { left[r.Name]++; return true }); err != nil {
			t.Fatal(err)
		}
		if left["gone"] != 0 || left["box"] != txn.ScanBatch+50 {
			t.Fatal(left)
		}
	})
}

// What an entry in doubt staged goes while the process lives.
func TestStagedContentInDoubtGoes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		a, _ := DirsApart(t, n)
		body := RandomBytes(1, 200000)
		if _, err := n.CreateWith(ctx, a, "f", replication.NewNode{}, strings.NewReader(string(body)), replication.WriteOptions{Size: int64(len(body))}); err != nil {
			t.Fatal(err)
		}
		for crashAt := int32(1); crashAt < 8; crashAt++ {
			var count atomic.Int32
			step := func(object.PartitionID) error {
				if count.Add(1) == crashAt {
					return object.Errorf(object.KindTimeout, "%w", ErrCrash)
				}
				return nil
			}
			n.Parts.Coord.Hooks.BeforePropose.Store(&step)
			_, err := n.Copy(ctx, "box", "a/f", "box", fmt.Sprintf("copy%d", crashAt), replication.CopyOptions{})
			n.Parts.Coord.Hooks.BeforePropose.Store(nil)
			if err != nil && !errors.Is(err, ErrCrash) {
				t.Fatal(err)
			}
		}
		if txn.DeferredStaging(n.Parts.Coord) == 0 {
			t.Fatal("no entry was in doubt")
		}
		wantProgress(t, func(ctx context.Context) error { return n.Parts.Coord.DropDeferredStaging(ctx, time.Now()) })
		for _, p := range n.Parts.Coord.Partitions() {
			v := p.Local().Machine.View()
			staged, err := v.Staged(object.ContentID{}, 100)
			v.Close()
			if err != nil || len(staged) > 0 {
				t.Fatalf("partition %d still stages %v, %v", p.ID, staged, err)
			}
		}
		ResolveAll(t, n)
		CheckAtRest(t, n)
	})
}

// TestStraysGoWhenTheirNodeIsBack: what a process that crashed left at another node goes when
// the next process of its node has started.
func TestStraysGoWhenTheirNodeIsBack(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var cfgs [2]Config
		nodes := TwoNodes(t, func(i int, cfg *Config) { cfgs[i] = *cfg })
		a, b := nodes[0], nodes[1]
		id := object.ChunkID{Owner: 3, Upload: b.Parts.Orphans.NewUploadID()}
		if _, err := b.Parts.Copies.PutPieces(t.Context(), id, copies.SchemeOf(object.DefaultScheme), [][]byte{RandomBytes(1, 1000)}, func() {}); err != nil {
			t.Fatal(err)
		}
		WaitFor(t, "the chunk at the other node", func() bool { return len(CountFiles(t, a)) > 0 })
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		again, err := Open(ctx, cfgs[1])
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = again.Close() })
		WaitFor(t, "the strays to go", func() bool { return len(CountFiles(t, a)) == 0 })
	})
}

func wantProgress(t *testing.T, run func(context.Context) error) {
	t.Helper()
	ctx, watch := progress.Start(t.Context())
	start := watch.Last()
	time.Sleep(time.Millisecond)
	Must(t, run(ctx))
	if !watch.Last().After(start) {
		t.Error("the run has reported no progress")
	}
}

func TestSweepReportsProgress(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeWith(t, NewConfig(t))
		time.Sleep(time.Second) // for the node's own first sweep
		_, err := n.Parts.Coord.Apply(ctx, 1, &namespace.Command{Stage: &namespace.Stage{Body: namespace.Body{Content: object.ContentID{1}}}})
		Must(t, err)
		wantProgress(t, n.Parts.GC.SweepTask().Run)
	})
}
