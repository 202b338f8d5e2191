package protect_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// tornStore is a cluster of which one partition is going to lose its latest entries. The bucket "box"
// has the directories "stale", in that partition, and "fresh", in another.
type tornStore struct {
	t            *testing.T
	nodes        []*Node
	stale, fresh object.InodeID
	records      map[string]string // of the stale partition
}

func newTornStore(t *testing.T, nodes ...*Node) *tornStore {
	s, n := &tornStore{t: t, nodes: nodes}, nodes[0]
	_, err := n.CreateBucket(t.Context(), "box", "me")
	Must(t, err)
	root := BoxRoot(t, n)
	s.stale = DirIn(t, n, root, "stale", root.Partition()%2+1)
	s.fresh = DirIn(t, n, root, "fresh", root.Partition())
	return s
}

func newTornNode(t *testing.T) *tornStore {
	cfg := NewConfig(t)
	cfg.Partitions = 2
	return newTornStore(t, OpenNode(t, cfg))
}

// otherBucket creates the bucket "other" with a directory, both in the partition that loses nothing.
func (s *tornStore) otherBucket(dir string) replication.Bucket {
	for t, n := s.t, s.nodes[0]; ; {
		b, err := n.CreateBucket(t.Context(), "other", "me")
		if Must(t, err); b.Root.Partition() == s.fresh.Partition() {
			DirIn(t, n, b.Root, dir, s.fresh.Partition())
			return b
		}
		Must(t, n.DeleteBucket(t.Context(), "other"))
	}
}

// mark chooses the present state of the stale partition as the one to continue from.
func (s *tornStore) mark() {
	AwaitApplied(s.t, s.nodes...)
	for _, n := range s.nodes {
		if n.Parts.Coord.Partitions()[s.stale.Partition()].Local() != nil {
			s.records = RecordsOf(s.t, n.Parts.Meta.Partition(s.stale.Partition()))
		}
	}
}

// recover stops all nodes, takes the stale partition back, and recovers and starts them. They raise
// no count until release is called.
func (s *tornStore) recover(change func(*Config)) (release func()) {
	t := s.t
	AwaitApplied(t, s.nodes...)
	CloseAll(t, s.nodes...)
	var reports []*recovery.Report
	for _, n := range s.nodes {
		reports = append(reports, ReportOf(t, n.Config))
	}
	plan := PlanOf(t, nil, reports...)
	for _, n := range s.nodes {
		Must(t, replication.Recover(t.Context(), n.Config.Config, plan))
		s.rollBack(n.Config)
	}
	var released atomic.Bool
	var g errgroup.Group
	for i, old := range s.nodes {
		cfg := old.Config
		cfg.Starting = func(n *Node) { refuseRaises(n, &released) }
		if change != nil {
			change(&cfg)
		}
		g.Go(func() error {
			n, err := Open(t.Context(), cfg)
			if err == nil {
				s.nodes[i] = n
				t.Cleanup(func() { _ = n.Close() })
			}
			return err
		})
	}
	Must(t, g.Wait())
	return func() { released.Store(true) }
}

func (s *tornStore) rollBack(cfg Config) {
	t := s.t
	db, err := cfg.Dir().OpenMetadata()
	Must(t, err)
	defer func() { Must(t, db.Close()) }()
	store := db.Partition(s.stale.Partition())
	applied := store.Applied()
	if applied == 0 {
		return // the node has no replica
	}
	Must(t, store.DropAll(t.Context()))
	txn := store.Begin()
	defer txn.Discard()
	for key, value := range s.records {
		k, keyErr := hex.DecodeString(key)
		v, valueErr := hex.DecodeString(value)
		Must(t, errors.Join(keyErr, valueErr, txn.Set(k, v)))
	}
	Must(t, txn.Commit(applied))
}

func refuseRaises(n *Node, released *atomic.Bool) {
	WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
		if c.RaiseCounts != nil && !released.Load() {
			return nil, object.Errorf(object.KindUnavailable, "the test delays the recount")
		}
		return propose()
	})
}

func recountOf(t *testing.T, n *Node) *replication.RecountStatus {
	t.Helper()
	o, err := n.View(t.Context())
	Must(t, err)
	return o.Progress.Recount
}

// awaitRecount waits for the end of the recount, lifts the hold, and lets all garbage go.
func awaitRecount(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		WaitFor(t, "the recount to end", n.Parts.Cluster.Recounted)
		if s := recountOf(t, n); s != nil {
			t.Errorf("the status of node %s still shows %+v", n.Config.NodeID, s)
		}
	}
	liftHold(t, nodes[0])
	WaitFor(t, "the garbage to go", func() bool {
		r, err := nodes[0].Parts.Checker.CheckWithin(t.Context(), WholeCheck)
		return err == nil && r.Open == 0 && r.Garbage == 0
	})
	for _, n := range nodes {
		Must(t, n.Parts.Orphans.AuditOnce(t.Context()))
	}
}

func liftHold(t *testing.T, n *Node) {
	t.Helper()
	Eventually(t, "the hold to be lifted", func() error {
		_, err := n.Configure(t.Context(), func(s *replication.Settings) { s.Hold = false })
		return err
	})
}

func wantOnlyProblem(t *testing.T, n *Node, text string) {
	t.Helper()
	r, err := n.Parts.Checker.CheckWithin(t.Context(), WholeCheck)
	if Must(t, err); len(r.Problems) != 1 || !strings.Contains(r.Problems[0].Text, text) {
		t.Errorf("the check finds %v, want only that %s", r.Problems, text)
	}
}

func TestRecountSavesWhatALostTailLeftUncounted(t *testing.T) {
	need.Long(t)
	data := RandomBytes(1, 100_000)
	move := func(t *testing.T, n *Node, from, to string) {
		Must(t, n.RenameObject(t.Context(), "box", from, "box", to, replication.RenameFlags{}))
	}
	copyTo := func(t *testing.T, n *Node, from, to string) {
		_, err := n.Copy(t.Context(), "box", from, "box", to, replication.CopyOptions{})
		Must(t, err)
	}
	remove := func(t *testing.T, n *Node, key string) {
		Must(t, n.Delete(t.Context(), "box", key, replication.Conditions{}))
	}
	// Each case leaves stale/f, which is then removed, and fresh/f, which must survive that.
	for name, tear := range map[string]func(*testing.T, *tornStore, *Node){
		"rename": func(t *testing.T, s *tornStore, n *Node) {
			MustPut(t, n, "stale/f", data)
			s.mark()
			move(t, n, "stale/f", "fresh/f")
		},
		"link": func(t *testing.T, s *tornStore, n *Node) {
			file := MustPut(t, n, "stale/f", data).Inode.ID
			s.mark()
			_, err := n.Link(t.Context(), file, s.fresh, "f")
			Must(t, err)
		},
		"unlink": func(t *testing.T, s *tornStore, n *Node) {
			_, err := n.Link(t.Context(), MustPut(t, n, "fresh/f", data).Inode.ID, s.stale, "f")
			Must(t, err)
			s.mark()
			remove(t, n, "stale/f")
		},
		"copy": func(t *testing.T, s *tornStore, n *Node) {
			MustPut(t, n, "stale/f", data)
			s.mark()
			copyTo(t, n, "stale/f", "fresh/f")
		},
		"chunks without a record": func(t *testing.T, s *tornStore, n *Node) {
			MustPut(t, n, "stale/f", []byte("earlier"))
			s.mark()
			MustPut(t, n, "stale/f", data)
			copyTo(t, n, "stale/f", "fresh/f")
		},
		"removed copy": func(t *testing.T, s *tornStore, n *Node) {
			MustPut(t, n, "fresh/f", data)
			copyTo(t, n, "fresh/f", "stale/f")
			s.mark()
			remove(t, n, "stale/f")
			CheckWholeAtRest(t, n)
		},
		"forgotten deferred operation": func(t *testing.T, s *tornStore, n *Node) {
			file := MustPut(t, n, "fresh/f", data).Inode.ID
			for _, name := range []string{"f", "g", "h"} {
				_, err := n.Link(t.Context(), file, s.stale, name)
				Must(t, err)
			}
			var once sync.Once
			WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				if c.Decide != nil && c.Decide.Lower != nil {
					once.Do(s.mark)
				}
				return propose()
			})
			remove(t, n, "stale/g")
			remove(t, n, "stale/f")
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				s := newTornNode(t)
				tear(t, s, s.nodes[0])
				release := s.recover(nil)
				n := s.nodes[0]
				liftHold(t, n)
				remove(t, n, "stale/f")
				time.Sleep(time.Minute)
				Must(t, n.Parts.Orphans.AuditOnce(t.Context()))
				if s := recountOf(t, n); s == nil {
					t.Errorf("the status shows %+v while the recount runs", s)
				}
				release()
				awaitRecount(t, n)
				WantContent(t, n, "fresh/f", data)
				CheckWholeAtRest(t, n)

				Must(t, n.Close())
				if n = OpenNode(t, n.Config); !n.Parts.Cluster.Recounted() {
					t.Error("a restart begins another recount")
				}
			})
		})
	}
}

// The only other users of the stale partition's files are a snapshot and a noncurrent version.
func TestRecountCountsSnapshotsAndVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := newTornNode(t)
		n, ctx, snapped, versioned := s.nodes[0], t.Context(), RandomBytes(1, 100_000), RandomBytes(2, 100_000)
		other := s.otherBucket("dir")
		MustPut(t, n, "stale/snapped", snapped)
		_, err := n.CreateSnapshot(ctx, "other", "empty") // so that the next one needs no survey
		Must(t, err)
		file := MustPut(t, n, "stale/versioned", versioned).Inode
		s.mark()
		_, err = n.Copy(ctx, "box", "stale/snapped", "other", "dir/snapped", replication.CopyOptions{})
		Must(t, err)
		_, err = n.CreateSnapshot(ctx, "other", "full")
		Must(t, errors.Join(err, n.Delete(ctx, "other", "dir/snapped", replication.Conditions{})))
		CheckWholeAtRest(t, n)
		Must(t, n.LinkObject(ctx, "box", "stale/versioned", "other", "dir/versioned"))

		release := s.recover(nil)
		n = s.nodes[0]
		Must(t, n.SetVersioning(ctx, "other", true))
		Must(t, n.Delete(ctx, "other", "dir/versioned", replication.Conditions{}))
		Must(t, errors.Join(n.Delete(ctx, "box", "stale/snapped", replication.Conditions{}), n.Delete(ctx, "box", "stale/versioned", replication.Conditions{})))
		release()
		awaitRecount(t, n)
		wantOnlyProblem(t, n, "snapshot full of bucket other has lost its part") // which has none of its files
		tree, err := n.OpenSnapshot(ctx, "other", "full")
		Must(t, err)
		_, err = n.CopyFromSnapshot(ctx, tree, "dir/snapped", "box", "restored", replication.CopyOptions{})
		Must(t, err)
		WantContent(t, n, "restored", snapped)
		r, err := n.OpenVersion(ctx, "other", "dir/versioned", n.VersionID(other.Root, AttrOf(t, n, file.ID)))
		if Must(t, err); !bytes.Equal(ReadAll(t, r), versioned) {
			t.Error("the version has other bytes")
		}
		Must(t, n.DeleteSnapshot(ctx, "other", "full"))
		CheckWholeAtRest(t, n)
	})
}

// A snapshot is taken while a file has a name and no link.
func TestRecountGivesARevivedFileToSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := newTornNode(t)
		n, ctx, data := s.nodes[0], t.Context(), RandomBytes(1, 100_000)
		MustPut(t, n, "stale/f", data)
		s.mark()
		Must(t, n.RenameObject(ctx, "box", "stale/f", "box", "fresh/f", replication.RenameFlags{}))
		release := s.recover(nil)
		n = s.nodes[0]
		Must(t, n.Delete(ctx, "box", "stale/f", replication.Conditions{}))
		SnapshotBox(t, n, "meanwhile")
		release()
		awaitRecount(t, n)
		Must(t, n.Delete(ctx, "box", "fresh/f", replication.Conditions{}))
		CheckWholeAtRest(t, n)
		tree, err := n.OpenSnapshot(ctx, "box", "meanwhile")
		Must(t, err)
		_, err = n.CopyFromSnapshot(ctx, tree, "fresh/f", "box", "restored", replication.CopyOptions{})
		Must(t, err)
		WantContent(t, n, "restored", data)
	})
}

// Both names of a file go between the measurement and the raise, which must then not revive it.
func TestRecountRefusesAnOutdatedDeficit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := newTornNode(t)
		n, ctx := s.nodes[0], t.Context()
		for _, name := range []string{"gone", "kept"} {
			MustPut(t, n, "stale/"+name, []byte(name))
		}
		s.mark()
		for _, name := range []string{"gone", "kept"} {
			Must(t, n.RenameObject(ctx, "box", "stale/"+name, "box", "fresh/"+name, replication.RenameFlags{}))
		}
		s.recover(nil)
		n = s.nodes[0]
		var raises int
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.RaiseCounts == nil {
				return propose()
			}
			if raises++; raises == 1 {
				return nil, cmp.Or(n.Unlink(ctx, s.stale, "gone"), n.Unlink(ctx, s.fresh, "gone"), wantOutdated(t, propose))
			}
			r, err := propose()
			wantOutdated(t, propose) // a repeat
			return r, err
		})
		awaitRecount(t, n)
		CheckWholeAtRest(t, n)
		if raises != 2 {
			t.Errorf("%d raises were proposed, want 2", raises)
		}
	})
}

func wantOutdated(t *testing.T, propose func() (*namespace.Result, error)) error {
	r, err := propose()
	if err = cmp.Or(err, r.Err()); !object.IsKind(err, object.KindPrecondition) {
		t.Errorf("an outdated raise: %v", err)
	}
	return cmp.Or(err, errors.New("the raise was applied"))
}

// Every state that a transaction, a deferred operation or a split passes through must balance, or the
// recount would raise counts that are right, or miss some that are not.
func TestRecountBalancesAtEveryStep(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions = 2
		n, ctx := OpenNode(t, cfg), t.Context()
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			r, err := propose()
			if err == nil && (c.Prepare != nil || c.Decide != nil || c.Finish != nil || c.Split != nil || len(r.Drive) > 0) {
				if suspects, err := n.Parts.Recount.Survey(ctx); len(suspects) > 0 || err != nil && ctx.Err() == nil {
					text, _ := json.Marshal(c)
					t.Errorf("%d suspects after %s: %v", len(suspects), text, err)
				}
			}
			return r, err
		})
		root := BoxRoot(t, n)
		DirIn(t, n, root, "one", 1)
		DirIn(t, n, root, "two", 2)
		MustPut(t, n, "one/f", RandomBytes(1, 100_000))
		_, err = n.Copy(ctx, "box", "one/f", "box", "two/f", replication.CopyOptions{})
		Must(t, errors.Join(err, n.Delete(ctx, "box", "two/f", replication.Conditions{})))
		UseSnapshots(t, n)
		UseWhiteouts(t, n)
		UseSplits(t, n)
		UseSplitLogs(t, n)
		Must(t, n.SetVersioning(ctx, "box", true))
		UseVersionLinks(t, n)
		UseVersionEdits(t, n)
		NewForest(t, n).Run(need.Size(50, 500))
	})
}

// A client removes and renames names throughout, and the node that runs the recount fails halfway.
func TestRecountUnderTrafficAndFailure(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 4, func(_ int, cfg *Config) { cfg.Partitions = 4 })
		AwaitReplicas(t, nodes[0], 4, 3)
		AwaitPlacement(t, nodes[0], 3, nodes...)
		s := newTornStore(t, nodes...)
		const files = 24
		n, ctx := nodes[0], t.Context()
		body := func(i int) []byte { return RandomBytes(int64(i), 20_000) }
		for i := range files {
			Must(t, PutResent(t, n, "box", fmt.Sprint("stale/", i), body(i)))
		}
		s.mark()
		for i := range files {
			from, to := fmt.Sprint("stale/", i), fmt.Sprint("fresh/", i)
			MustChange(t, n, func(ctx context.Context) (err error) {
				if i%3 == 0 {
					_, err = n.Copy(ctx, "box", from, "box", to, replication.CopyOptions{})
					return err
				}
				return n.RenameObject(ctx, "box", from, "box", to, replication.RenameFlags{})
			})
		}
		AwaitCopies(t, nodes)
		release := s.recover(func(cfg *Config) { cfg.RecountRows = 12 })
		AwaitReplicas(t, nodes[0], 4, 3)
		liftHold(t, nodes[0])
		var leader int
		WaitFor(t, "a control leader", func() bool {
			leader = slices.IndexFunc(nodes, func(n *Node) bool { return n.Parts.Coord.Partitions()[object.Control].LeaderReplica() != nil })
			return leader >= 0
		})
		others := slices.Delete(slices.Clone(nodes), leader, leader+1)

		var stop atomic.Bool
		var clients errgroup.Group
		for first := range 3 {
			n := others[first]
			clients.Go(func() error {
				change := func(do func(context.Context) error) error { return Resend(ctx, NewToken(), do) }
				for i := first; i < files || !stop.Load(); i += 3 {
					name := fmt.Sprint(i % files)
					if i < files {
						if err := change(func(ctx context.Context) error { return n.Unlink(ctx, s.stale, name) }); err != nil {
							return err
						}
					}
					for _, dirs := range [][2]object.InodeID{{s.fresh, s.stale}, {s.stale, s.fresh}} {
						if err := change(func(ctx context.Context) error {
							return n.Rename(ctx, dirs[0], name, dirs[1], name, replication.RenameFlags{})
						}); err != nil {
							return fmt.Errorf("renaming %s: %w", name, err)
						}
					}
					time.Sleep(20 * time.Millisecond)
				}
				return nil
			})
		}
		var raises atomic.Int32
		WatchEntries(nodes[leader], func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.RaiseCounts != nil && raises.Add(1) > 2 {
				return nil, object.Errorf(object.KindUnavailable, "the node is about to fail")
			}
			return propose()
		})
		release()
		WaitFor(t, "some counts to be raised", func() bool { return raises.Load() > 2 || others[0].Parts.Cluster.Recounted() })
		CloseAll(t, nodes[leader])
		for _, n := range others {
			WaitFor(t, "the recount to end", n.Parts.Cluster.Recounted)
		}
		stop.Store(true)
		Must(t, clients.Wait())

		nodes[leader] = OpenMember(t, nodes[leader].Config)
		awaitRecount(t, nodes...)
		AwaitCopies(t, nodes)
		for i := range files {
			WantContent(t, others[0], fmt.Sprint("fresh/", i), body(i))
		}
		CheckWholeAtRest(t, others[0])
	})
}

// A name moves while the views of a cut are opened, so the cut must be taken again.
func TestRecountRetakesADisturbedCut(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := newTornNode(t)
		n, ctx := s.nodes[0], t.Context()
		MustPut(t, n, "stale/f", nil)
		for _, during := range []int32{1, 2} {
			var rounds atomic.Int32
			between := func() {
				if rounds.Add(1) == during {
					hook := n.Parts.Coord.Hooks.BetweenReads.Swap(nil)
					defer n.Parts.Coord.Hooks.BetweenReads.Store(hook)
					Must(t, n.Rename(ctx, s.stale, "f", s.fresh, "f", replication.RenameFlags{}))
					s.stale, s.fresh = s.fresh, s.stale
				}
			}
			n.Parts.Coord.Hooks.BetweenReads.Store(&between)
			if suspects, err := n.Parts.Recount.Survey(ctx); err != nil || len(suspects) > 0 || rounds.Load() != 6 {
				t.Errorf("a rename after round %d: %d suspects in %d rounds, want none in 6: %v", during, len(suspects), rounds.Load(), err)
			}
		}
	})
}
