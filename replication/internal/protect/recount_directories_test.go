package protect_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// tornMove is a directory's move from box/stale/d/ to fresh/d/ of a bucket, which leaves both names.
type tornMove struct {
	inodeIsStale bool
	bucket, want string
}

var tornMoves = map[string]tornMove{
	"the move stands":  {false, "box", "fresh/d/f"},
	"the move is lost": {true, "box", "stale/d/f"},
	"between buckets":  {false, "other", "fresh/d/f"},
}

func (m tornMove) tear(t *testing.T) *tornStore {
	s := newTornNode(t)
	n, home := s.nodes[0], s.fresh.Partition()
	if m.inodeIsStale {
		home = s.stale.Partition()
	}
	s.otherBucket("fresh")
	DirIn(t, n, s.stale, "d", home)
	MustPut(t, n, "stale/d/f", []byte("text"))
	s.mark()
	Must(t, n.RenameObject(t.Context(), "box", "stale/d/", m.bucket, "fresh/d/", replication.RenameFlags{}))
	return s
}

func (m tornMove) wantOneName(t *testing.T, n *Node) {
	t.Helper()
	for key, bucket := range map[string]string{"stale/d/f": "box", "fresh/d/f": m.bucket} {
		if _, err := n.Stat(t.Context(), bucket, key); key == m.want {
			Must(t, err)
		} else {
			assert.Kind(t, err, object.KindNotFound)
		}
	}
}

// A client that saw both names would delete the only copy of the files as a leftover.
func TestRecoveredNodeNeverShowsADirectoryTwice(t *testing.T) {
	for name, move := range tornMoves {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				s := move.tear(t)
				s.recover(nil)()
				move.wantOneName(t, s.nodes[0])
				awaitRecount(t, s.nodes[0])
				CheckWholeAtRest(t, s.nodes[0])
			})
		})
	}
}

func TestRecoveredNodeServesIfItCannotPlaceTheDirectories(t *testing.T) {
	for name, move := range tornMoves {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				s, ctx := move.tear(t), t.Context()
				var repaired atomic.Bool
				var reason atomic.Pointer[string]
				began := time.Now()
				s.recover(func(cfg *Config) {
					cfg.Waiting = func(what string) { reason.Store(&what) }
					cfg.Starting = refuseTransactionsUntil(&repaired)
				})
				if took := time.Since(began); took < time.Minute || took > 2*time.Minute || !strings.Contains(*reason.Load(), "checking its directories") {
					t.Errorf("the node started after %v, want a minute, and waited because %s", took, *reason.Load())
				}
				n := s.nodes[0]
				if counted := n.Parts.Cluster.Awake.Now(); counted > time.Second {
					t.Errorf("%v count against the leases of clients that could not renew them", counted)
				}
				for range 20 { // so that both paths are cached
					_, oldErr := n.Stat(ctx, "box", "stale/d/f")
					_, newErr := n.Stat(ctx, move.bucket, "fresh/d/f")
					Must(t, errors.Join(oldErr, newErr))
				}
				if s := recountOf(t, n); s == nil || !s.DirectoriesUnchecked {
					t.Errorf("the status does not warn of the directories: %+v", s)
				}
				wantRemovalsRefused(t, n)
				repaired.Store(true)
				awaitRecount(t, n)
				move.wantOneName(t, n)
				CheckWholeAtRest(t, n)
			})
		})
	}
}

// wantRemovalsRefused tries to remove the file box/stale/d/f by key, by name and in a log.
func wantRemovalsRefused(t *testing.T, n *Node) {
	t.Helper()
	ctx := replication.WithHolder(t.Context(), object.ClientID{1})
	file, err := n.Stat(ctx, "box", "stale/d/f")
	Must(t, err)
	dir, err := n.Stat(ctx, "box", "stale/d/")
	Must(t, err)
	assert.Kind(t, n.Delete(ctx, "box", "stale/d/f", replication.Conditions{}), object.KindReadOnly)
	assert.Kind(t, n.Unlink(ctx, dir.Inode.ID, "f"), object.KindReadOnly)
	assert.Kind(t, UnlinkQueued(ctx, n, dir.Inode.ID, "f", file.Inode), object.KindReadOnly)
}

// Damage that never heals must not forbid removals for good.
func TestLiftingTheHoldAllowsRemovalsInUncheckedDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := tornMoves["the move stands"].tear(t)
		s.recover(func(cfg *Config) { cfg.Starting = refuseTransactionsUntil(new(atomic.Bool)) })
		n := s.nodes[0]
		MustPut(t, n, "fresh/g", []byte("text"))
		assert.Kind(t, n.Delete(t.Context(), "box", "fresh/g", replication.Conditions{}), object.KindReadOnly)
		liftHold(t, n)
		Must(t, n.Delete(t.Context(), "box", "fresh/g", replication.Conditions{}))
	})
}

func refuseTransactionsUntil(repaired *atomic.Bool) func(*Node) {
	return func(n *Node) {
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.Prepare != nil && !repaired.Load() {
				return nil, object.Errorf(object.KindInvalid, "the test refuses transactions")
			}
			return propose()
		})
	}
}

// The names show a move that the directory's own partition has lost. Its pointer to the old parent
// would let the new one move below it, which cuts both off from the bucket.
func TestRecoveredDirectoryPointsToTheParentThatNamesIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s, ctx := newTornNode(t), t.Context()
		n := s.nodes[0]
		parent := DirIn(t, n, s.fresh, "parent", s.fresh.Partition())
		moved := DirIn(t, n, s.fresh, "d", s.stale.Partition())
		s.mark()
		Must(t, n.Rename(ctx, s.fresh, "d", parent, "d", replication.RenameFlags{}))
		s.recover(nil)()
		n = s.nodes[0]
		assert.Kind(t, n.Rename(ctx, s.fresh, "parent", moved, "parent", replication.RenameFlags{}), object.KindLoop)
		awaitRecount(t, n)
		CheckWholeAtRest(t, n)
	})
}

// A snapshot preserves the files that have its bucket's label.
func TestRecountRelabelsWhatMovedBetweenBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s, ctx := newTornNode(t), t.Context()
		n := s.nodes[0]
		other := s.otherBucket("fresh")
		DirIn(t, n, s.fresh, "d", s.stale.Partition())
		file := MustPut(t, n, "fresh/d/f", []byte("first")).Inode.ID
		s.mark()
		Must(t, n.RenameObject(ctx, "box", "fresh/d/", "other", "fresh/d/", replication.RenameFlags{}))
		Must(t, n.Parts.Labels.Verify(ctx, func() bool { return true }))
		s.recover(nil)()
		n = s.nodes[0]
		awaitRecount(t, n)
		if label := AttrOf(t, n, file).Bucket; label != other.Root {
			t.Errorf("the file has the label %s, want its bucket's, %s", label, other.Root)
		}
		CheckWholeAtRest(t, n)
	})
}

func TestSnapshotWhoseCutWasLostIsReported(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s, ctx := newTornNode(t), t.Context()
		n := s.nodes[0]
		MustPut(t, n, "stale/f", []byte("text"))
		MustPut(t, n, "fresh/f", []byte("text"))
		SnapshotBox(t, n, "whole")
		s.mark()
		SnapshotBox(t, n, "torn")
		s.recover(nil)()
		n = s.nodes[0]
		awaitRecount(t, n)
		stat := func(ctx context.Context, snapshot, key string) error {
			tree, err := n.OpenSnapshot(ctx, "box", snapshot)
			if err == nil {
				_, err = tree.Stat(ctx, key)
			}
			return err
		}
		Must(t, errors.Join(stat(ctx, "whole", "stale/f"), stat(ctx, "torn", "fresh/f")))
		assert.Kind(t, stat(ctx, "torn", "stale/f"), object.KindCorrupt)
		wantOnlyProblem(t, n, "snapshot torn of bucket box has lost its part")
		Must(t, n.DeleteSnapshot(ctx, "box", "torn"))
		CheckWholeAtRest(t, n)
	})
}
