package bucket_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestLabelsFollowMovesAndCrashes(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions, cfg.LeasePeriod = 3, time.Second
		f := NewForest(t, OpenNode(t, cfg))
		if marks := f.Node.LabelMarks(); marks.Any() {
			t.Fatalf("a new cluster has the marks %+v", marks)
		}
		for range 3 {
			f.Run(80)
			f.CheckAtRest()
		}
	})
}

func TestLabelsAreVerifiedAfterAnUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions, cfg.LeasePeriod = 3, time.Second
		cfg.Starting = func(n *Node) { UseRulesOf(t, n, formats.Tenants.Protocol()-1) }
		old := OpenNode(t, cfg)
		f := NewForest(t, old)
		f.Run(120)
		// Its one name is in another bucket than its record says.
		from, to := f.Dirs[0].Ino, f.Dirs[1].Ino
		stray := CreateIn(t, old, from, "stray", replication.NewNode{Type: object.TypeRegular})
		_, err := old.Link(t.Context(), stray, to, "stray")
		Must(t, errors.Join(err, old.Unlink(t.Context(), from, "stray")))
		if n, err := old.GetAttr(t.Context(), stray); err != nil || n.Bucket != from {
			t.Fatalf("the older protocol has stored %+v: %v", n, err)
		}
		Must(t, old.Close())

		// The verifier gets as far as the start, and the node restarts.
		var stalled atomic.Bool
		cfg.Starting = func(n *Node) {
			stall := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
				if cmd, err := namespace.DecodeCommand(entry); err == nil && cmd.Labels != nil && cmd.Labels.Start == nil {
					stalled.Store(true)
					return nil, object.Errorf(object.KindUnavailable, "the verifier is stalled")
				}
				return n.Parts.Coord.Access.Propose(ctx, id, entry)
			}
			n.Parts.Coord.Hooks.Propose.Store(&stall)
		}
		f.Node = OpenNode(t, cfg)
		WaitFor(t, "the verifier to stall", stalled.Load)
		if p := f.Node.LabelProgress(t.Context()); p == nil || !p.All || p.Partitions != cfg.Partitions {
			t.Errorf("after the start: %+v", p)
		}
		Must(t, f.Node.Close())

		cfg.Starting = nil
		f.Node = OpenNode(t, cfg)
		f.Run(40)
		f.CheckAtRest()
		if p := f.Node.LabelProgress(t.Context()); p != nil {
			t.Errorf("at the end: %+v", p)
		}
	})
}

func TestRenamesWithinABucketDoNotKeepMarks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		box, directory := BoxRoot(t, n), replication.NewNode{Type: object.TypeDirectory}
		other, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		CreateIn(t, n, CreateIn(t, n, box, "moved", directory), "file", replication.NewNode{Type: object.TypeRegular})
		CreateIn(t, n, box, "0", directory)
		slow := func(id object.PartitionID) error {
			if id != object.Control { // so that the rename record is hardly ever free
				time.Sleep(5 * time.Millisecond)
			}
			return nil
		}
		n.Parts.Coord.Hooks.BeforePropose.Store(&slow)
		Must(t, n.Rename(ctx, box, "moved", other.Root, "moved", replication.RenameFlags{}))
		for i, marks := 0, n.LabelMarks(); marks.Any(); i, marks = i+1, n.LabelMarks() {
			if i == 200 {
				t.Fatalf("after %d renames, the marks are %+v", i, marks)
			}
			Must(t, n.Rename(ctx, box, fmt.Sprint(i), box, fmt.Sprint(i+1), replication.RenameFlags{}))
		}
		CheckWholeAtRest(t, n)
	})
}

func TestAuthorizedChangeStaysInItsBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		box := BoxRoot(t, n)
		other, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		dir := CreateIn(t, n, box, "dir", replication.NewNode{Type: object.TypeDirectory})
		file := CreateIn(t, n, dir, "file", replication.NewNode{Type: object.TypeRegular})
		late := replication.WithAuthorized(ctx, func() *replication.Authorized { return &replication.Authorized{Buckets: []object.InodeID{box}} })
		_, err = n.SetAttr(late, file, replication.SetAttr{Mode: new(uint32(0o644))})
		Must(t, err)
		Must(t, n.Rename(ctx, box, "dir", other.Root, "dir", replication.RenameFlags{}))
		_, err = n.SetAttr(late, file, replication.SetAttr{Mode: new(uint32(0o600))})
		if !object.IsKind(err, object.KindUnavailable) && !object.IsKind(err, object.KindStale) {
			t.Errorf("a change right after the move: %v", err)
		}
		WaitFor(t, "the marks to go", func() bool { marks := n.LabelMarks(); return !marks.Any() })
		_, changed := n.SetAttr(late, file, replication.SetAttr{Mode: new(uint32(0o600))})
		_, unnamed := n.Tmpfile(late, object.ClientID{1}, dir, replication.NewNode{}, false)
		for _, err := range []error{changed, unnamed, n.Rename(late, dir, "file", box, "taken", replication.RenameFlags{})} {
			if !object.IsKind(err, object.KindStale) {
				t.Errorf("a change that was authorized before the move: %v", err)
			}
		}
	})
}

func TestFirstSnapshotKeepsNothingOfOtherBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		_, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		file := MustPut(t, n, "log", RandomBytes(1, 1<<20)).Inode.ID
		_, err = n.CreateSnapshot(ctx, "other", "first")
		Must(t, err)
		_, err = n.SetAttr(ctx, file, replication.SetAttr{Size: new(int64(0))})
		Must(t, err)
		WaitFor(t, "the chunks to go", func() bool { return CountChunks(t, n) == 0 })
	})
}
