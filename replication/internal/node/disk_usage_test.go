package node_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A disk that hangs while it is asked how full it is keeps nobody who looks at the node.
func TestUsageOfAHungDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		faulty, gate := vfs.NewFaulty(UnsyncedOn(t, vfs.OS())), make(chan struct{})
		cfg := NewConfig(t)
		cfg.FS = faulty
		n := OpenNode(t, cfg)
		faulty.Set(chunk.OpUsage, vfs.Rule{Block: gate})
		WaitFor(t, "the answer before to be too old", func() bool {
			_, err := n.Usage(t.Context())
			return object.IsKind(err, object.KindTimeout)
		})
		if f := n.Parts.Describe(t.Context()); f.Ready {
			t.Error("a node whose disk hangs is ready")
		}
		close(gate)
		WaitFor(t, "the disk's answer", func() bool { u, err := n.Usage(t.Context()); return err == nil && u.TotalBytes > 0 })
	})
}

// On a disk that hangs a change ends after a while, with an error that says
// that its outcome is not known; so does a caller without a deadline. Those that wait
// behind it are withdrawn, and never applied.
func TestHangingDiskHoldsNobody(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		faulty := vfs.NewFaulty(UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()}))
		cfg.FS = faulty
		n, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		root := Mkdirs(t, n)
		f := NewFile(t, n, root, "f", "x")
		// The bucket's transaction finishes in the background. If that entry met the hang first, the put
		// would wait behind it and be withdrawn.
		AwaitNoTransactions(t, n)
		n.Parts.Coord.Hooks.Timeout.Store(int64(100 * time.Millisecond))
		back := make(chan struct{})
		faulty.Set("wal.append.sync", vfs.Rule{Block: back})
		ended := make(chan error)
		go func() {
			_, err := n.Put(context.Background(), "box", "k", strings.NewReader("x"), replication.PutOptions{Size: 1})
			ended <- err
			_, err = n.SetAttr(context.Background(), f.ID, replication.SetAttr{Meta: map[string]string{"a": "b"}})
			ended <- err
			ended <- n.Rename(context.Background(), root, "f", root, "g", replication.RenameFlags{})
		}()
		for _, want := range []object.Kind{object.KindTimeout, object.KindUnavailable, object.KindUnavailable} {
			select {
			case err := <-ended:
				assert.Kind(t, err, want)
			case <-time.After(2 * time.Minute):
				close(back)
				t.Fatal("a change waits for the disk without end")
			}
		}
		close(back)
		faulty.Clear()
		WaitFor(t, "the node to work again", func() bool {
			_, err := n.Put(t.Context(), "box", "k2", strings.NewReader("x"), replication.PutOptions{Size: 1})
			return err == nil
		})
		if now, err := n.Lookup(t.Context(), root, "f"); err != nil || now.Meta != nil {
			t.Errorf("a withdrawn change was applied: %+v, %v", now, err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// A metadata disk that is nearly full takes nothing new, and lets go of what is there.
func TestMetadataReserve(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		n, err := Open(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.CreateBucket(ctx, "box", "me"); err != nil {
			t.Fatal(err)
		}
		MustPut(t, n, "d/old", []byte("old"))
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		cfg.MetadataReserve = 1 << 60
		n = OpenNode(t, cfg)
		_, err = n.Put(ctx, "box", "new", strings.NewReader("new"), replication.PutOptions{Size: 3})
		assert.Kind(t, err, object.KindNoSpace)
		_, _, err = n.Create(ctx, Mkdirs(t, n), "dir", replication.NewNode{Type: object.TypeDirectory}, true)
		assert.Kind(t, err, object.KindNoSpace)
		if got := string(MustGet(t, n, "d/old")); got != "old" {
			t.Fatal(got)
		}
		if err := n.Delete(ctx, "box", "d/old", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
	})
}
