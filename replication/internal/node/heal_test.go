package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/heal"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// inlineFiles are files whose content is in the metadata, each in a block of its own.
type inlineFiles map[string][]byte

const damagedKey = "d1/5"

func putInline(t *testing.T, nodes ...*Node) inlineFiles {
	t.Helper()
	AwaitReplicas(t, nodes[0], len(nodes), len(nodes))
	_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
	Must(t, err)
	files := inlineFiles{}
	for i := range 40 {
		key := fmt.Sprintf("d%d/%d", i%4, i/4)
		files[key] = RandomBytes(int64(i), 6000)
		MustPut(t, nodes[0], key, files[key])
	}
	AwaitApplied(t, nodes...)
	return files
}

func (files inlineFiles) check(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		for key, want := range files {
			WantContent(t, n, key, want)
		}
	}
}

// flip flips a bit of damagedKey in a node's tables, and returns what undoes that.
func (files inlineFiles) flip(t *testing.T, n *Node) (undo func()) {
	t.Helper()
	if !n.Parts.Closing.Load() {
		Must(t, n.Parts.Stores.Current().Flush(t.Context()))
	}
	for _, name := range tablesOf(t, n) {
		data, err := os.ReadFile(name)
		Must(t, err)
		if at := bytes.Index(data, files[damagedKey][3000:3040]); at >= 0 {
			undo = func() {
				data[at] ^= 0x10
				f, err := os.OpenFile(name, os.O_WRONLY, 0)
				Must(t, err)
				_, err = f.WriteAt(data[at:at+1], int64(at))
				Must(t, errors.Join(err, f.Close()))
			}
			undo()
			return undo
		}
	}
	t.Fatalf("no table of %s has %s", n.NodeID(), damagedKey)
	return nil
}

// damage is flip on a running node, whose scrub finds it.
func (files inlineFiles) damage(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		files.flip(t, n)
	}
	for _, n := range nodes {
		if err := n.Parts.Stores.Current().Verify(t.Context()); !errors.Is(err, meta.ErrDamaged) {
			t.Fatalf("the scrub of %s: %v", n.NodeID(), err)
		}
	}
}

func inStores(t *testing.T, n *Node, pattern string) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(n.Config.MetadataPath, "badger", "badger*", pattern))
	Must(t, err)
	return list
}

func tablesOf(t *testing.T, n *Node) []string { return inStores(t, n, "*.sst") }

func metadataOf(t *testing.T, n *Node) types.MetadataStatus {
	return n.Parts.Describe(t.Context()).Metadata
}

// awaitHealed waits until a node has one intact store, after so many rebuilds.
func awaitHealed(t *testing.T, n *Node, rebuilds int) {
	t.Helper()
	Eventually(t, n.NodeID()+" to heal", func() error {
		if got := metadataOf(t, n); got != (types.MetadataStatus{Rebuilds: rebuilds}) {
			return fmt.Errorf("its metadata is %+v", got)
		}
		return n.Ready()
	})
	if stores := inStores(t, n, ""); len(stores) != 1 {
		t.Errorf("%s has the stores %q", n.NodeID(), stores)
	}
}

// awaitStuck waits until a node gives some advice, and checks that it has discarded nothing.
func awaitStuck(t *testing.T, n *Node, advice string) {
	t.Helper()
	Eventually(t, n.NodeID()+" to be stuck", func() error {
		if got := metadataOf(t, n); !got.Stuck || got.State != types.MetadataDamaged || !strings.Contains(got.Problem, advice) {
			return fmt.Errorf("its metadata is %+v", got)
		}
		return nil
	})
	for _, p := range ControlOf(t, n).Partitions {
		if slices.ContainsFunc(p.Replicas, func(r control.Replica) bool { return r.Lost || r.State != control.InForce }) {
			t.Errorf("partition %d has the replicas %+v", p.ID, p.Replicas)
		}
	}
	if stores := inStores(t, n, ""); len(stores) != 1 {
		t.Errorf("%s has the stores %q", n.NodeID(), stores)
	}
}

func forceRebuild(t *testing.T, n *Node) {
	t.Helper()
	_, err := n.RunJob(t.Context(), heal.JobName, "")
	Must(t, err)
}

// compete has a client at each node create the same names until stop. Each name must get one winner.
func compete(t *testing.T, nodes ...*Node) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for round := 0; !stopped.Load(); round++ {
			var winners atomic.Int32
			var clients sync.WaitGroup
			for _, n := range nodes {
				clients.Go(func() {
					_, err := n.Put(t.Context(), "box", fmt.Sprintf("race%d/%d", round%8, round), strings.NewReader("x"),
						replication.PutOptions{Size: 1, Cond: replication.Conditions{IfNoneMatch: []string{"*"}}})
					if err == nil {
						winners.Add(1)
					} else if !object.IsKind(err, object.KindPrecondition) {
						t.Errorf("a put at %s: %v", n.NodeID(), err)
					}
				})
			}
			clients.Wait()
			if winners.Load() != 1 {
				t.Errorf("round %d has %d winners", round, winners.Load())
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	return func() { stopped.Store(true); running.Wait() }
}

func TestDamagedMetadataHealsWithoutAnError(t *testing.T) {
	for name, damage := range map[string]func(*testing.T, inlineFiles, *Node){
		"a read finds a bad block": func(t *testing.T, files inlineFiles, n *Node) {
			files.flip(t, n)
			files.check(t, n)
		},
		"a listing finds a truncated table": func(t *testing.T, files inlineFiles, n *Node) {
			Must(t, n.Parts.Meta.Flush(t.Context()))
			Must(t, os.Truncate(tablesOf(t, n)[0], 0))
			if keys := ListKeys(t, n, replication.ListOptions{Prefix: "d"}); len(keys) != len(files) {
				t.Errorf("the listing has %q", keys)
			}
		},
		"the scrub finds a bad block": func(t *testing.T, files inlineFiles, n *Node) {
			files.flip(t, n)
			_, err := n.RunJob(t.Context(), "metadata-scrub", "")
			Must(t, err)
		},
		"a table is removed": func(t *testing.T, _ inlineFiles, n *Node) {
			Must(t, n.Parts.Meta.Flush(t.Context()))
			Must(t, os.Remove(tablesOf(t, n)[0]))
		},
		"the store's parent is removed": func(t *testing.T, _ inlineFiles, n *Node) {
			Must(t, os.RemoveAll(filepath.Dir(inStores(t, n, "")[0])))
		},
		"the store is removed": func(t *testing.T, _ inlineFiles, n *Node) { Must(t, os.RemoveAll(inStores(t, n, "")[0])) },
	} {
		SimulateCase(t, name, func(t *testing.T) {
			nodes := ThreeNodes(t)
			files := putInline(t, nodes...)
			AwaitPlannedLeaders(t, nodes)
			victim := LeaderOf(t, nodes, object.Control)
			before := replicasOf(t, victim, control.NodeID(victim.NodeID()))
			stop := compete(t, nodes...)
			defer stop()
			damage(t, files, victim)
			awaitHealed(t, victim, 1)
			stop()
			for _, id := range replicasOf(t, victim, control.NodeID(victim.NodeID())) {
				if slices.Contains(before, id) {
					t.Errorf("replica %s is still in force", id)
				}
			}
			Must(t, victim.Close())
			victim = OpenMember(t, victim.Config)
			awaitHealed(t, victim, 1)
			files.check(t, victim)
			WantSound(t, victim)
		})
	}
}

func TestRebuildSurvivesRestartsInAnOpenUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 3, func(_ int, cfg *Config) { cfg.Env.Protocol = formats.PreviousProtocol })
		files := putInline(t, nodes...)
		victim := SwitchTo(t, nodes[2], formats.Protocol)
		Must(t, victim.Close())
		files.flip(t, victim)
		interrupted := 0
		for pause := time.Duration(0); ; pause += 150 * time.Millisecond {
			victim = OpenMember(t, victim.Config)
			if time.Sleep(pause); metadataOf(t, victim).State == "" || pause > 10*time.Second {
				break
			}
			interrupted++
			Must(t, victim.Close())
		}
		awaitHealed(t, victim, 1)
		if interrupted < 2 {
			t.Errorf("the rebuild was interrupted %d times", interrupted)
		}
		files.check(t, victim)
		WantSound(t, victim)
	})
}

func TestDamagedReplicaVotesUntilAMajorityIsHealthy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		files := putInline(t, nodes...)
		Must(t, nodes[1].Close())
		files.damage(t, nodes[2])
		stop := compete(t, nodes[0], nodes[2])
		defer stop()
		awaitStuck(t, nodes[2], "no healthy majority")
		files.check(t, nodes[0], nodes[2])
		OpenMember(t, nodes[1].Config)
		awaitHealed(t, nodes[2], 1)
	})
}

// The store is gone without a trace, and the leaders no longer have the entries that the node has missed.
func TestLaggingReplicaOfAnEmptiedStoreStillVotes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		files := putInline(t, nodes...)
		trimLogs := func(nodes ...*Node) {
			for _, n := range nodes {
				Must(t, n.Parts.Meta.Flush(t.Context()))
				for _, p := range n.Parts.Coord.Partitions() {
					Must(t, p.Local().Group.Truncate())
				}
			}
		}
		trimLogs(nodes[2])
		Must(t, errors.Join(nodes[2].Close(), os.RemoveAll(inStores(t, nodes[2], "")[0])))
		for key, body := range files {
			MustPut(t, nodes[0], key, body)
		}
		AwaitApplied(t, nodes[:2]...)
		Must(t, nodes[1].Close())
		WaitFor(t, "the last node to step down", func() bool { return len(nodes[0].LedPartitions()) == 0 })
		trimLogs(nodes[0])
		nodes[2] = OpenMember(t, nodes[2].Config)
		awaitStuck(t, nodes[2], "no healthy majority")
		files.check(t, nodes[2])
		OpenMember(t, nodes[1].Config)
		awaitHealed(t, nodes[2], 1)
	})
}

// Only the damaged replica has the last acknowledged entries, so it must lead once to pass them on.
func TestDamagedReplicaPassesOnItsLongerLog(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		files := putInline(t, nodes...)
		Must(t, nodes[0].Close())
		files["d2/late"] = []byte("late")
		MustPut(t, nodes[1], "d2/late", files["d2/late"])
		CloseAll(t, nodes[1:]...)
		files.flip(t, nodes[2])
		var starting sync.WaitGroup
		starting.Go(func() { nodes[2] = OpenMember(t, nodes[2].Config) })
		nodes[0] = OpenMember(t, nodes[0].Config)
		starting.Wait()
		awaitStuck(t, nodes[2], "no healthy majority")
		files.check(t, nodes[0], nodes[2])
	})
}

func TestTwoDamagedNodesOfThreeWaitForTheOperator(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		files := putInline(t, nodes...)
		files.damage(t, nodes[:2]...)
		stop := compete(t, nodes...)
		defer stop()
		for _, n := range nodes[:2] {
			awaitStuck(t, n, "bucketdb cluster jobs run metadata-rebuild")
		}
		files.check(t, nodes...)
		forceRebuild(t, nodes[0])
		for start := time.Now(); metadataOf(t, nodes[1]).State != "" && time.Since(start) < time.Minute; time.Sleep(20 * time.Millisecond) {
			for _, p := range nodes[2].LocalControl().Partitions {
				if len(slices.DeleteFunc(slices.Clone(p.Replicas), func(r control.Replica) bool { return r.Lost || r.State != control.InForce })) < 2 {
					t.Fatalf("partition %d relies on one log: %+v", p.ID, p.Replicas)
				}
			}
		}
		for _, n := range nodes[:2] {
			awaitHealed(t, n, 1)
		}
		stop()
		files.check(t, nodes...)
		WantSound(t, nodes[0])
	})
}

func TestNodesWithoutAHealthyReplicaServeWhatTheyCanVerify(t *testing.T) {
	for _, count := range []int{1, 3} {
		SimulateCase(t, count, func(t *testing.T) {
			nodes := Members(t, count, nil)
			files, n := putInline(t, nodes...), nodes[0]
			MustPut(t, n, "large", RandomBytes(1, 100_000))
			files.damage(t, nodes...)
			forceRebuild(t, n)
			awaitStuck(t, n, "copy the data out")
			WantContent(t, n, "d2/0", files["d2/0"])
			if r, err := n.OpenObject(t.Context(), "box", damagedKey); err == nil {
				r.Close()
				t.Error("the damaged file opens")
			} else if object.IsKind(err, object.KindNotFound) {
				t.Errorf("the damaged file: %v", err)
			}
			if err := n.Delete(t.Context(), "box", "d2/0", replication.Conditions{}); err == nil {
				t.Error("a damaged store takes a change")
			}
			if err := n.Parts.Orphans.AuditOnce(t.Context()); err == nil {
				t.Error("a damaged store feeds the orphan audit")
			}
			leader := LeaderOf(t, nodes, 1).Parts.Coord.Partitions()[1].Local()
			for _, n := range nodes {
				for p := range n.Parts.Coord.Led(object.Control) {
					t.Errorf("%s does background work in partition %d", n.NodeID(), p.ID)
				}
			}
			if _, err := leader.Machine.Image(); !errors.Is(err, meta.ErrDamaged) {
				t.Errorf("a Raft snapshot of a damaged store: %v", err)
			}
		})
	}
}

func TestRepeatedDamageStopsTheRebuilds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		files, victim := putInline(t, nodes...), nodes[2]
		for i := range 3 {
			files.damage(t, victim)
			awaitHealed(t, victim, i+1)
		}
		Must(t, victim.Close())
		files.flip(t, victim)
		victim = OpenMember(t, victim.Config)
		awaitStuck(t, victim, "rebuilt 3 times")
		files.check(t, victim)
		forceRebuild(t, victim)
		awaitHealed(t, victim, 4)
	})
}

// tightDisk reports a megabyte of free space while tight is set.
type tightDisk struct {
	vfs.FS
	tight *atomic.Bool
}

func (d tightDisk) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	u, err := d.FS.Usage(op, dir)
	if d.tight.Load() {
		u.TotalBytes, u.FreeBytes = 2<<20, 1<<20
	}
	return u, err
}

func TestRebuildWaitsForSpaceForBothStores(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var tight atomic.Bool
		nodes := Members(t, 3, func(i int, cfg *Config) {
			if i == 2 {
				cfg.FS, cfg.MetadataReserve = tightDisk{cfg.FS, &tight}, -1
			}
		})
		files := putInline(t, nodes...)
		tight.Store(true)
		files.damage(t, nodes[2])
		awaitStuck(t, nodes[2], "MiB on the disk")
		files.check(t, nodes[2])
		tight.Store(false)
		awaitHealed(t, nodes[2], 1)
	})
}

func TestNodeStopsAfterItsStoreWasRemoved(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		files := putInline(t, nodes...)
		Must(t, errors.Join(nodes[1].Close(), os.RemoveAll(inStores(t, nodes[2], "")[0])))
		closed := make(chan error, 1)
		go func() { closed <- nodes[2].Close() }()
		WaitFor(t, "the node to stop", func() bool { return len(closed) > 0 })
		nodes[1] = OpenMember(t, nodes[1].Config)
		files.check(t, OpenMember(t, nodes[2].Config))
	})
}

func TestOneOfTwoNodesNamesTheWayOutOfDamagedRecords(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 2, nil)
		AwaitReplicas(t, nodes[0], 2, 2)
		Must(t, errors.Join(nodes[1].Close(), os.Truncate(filepath.Join(nodes[1].Config.MetadataPath, "REPLICAS"), 9)))
		wantRefusal(t, nodes[1].Config, "bucketdb cluster recover")
	})
}
