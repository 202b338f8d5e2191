package replication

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
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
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
	must(t, err)
	root := boxRoot(t, n)
	s.stale = dirIn(t, n, root, "stale", root.Partition()%2+1)
	s.fresh = dirIn(t, n, root, "fresh", root.Partition())
	return s
}

func newTornNode(t *testing.T) *tornStore {
	cfg := testConfig(t)
	cfg.Partitions = 2
	return newTornStore(t, openNode(t, cfg))
}

// otherBucket creates the bucket "other" with a directory, both in the partition that loses nothing.
func (s *tornStore) otherBucket(dir string) Bucket {
	for t, n := s.t, s.nodes[0]; ; {
		b, err := n.CreateBucket(t.Context(), "other", "me")
		if must(t, err); b.Root.Partition() == s.fresh.Partition() {
			dirIn(t, n, b.Root, dir, s.fresh.Partition())
			return b
		}
		must(t, n.DeleteBucket(t.Context(), "other"))
	}
}

// mark chooses the present state of the stale partition as the one to continue from.
func (s *tornStore) mark() {
	level(s.t, s.nodes...)
	for _, n := range s.nodes {
		if n.coord.Partitions()[s.stale.Partition()].Local() != nil {
			s.records = recordsOf(s.t, n.meta.Partition(s.stale.Partition()))
		}
	}
}

// recover stops all nodes, takes the stale partition back, and recovers and starts them. They raise
// no count until release is called.
func (s *tornStore) recover(change func(*Config)) (release func()) {
	t := s.t
	level(t, s.nodes...)
	closeAll(t, s.nodes...)
	var reports []*recovery.Report
	for _, n := range s.nodes {
		reports = append(reports, reportOf(t, n.cfg))
	}
	plan := planOf(t, nil, reports...)
	for _, n := range s.nodes {
		must(t, Recover(t.Context(), n.cfg, plan))
		s.rollBack(n.cfg)
	}
	var released atomic.Bool
	var g errgroup.Group
	for i, old := range s.nodes {
		cfg := old.cfg
		cfg.starting = func(n *Node) { refuseRaises(n, &released) }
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
	must(t, g.Wait())
	return func() { released.Store(true) }
}

func (s *tornStore) rollBack(cfg Config) {
	t := s.t
	db, err := cfg.dir().OpenMetadata()
	must(t, err)
	defer func() { must(t, db.Close()) }()
	store := db.Partition(s.stale.Partition())
	applied := store.Applied()
	if applied == 0 {
		return // the node has no replica
	}
	must(t, store.DropAll(t.Context()))
	txn := store.Begin()
	defer txn.Discard()
	for key, value := range s.records {
		k, keyErr := hex.DecodeString(key)
		v, valueErr := hex.DecodeString(value)
		must(t, errors.Join(keyErr, valueErr, txn.Set(k, v)))
	}
	must(t, txn.Commit(applied))
}

// watchEntries sends a node's entries through around, which decides whether to propose them.
func watchEntries(n *Node, around func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error)) {
	hook := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		c, err := namespace.DecodeCommand(entry)
		if err != nil {
			return nil, err
		}
		send := n.coord.Access.Propose
		if c.Repeatable() {
			send = n.coord.Access.ProposeRepeatable
		}
		return around(c, func() (*namespace.Result, error) { return send(ctx, id, entry) })
	}
	n.coord.Hooks.Propose.Store(&hook)
}

func refuseRaises(n *Node, released *atomic.Bool) {
	watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
		if c.RaiseCounts != nil && !released.Load() {
			return nil, object.Errorf(object.KindUnavailable, "the test delays the recount")
		}
		return propose()
	})
}

func recountOf(t *testing.T, n *Node) *RecountStatus {
	t.Helper()
	o, err := n.View(t.Context())
	must(t, err)
	return o.Progress.Recount
}

// awaitRecount waits for the end of the recount, lifts the hold, and lets all garbage go.
func awaitRecount(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		waitFor(t, "the recount to end", n.cluster.Recounted)
		if s := recountOf(t, n); s != nil {
			t.Errorf("the status of node %s still shows %+v", n.cfg.NodeID, s)
		}
	}
	liftHold(t, nodes[0])
	waitFor(t, "the garbage to go", func() bool {
		r, err := nodes[0].checker.CheckWithin(t.Context(), wholeCheck)
		return err == nil && r.Open == 0 && r.Garbage == 0
	})
	for _, n := range nodes {
		must(t, n.orphans.AuditOnce(t.Context()))
	}
}

func liftHold(t *testing.T, n *Node) {
	t.Helper()
	eventually(t, "the hold to be lifted", func() error {
		_, err := n.Configure(t.Context(), func(s *Settings) { s.Hold = false })
		return err
	})
}

func wantContent(t *testing.T, n *Node, key string, want []byte) {
	t.Helper()
	if got := mustGet(t, n, key); !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes, or others than the %d that were stored", key, len(got), len(want))
	}
}

func wantOnlyProblem(t *testing.T, n *Node, text string) {
	t.Helper()
	r, err := n.checker.CheckWithin(t.Context(), wholeCheck)
	if must(t, err); len(r.Problems) != 1 || !strings.Contains(r.Problems[0].Text, text) {
		t.Errorf("the check finds %v, want only that %s", r.Problems, text)
	}
}

func TestRecountSavesWhatALostTailLeftUncounted(t *testing.T) {
	need.Long(t)
	data := randomBytes(1, 100_000)
	move := func(t *testing.T, n *Node, from, to string) {
		must(t, n.RenameObject(t.Context(), "box", from, "box", to, RenameFlags{}))
	}
	copyTo := func(t *testing.T, n *Node, from, to string) {
		_, err := n.Copy(t.Context(), "box", from, "box", to, CopyOptions{})
		must(t, err)
	}
	remove := func(t *testing.T, n *Node, key string) { must(t, n.Delete(t.Context(), "box", key, Conditions{})) }
	// Each case leaves stale/f, which is then removed, and fresh/f, which must survive that.
	for name, tear := range map[string]func(*testing.T, *tornStore, *Node){
		"rename": func(t *testing.T, s *tornStore, n *Node) {
			mustPut(t, n, "stale/f", data)
			s.mark()
			move(t, n, "stale/f", "fresh/f")
		},
		"link": func(t *testing.T, s *tornStore, n *Node) {
			file := mustPut(t, n, "stale/f", data).Inode.ID
			s.mark()
			_, err := n.Link(t.Context(), file, s.fresh, "f")
			must(t, err)
		},
		"unlink": func(t *testing.T, s *tornStore, n *Node) {
			_, err := n.Link(t.Context(), mustPut(t, n, "fresh/f", data).Inode.ID, s.stale, "f")
			must(t, err)
			s.mark()
			remove(t, n, "stale/f")
		},
		"copy": func(t *testing.T, s *tornStore, n *Node) {
			mustPut(t, n, "stale/f", data)
			s.mark()
			copyTo(t, n, "stale/f", "fresh/f")
		},
		"chunks without a record": func(t *testing.T, s *tornStore, n *Node) {
			mustPut(t, n, "stale/f", []byte("earlier"))
			s.mark()
			mustPut(t, n, "stale/f", data)
			copyTo(t, n, "stale/f", "fresh/f")
		},
		"removed copy": func(t *testing.T, s *tornStore, n *Node) {
			mustPut(t, n, "fresh/f", data)
			copyTo(t, n, "fresh/f", "stale/f")
			s.mark()
			remove(t, n, "stale/f")
			checkWholeAtRest(t, n)
		},
		"forgotten deferred operation": func(t *testing.T, s *tornStore, n *Node) {
			file := mustPut(t, n, "fresh/f", data).Inode.ID
			for _, name := range []string{"f", "g", "h"} {
				_, err := n.Link(t.Context(), file, s.stale, name)
				must(t, err)
			}
			var once sync.Once
			watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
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
				must(t, n.orphans.AuditOnce(t.Context()))
				if s := recountOf(t, n); s == nil || s.WaitsForUpgrade {
					t.Errorf("the status shows %+v while the recount runs", s)
				}
				release()
				awaitRecount(t, n)
				wantContent(t, n, "fresh/f", data)
				checkWholeAtRest(t, n)

				must(t, n.Close())
				if n = openNode(t, n.cfg); !n.cluster.Recounted() {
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
		n, ctx, snapped, versioned := s.nodes[0], t.Context(), randomBytes(1, 100_000), randomBytes(2, 100_000)
		other := s.otherBucket("dir")
		mustPut(t, n, "stale/snapped", snapped)
		_, err := n.CreateSnapshot(ctx, "other", "empty") // so that the next one needs no survey
		must(t, err)
		file := mustPut(t, n, "stale/versioned", versioned).Inode
		s.mark()
		_, err = n.Copy(ctx, "box", "stale/snapped", "other", "dir/snapped", CopyOptions{})
		must(t, err)
		_, err = n.CreateSnapshot(ctx, "other", "full")
		must(t, errors.Join(err, n.Delete(ctx, "other", "dir/snapped", Conditions{})))
		checkWholeAtRest(t, n)
		must(t, n.LinkObject(ctx, "box", "stale/versioned", "other", "dir/versioned"))

		release := s.recover(nil)
		n = s.nodes[0]
		must(t, n.SetVersioning(ctx, "other", true))
		must(t, n.Delete(ctx, "other", "dir/versioned", Conditions{}))
		must(t, errors.Join(n.Delete(ctx, "box", "stale/snapped", Conditions{}), n.Delete(ctx, "box", "stale/versioned", Conditions{})))
		release()
		awaitRecount(t, n)
		wantOnlyProblem(t, n, "snapshot full of bucket other has lost its part") // which has none of its files
		tree, err := n.OpenSnapshot(ctx, "other", "full")
		must(t, err)
		_, err = n.CopyFromSnapshot(ctx, tree, "dir/snapped", "box", "restored", CopyOptions{})
		must(t, err)
		wantContent(t, n, "restored", snapped)
		r, err := n.OpenVersion(ctx, "other", "dir/versioned", n.VersionID(other.Root, attrOf(t, n, file.ID)))
		if must(t, err); !bytes.Equal(readAll(t, r), versioned) {
			t.Error("the version has other bytes")
		}
		must(t, n.DeleteSnapshot(ctx, "other", "full"))
		checkWholeAtRest(t, n)
	})
}

// A snapshot is taken while a file has a name and no link.
func TestRecountGivesARevivedFileToSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := newTornNode(t)
		n, ctx, data := s.nodes[0], t.Context(), randomBytes(1, 100_000)
		mustPut(t, n, "stale/f", data)
		s.mark()
		must(t, n.RenameObject(ctx, "box", "stale/f", "box", "fresh/f", RenameFlags{}))
		release := s.recover(nil)
		n = s.nodes[0]
		must(t, n.Delete(ctx, "box", "stale/f", Conditions{}))
		snapshotBox(t, n, "meanwhile")
		release()
		awaitRecount(t, n)
		must(t, n.Delete(ctx, "box", "fresh/f", Conditions{}))
		checkWholeAtRest(t, n)
		tree, err := n.OpenSnapshot(ctx, "box", "meanwhile")
		must(t, err)
		_, err = n.CopyFromSnapshot(ctx, tree, "fresh/f", "box", "restored", CopyOptions{})
		must(t, err)
		wantContent(t, n, "restored", data)
	})
}

// Both names of a file go between the measurement and the raise, which must then not revive it.
func TestRecountRefusesAnOutdatedDeficit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := newTornNode(t)
		n, ctx := s.nodes[0], t.Context()
		for _, name := range []string{"gone", "kept"} {
			mustPut(t, n, "stale/"+name, []byte(name))
		}
		s.mark()
		for _, name := range []string{"gone", "kept"} {
			must(t, n.RenameObject(ctx, "box", "stale/"+name, "box", "fresh/"+name, RenameFlags{}))
		}
		s.recover(nil)
		n = s.nodes[0]
		var raises int
		watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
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
		checkWholeAtRest(t, n)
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
		cfg := testConfig(t)
		cfg.Partitions = 2
		n, ctx := openNode(t, cfg), t.Context()
		_, err := n.CreateBucket(ctx, "box", "me")
		must(t, err)
		watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			r, err := propose()
			if err == nil && (c.Prepare != nil || c.Decide != nil || c.Finish != nil || c.Split != nil || len(r.Drive) > 0) {
				if suspects, err := n.recount.Survey(ctx); len(suspects) > 0 || err != nil && ctx.Err() == nil {
					text, _ := json.Marshal(c)
					t.Errorf("%d suspects after %s: %v", len(suspects), text, err)
				}
			}
			return r, err
		})
		root := boxRoot(t, n)
		dirIn(t, n, root, "one", 1)
		dirIn(t, n, root, "two", 2)
		mustPut(t, n, "one/f", randomBytes(1, 100_000))
		_, err = n.Copy(ctx, "box", "one/f", "box", "two/f", CopyOptions{})
		must(t, errors.Join(err, n.Delete(ctx, "box", "two/f", Conditions{})))
		useSnapshots(t, n)
		useWhiteouts(t, n)
		useSplits(t, n)
		useSplitBatches(t, n)
		must(t, n.SetVersioning(ctx, "box", true))
		useVersionLinks(t, n)
		useVersionEdits(t, n)
		newForest(t, n).run(need.Size(50, 500))
	})
}

// A client removes and renames names throughout, and the node that runs the recount fails halfway.
func TestRecountUnderTrafficAndFailure(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := members(t, 4, func(_ int, cfg *Config) { cfg.Partitions = 4 })
		inForce(t, nodes[0], 4, 3)
		placed(t, nodes[0], 3, nodes...)
		s := newTornStore(t, nodes...)
		const files = 24
		n, ctx := nodes[0], t.Context()
		body := func(i int) []byte { return randomBytes(int64(i), 20_000) }
		for i := range files {
			must(t, putAgain(t, n, "box", fmt.Sprint("stale/", i), body(i)))
		}
		s.mark()
		for i := range files {
			from, to := fmt.Sprint("stale/", i), fmt.Sprint("fresh/", i)
			mustChange(t, n, func(ctx context.Context) (err error) {
				if i%3 == 0 {
					_, err = n.Copy(ctx, "box", from, "box", to, CopyOptions{})
					return err
				}
				return n.RenameObject(ctx, "box", from, "box", to, RenameFlags{})
			})
		}
		complete(t, nodes)
		release := s.recover(func(cfg *Config) { cfg.recountRows = 12 })
		inForce(t, nodes[0], 4, 3)
		liftHold(t, nodes[0])
		var leader int
		waitFor(t, "a control leader", func() bool {
			leader = slices.IndexFunc(nodes, func(n *Node) bool { return n.coord.Partitions()[object.Control].LeaderReplica() != nil })
			return leader >= 0
		})
		others := slices.Delete(slices.Clone(nodes), leader, leader+1)

		var stop atomic.Bool
		var clients errgroup.Group
		for first := range 3 {
			n := others[first]
			clients.Go(func() error {
				change := func(do func(context.Context) error) error { return resend(ctx, newToken(), do) }
				for i := first; i < files || !stop.Load(); i += 3 {
					name := fmt.Sprint(i % files)
					if i < files {
						if err := change(func(ctx context.Context) error { return n.Unlink(ctx, s.stale, name) }); err != nil {
							return err
						}
					}
					for _, dirs := range [][2]object.InodeID{{s.fresh, s.stale}, {s.stale, s.fresh}} {
						if err := change(func(ctx context.Context) error { return n.Rename(ctx, dirs[0], name, dirs[1], name, RenameFlags{}) }); err != nil {
							return fmt.Errorf("renaming %s: %w", name, err)
						}
					}
					time.Sleep(20 * time.Millisecond)
				}
				return nil
			})
		}
		var raises atomic.Int32
		watchEntries(nodes[leader], func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.RaiseCounts != nil && raises.Add(1) > 2 {
				return nil, object.Errorf(object.KindUnavailable, "the node is about to fail")
			}
			return propose()
		})
		release()
		waitFor(t, "some counts to be raised", func() bool { return raises.Load() > 2 || others[0].cluster.Recounted() })
		closeAll(t, nodes[leader])
		for _, n := range others {
			waitFor(t, "the recount to end", n.cluster.Recounted)
		}
		stop.Store(true)
		must(t, clients.Wait())

		nodes[leader] = openMember(t, nodes[leader].cfg)
		awaitRecount(t, nodes...)
		complete(t, nodes)
		for i := range files {
			wantContent(t, others[0], fmt.Sprint("fresh/", i), body(i))
		}
		checkWholeAtRest(t, others[0])
	})
}

// A name moves while the views of a cut are opened, so the cut must be taken again.
func TestRecountRetakesADisturbedCut(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := newTornNode(t)
		n, ctx := s.nodes[0], t.Context()
		mustPut(t, n, "stale/f", nil)
		for _, during := range []int32{1, 2} {
			var rounds atomic.Int32
			between := func() {
				if rounds.Add(1) == during {
					hook := n.coord.Hooks.BetweenReads.Swap(nil)
					defer n.coord.Hooks.BetweenReads.Store(hook)
					must(t, n.Rename(ctx, s.stale, "f", s.fresh, "f", RenameFlags{}))
					s.stale, s.fresh = s.fresh, s.stale
				}
			}
			n.coord.Hooks.BetweenReads.Store(&between)
			if suspects, err := n.recount.Survey(ctx); err != nil || len(suspects) > 0 || rounds.Load() != 6 {
				t.Errorf("a rename after round %d: %d suspects in %d rounds, want none in 6: %v", during, len(suspects), rounds.Load(), err)
			}
		}
	})
}

func TestRecountDuringAnOpenUpgrade(t *testing.T) {
	for _, copied := range []bool{false, true} {
		t.Run(fmt.Sprint("copied=", copied), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				cfg, ctx, data := testConfig(t), t.Context(), randomBytes(1, 100_000)
				cfg.Partitions, cfg.Env.Protocol = 2, formats.AutomaticProtocol
				n := switchTo(t, openNode(t, cfg), formats.Protocol)
				must(t, n.coord.Require(ctx, formats.Mirrors))
				s := newTornStore(t, n)
				mustPut(t, n, "stale/moved", data)
				mustPut(t, n, "stale/copied", data)
				s.mark()
				must(t, n.RenameObject(ctx, "box", "stale/moved", "box", "fresh/moved", RenameFlags{}))
				if copied {
					_, err := n.Copy(ctx, "box", "stale/copied", "box", "fresh/copied", CopyOptions{})
					must(t, err)
				}
				s.recover(nil)()
				n = s.nodes[0]
				previous := schemaOf(t, formats.AutomaticProtocol)
				watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
					entry, err := c.Encode()
					if unknown := previous.unknownIn(t, formats.AutomaticProtocol, entry); err != nil || len(unknown) > 0 && !n.cluster.Uses(formats.Recounts) {
						t.Errorf("an entry has %q, which release 0.3.0 lacks: %v", unknown, err)
					}
					return propose()
				})
				liftHold(t, n)
				waitFor(t, "the recount to end or wait", func() bool { s := recountOf(t, n); return s == nil || s.WaitsForUpgrade })
				must(t, errors.Join(n.Delete(ctx, "box", "stale/moved", Conditions{}), n.Delete(ctx, "box", "stale/copied", Conditions{})))
				time.Sleep(time.Minute)
				wantContent(t, n, "fresh/moved", data)
				wantFormat(t, formats.AutomaticProtocol, n)
				if n.cluster.Recounted() == copied {
					t.Fatalf("the recount has ended: %t", copied)
				}
				if copied {
					must(t, n.FinishUpgrade(ctx))
					awaitRecount(t, n)
					wantContent(t, n, "fresh/copied", data)
				}
				checkWholeAtRest(t, n)
			})
		})
	}
}

// useRecount leaves a raise of each kind, an underflow and a refused raise.
func useRecount(t *testing.T, n *Node) {
	ctx := t.Context()
	_, err := n.CreateBucket(ctx, "recounted", "me")
	must(t, errors.Join(err, putAgain(t, n, "recounted", "f", randomBytes(4, 20_000))))
	o, err := n.Stat(ctx, "recounted", "f")
	must(t, err)
	id, lost := o.Inode.ID.Partition(), namespace.ChunkRef{Length: 1}
	lost.ID = object.ChunkID{Owner: id, Upload: types.RandomID()}
	raise := &namespace.Command{RaiseCounts: &namespace.RaiseCounts{
		Links: []namespace.LinkDeficit{{Inode: o.Inode.ID, Links: 1}}, Chunks: []namespace.ChunkDeficit{{Chunk: lost, Refs: 1}}}}
	_, err = n.coord.Apply(ctx, id, raise)
	must(t, err)
	_, err = n.coord.Apply(ctx, id, raise)
	assert.Kind(t, err, object.KindPrecondition)
	for i, undo := range []namespace.Decide{
		{Lower: &namespace.Lower{Inode: o.Inode.ID}}, {DropRefs: &namespace.DropRefs{Chunks: []object.ChunkID{lost.ID, lost.ID}}},
	} {
		undo.Tx = namespace.TxID{First: object.MaxPartitions - 1, Seq: uint64(i)}
		_, err = n.coord.Apply(ctx, id, &namespace.Command{Decide: &undo})
		must(t, err)
	}
}
