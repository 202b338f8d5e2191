package replication

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// interceptEntries has a node's proposals pass through a function, until the test ends or stop is called.
func interceptEntries(t *testing.T, n *Node, see func(id object.PartitionID, cmd *namespace.Command) error) (stop func()) {
	send := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		cmd, err := namespace.DecodeCommand(entry)
		if err == nil {
			err = see(id, cmd)
		}
		if err != nil {
			return nil, err
		}
		return n.coord.Access.Propose(ctx, id, entry)
	}
	n.coord.Hooks.Propose.Store(&send)
	stop = func() { n.coord.Hooks.Propose.Store(nil) }
	t.Cleanup(stop)
	return stop
}

// simulateCase runs a subtest in a simulation of its own.
func simulateCase[T int | int64 | string](t *testing.T, name T, test func(*testing.T)) {
	t.Run(fmt.Sprint(name), func(t *testing.T) { sim.Run(t, test) })
}

// dirIn makes a directory in a given partition.
func dirIn(t *testing.T, n *Node, parent object.InodeID, name string, id object.PartitionID) object.InodeID {
	t.Helper()
	node := dentries.NewInode(object.TypeDirectory, NewNode{Mode: 0o755})
	node.Parent = parent
	made, err := n.dentries.MakeDir(t.Context(), txn.Mutation{}, parent, name, node, id, txn.Resolution{}, true)
	must(t, err)
	return made.ID
}

func nodeWithPartitions(t *testing.T, count int) *Node {
	cfg := testConfig(t)
	cfg.Partitions = count
	n := openNode(t, cfg)
	_, err := n.CreateBucket(t.Context(), "box", "me")
	must(t, err)
	return n
}

func TestDirectoryRenameCostsTheSameWithMorePartitions(t *testing.T) {
	counts := []int{8, 64}
	if os.Getenv("BUCKETDB_FULL") == "1" {
		counts = []int{64, 1024}
	}
	for _, partitions := range counts {
		simulateCase(t, partitions, func(t *testing.T) {
			n, ctx := nodeWithPartitions(t, partitions), t.Context()
			from, to := dirIn(t, n, boxRoot(t, n), "from", 1), dirIn(t, n, boxRoot(t, n), "to", 2)
			dirIn(t, n, dirIn(t, n, from, "a", 3), "below", 4)
			time.Sleep(time.Second) // for the mkdirs to finish
			wantEntries := func(what string, want int64, rename func() error) {
				var got atomic.Int64
				stop := interceptEntries(t, n, func(id object.PartitionID, _ *namespace.Command) error {
					if got.Add(1); id == object.Control || id > 4 {
						t.Errorf("%s involves partition %d", what, id)
					}
					return nil
				})
				must(t, rename())
				if stop(); got.Load() != want {
					t.Errorf("with %d partitions, %s takes %d entries, want %d", partitions, what, got.Load(), want)
				}
			}
			wantEntries("a rename", 5, func() error { return n.Rename(ctx, from, "a", from, "b", RenameFlags{}) })
			wantEntries("a move", 6, func() error { return n.Rename(ctx, from, "b", to, "c", RenameFlags{}) })
			mustPut(t, n, "to/c/below/key", nil)
			wantEntries("a rename with a dependent", 6, func() error { return n.RenameObject(ctx, "box", "to/c/", "box", "to/d/", RenameFlags{}) })
		})
	}
}

// The entry of a PUT arrives after the rename of a directory above it: at once, and after its partition
// has long ceased to be a dependent.
func TestDelayedPutIsFencedByARename(t *testing.T) {
	for _, delay := range []time.Duration{0, 3 * paths.DependentAge} {
		for _, key := range []string{"a/key", "a/b/key", "a/b/c/key"} {
			simulateCase(t, fmt.Sprint(key, " after ", delay), func(t *testing.T) {
				n, ctx := newNode(t)
				root := boxRoot(t, n)
				dirIn(t, n, dirIn(t, n, dirIn(t, n, root, "a", 1), "b", 2), "c", 3)
				var late *namespace.Command
				var at object.PartitionID
				stop := interceptEntries(t, n, func(id object.PartitionID, cmd *namespace.Command) error {
					if cmd.Put == nil {
						return nil
					}
					late, at = cmd, id
					return object.Errorf(object.KindTimeout, "the entry is on its way")
				})
				_, err := n.Put(ctx, "box", key, strings.NewReader(""), PutOptions{})
				assert.Kind(t, err, object.KindTimeout)
				stop()
				time.Sleep(delay)
				must(t, n.Rename(ctx, root, "a", root, "z", RenameFlags{}))

				entry, err := late.Encode()
				must(t, err)
				if r, err := n.coord.Access.Propose(ctx, at, entry); err != nil || !r.Again {
					t.Errorf("%s, delayed by %v: %+v, %v", key, delay, r, err)
				}
				if size := sizeAt(t, n, "z"+key[1:]); size != -1 {
					t.Errorf("%s, delayed by %v, has appeared below the new name", key, delay)
				}
			})
		}
	}
}

func TestRenameNeedsOnlyRecentlyUsedPartitions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		top := dirIn(t, n, boxRoot(t, n), "top", 1)
		home := boxRoot(t, n).Partition()
		free := slices.DeleteFunc([]object.PartitionID{3, 4, 5, 6}, func(id object.PartitionID) bool { return id == home })
		old, recent := free[0], free[1]
		a, target := dirIn(t, n, top, "a", 2), dirIn(t, n, top, "target", 1)
		dirIn(t, n, a, "old", old)
		dirIn(t, n, a, "recent", recent)
		mustPut(t, n, "top/a/old/key", nil)
		time.Sleep(3 * paths.DependentAge)
		mustPut(t, n, "top/a/recent/key", nil)

		down := func(id object.PartitionID) {
			n.coord.Partitions()[id].Local().Group.Fail(errors.New("the test has stopped it"))
		}
		for id := range n.coord.PartitionIDs(txn.FirstData) {
			if !slices.Contains([]object.PartitionID{1, 2, recent, home}, id) {
				down(id)
			}
		}
		must(t, n.RenameObject(ctx, "box", "top/a/", "box", "top/b/", RenameFlags{}))
		must(t, n.Rename(ctx, top, "b", target, "c", RenameFlags{}))

		down(recent)
		if err := n.Rename(ctx, target, "c", target, "d", RenameFlags{}); err == nil || types.IsIndeterminate(err) {
			t.Errorf("a rename that cannot fence a dependent: %v", err)
		}
		if c, err := n.Lookup(ctx, target, "c"); err != nil || c.ID != a || c.Parent != target {
			t.Errorf("after the failed rename: %+v, %v", c, err)
		}
	})
}

func TestRenamesInDifferentParentsRunConcurrently(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		slow, quick := mkdirs(t, n, "p", "slow"), mkdirs(t, n, "r", "quick")
		p, q, r, s := mkdirs(t, n, "p"), mkdirs(t, n, "q"), mkdirs(t, n, "r"), mkdirs(t, n, "s")
		interceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if d := cmd.Decide; d != nil && d.PutDentry != nil && d.PutDentry.Inode == slow {
				began := time.Now()
				must(t, errors.Join(n.Rename(ctx, r, "quick", r, "renamed", RenameFlags{}), n.Rename(ctx, r, "renamed", s, "moved", RenameFlags{})))
				if waited := time.Since(began); waited > 100*time.Millisecond {
					t.Errorf("the other renames waited %v", waited)
				}
			}
			return nil
		})
		must(t, n.Rename(ctx, p, "slow", q, "slow", RenameFlags{}))
		if mkdirs(t, n, "q", "slow") != slow || mkdirs(t, n, "s", "moved") != quick {
			t.Error("a directory is not under its new name")
		}
	})
}

// slowMove moves p/dir to q through the first of three nodes, and calls meanwhile with the second when
// only the decision is missing. That follows a second later. It fails if anything aborts a transaction.
func slowMove(t *testing.T, meanwhile func(n *Node, p, q, dir object.InodeID)) {
	nodes, ctx := threeNodes(t), t.Context()
	_, err := nodes[0].CreateBucket(ctx, "box", "me")
	must(t, err)
	settled(t, nodes[0])
	p, q, dir := mkdirs(t, nodes[0], "p"), mkdirs(t, nodes[0], "q"), mkdirs(t, nodes[0], "p", "dir")
	mkdirs(t, nodes[0], "p", "dir", "a")
	mkdirs(t, nodes[0], "p", "dir", "b")
	time.Sleep(time.Second) // lets the last mkdir finish
	var other sync.WaitGroup
	var once sync.Once
	for _, n := range nodes {
		interceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if d := cmd.Decide; d != nil && d.PutDentry != nil && d.PutDentry.Inode == dir {
				once.Do(func() {
					other.Go(func() { meanwhile(nodes[1], p, q, dir) })
					time.Sleep(time.Second)
				})
			} else if cmd.RefuseTx != nil {
				t.Error("a transaction was aborted")
			}
			return nil
		})
	}
	err = nodes[0].Rename(ctx, p, "dir", q, "dir", RenameFlags{})
	other.Wait()
	must(t, err)
}

func TestRenameBelowAMovingDirectoryDoesNotWait(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		slowMove(t, func(n *Node, _, _, dir object.InodeID) {
			began := time.Now()
			b, err := n.Lookup(t.Context(), dir, "b")
			if err == nil {
				err = n.Rename(t.Context(), dir, "a", b.ID, "a", RenameFlags{})
			}
			if took := time.Since(began); err != nil || took > 100*time.Millisecond {
				t.Errorf("the rename took %v: %v", took, err)
			}
		})
	})
}

func TestRequestsDoNotAbortASlowRename(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		slowMove(t, func(n *Node, _, _, _ object.InodeID) {
			if err := n.RenameObject(t.Context(), "box", "p/dir/a/", "box", "a/", RenameFlags{}); !object.IsKind(err, object.KindNotFound) {
				t.Errorf("a rename through the old path: %v", err)
			}
		})
	})
}

func TestLoopThroughAnUndecidedMoveIsRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		slowMove(t, func(n *Node, _, _, dir object.InodeID) {
			b, err := n.Bucket(t.Context(), "box")
			if err == nil {
				err = n.Rename(t.Context(), b.Root, "q", dir, "q", RenameFlags{})
			}
			if !object.IsKind(err, object.KindLoop) {
				t.Errorf("moving the destination into the directory: %v", err)
			}
		})
	})
}

// The client did not name the directory that the rename was going to replace, so it cannot be stale.
func TestRenameOutlivesTheDirectoryThatItReplaces(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := threeNodes(t), t.Context()
		n, other := nodes[0], nodes[1]
		_, err := n.CreateBucket(ctx, "box", "me")
		must(t, err)
		settled(t, n)
		root := mkdirs(t, n)
		for name, rename := range map[string]func(to string) error{
			"by key":   func(to string) error { return n.RenameObject(ctx, "box", "source/", "box", to+"/", RenameFlags{}) },
			"by inode": func(to string) error { return n.Rename(ctx, root, "source", root, to, RenameFlags{}) },
		} {
			mkdirs(t, other, "source")
			mkdirs(t, other, name)
			var raced atomic.Bool
			stop := interceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
				if cmd.Prepare == nil || raced.Swap(true) {
					return nil
				}
				return other.Rmdir(ctx, root, name)
			})
			if err := rename(name); err != nil || !raced.Load() {
				t.Errorf("%s: %v; raced: %t", name, err, raced.Load())
			}
			stop()
		}
	})
}

// A node whose clients move directories between buckets without a pause must let the others have a turn.
func TestMovesBetweenBucketsTakeTurns(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := threeNodes(t), t.Context()
		buckets := [2]string{"box", "other"}
		for _, name := range buckets {
			_, err := nodes[0].CreateBucket(ctx, name, "me")
			must(t, err)
		}
		settled(t, nodes[0])
		for _, dir := range []string{"a", "b", "c"} {
			mkdirs(t, nodes[0], dir)
		}
		for i, n := range nodes {
			interceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
				if i > 0 || cmd.BeginRename == nil { // the busy node is the nearest to the record
					time.Sleep(40 * time.Millisecond)
				}
				return nil
			})
		}
		move := func(n *Node, dir string, round int) error {
			key := func(round int) string { // each second move needs a new parent
				if round%2 == 0 {
					return dir
				}
				return fmt.Sprint(round, dir, dir)
			}
			return n.RenameObject(ctx, buckets[round%2], key(round), buckets[1-round%2], key(round+1), RenameFlags{})
		}
		var others atomic.Int64
		var ended atomic.Bool
		var movers sync.WaitGroup
		defer movers.Wait()
		defer ended.Store(true)
		for _, dir := range []string{"a/", "b/"} {
			movers.Go(func() {
				for round := 0; !ended.Load(); round++ {
					if err := move(nodes[0], dir, round); err != nil {
						t.Error(err)
						return
					}
					others.Add(1)
				}
			})
		}
		for round := range 6 {
			before := others.Load()
			must(t, move(nodes[1], "c/", round))
			if passed := others.Load() - before; passed > 4 {
				t.Errorf("move %d waited for %d of the other node's", round, passed)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// Each node tries to move its directory below the next one's, while one of them fails.
func TestCompetingMovesFormNoLoop(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := threeNodes(t), t.Context()
		_, err := nodes[0].CreateBucket(ctx, "box", "me")
		must(t, err)
		settled(t, nodes[0])
		root := boxRoot(t, nodes[0])
		const rounds = 12
		for round := range rounds {
			var dirs [3]object.InodeID
			name := func(i int) string { return fmt.Sprint(round, "-", i) }
			for i := range dirs {
				dirs[i] = mkdirs(t, nodes[0], name(i))
			}
			var movers sync.WaitGroup
			var moved atomic.Int64
			for i, n := range nodes {
				movers.Go(func() {
					err := resend(ctx, newToken(), func(ctx context.Context) error {
						return n.Rename(ctx, root, name(i), dirs[(i+1)%3], "below", RenameFlags{})
					})
					if err == nil {
						moved.Add(1)
					} else if round < rounds-1 && !object.IsKind(err, object.KindLoop) {
						t.Errorf("round %d: %v", round, err)
					}
				})
			}
			if round == rounds-1 {
				time.Sleep(5 * sim.Latency)
				must(t, nodes[2].Close())
			}
			if movers.Wait(); moved.Load() == 3 || round < rounds-1 && moved.Load() != 2 {
				t.Errorf("round %d: %d of 3 moves succeeded", round, moved.Load())
			}
			for _, dir := range dirs {
				eventually(t, "a way to the root", func() error {
					_, err := nodes[0].paths.BucketRoot(ctx, dir)
					if object.IsKind(err, object.KindCorrupt) {
						t.Fatal(err)
					}
					return err
				})
			}
		}
	})
}

func TestUpgradedClusterFencesPathsWithoutGuards(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := testConfig(t), t.Context()
		n, err := speaking(t, cfg, transport.MinVersion, formats.Splits.Protocol()-1)
		must(t, err)
		_, err = n.CreateBucket(ctx, "box", "me")
		must(t, err)
		root := boxRoot(t, n)
		dirIn(t, n, dirIn(t, n, root, "first", 1), "b", 2)
		mustPut(t, n, "first/b/kept", nil)
		time.Sleep(time.Minute)
		must(t, n.Rename(ctx, root, "first", root, "a", RenameFlags{}))
		before, err := n.Stat(ctx, "box", "a/b/kept")
		must(t, err)
		old, err := n.paths.Locate(ctx, "box", "a/b/key")
		must(t, err)
		must(t, n.Close())

		n = openNode(t, cfg)
		mustPut(t, n, "upgrade", nil)
		waitFor(t, "path epochs", func() bool {
			epoch, err := n.paths.CurrentEpoch(ctx)
			return err == nil && epoch >= namespace.LocalEpoch
		})
		if after, err := n.Stat(ctx, "box", "a/b/kept"); err != nil || after.Inode.LastModified() != before.Inode.LastModified() {
			t.Errorf("the time of the earlier rename is lost: %+v, %v", after.Inode, err)
		}
		must(t, n.Rename(ctx, root, "a", root, "z", RenameFlags{}))
		_, err = n.coord.Commit(ctx, txn.Mutation{}.Via(old.Via), old.Dir.Partition(),
			&namespace.Command{Put: &namespace.Put{Dir: old.Dir, Name: old.Name, Node: object.Inode{Type: object.TypeRegular}}})
		if !errors.Is(err, txn.ErrAgain) {
			t.Errorf("a put that was resolved before the upgrade: %v", err)
		}
	})
}

// TestLoserOfTwoRenamesSeesTheWinner: another client renames the directory first, and leaves a file at its name.
func TestLoserOfTwoRenamesSeesTheWinner(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root := mkdirs(t, n)
		mkdirs(t, n, "dir")
		var first atomic.Bool
		var file object.InodeID
		defer intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			if cmd.Prepare != nil && first.CompareAndSwap(false, true) {
				must(t, n.Rename(ctx, root, "dir", root, "won", RenameFlags{Whiteout: true}))
				left, err := n.Lookup(ctx, root, "dir")
				must(t, err)
				file = left.ID
			}
			return send()
		})()
		must(t, n.Rename(ctx, root, "dir", root, "lost", RenameFlags{}))
		if got, err := n.Lookup(ctx, root, "lost"); err != nil || got.ID != file {
			t.Errorf("the second rename has moved %+v, %v", got, err)
		}
	})
}

// TestTwoExchangesOfAFileAndADirectory: the names have swapped their types when the second one prepares.
func TestTwoExchangesOfAFileAndADirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root, dir := mkdirs(t, n), mkdirs(t, n, "dir")
		newFile(t, n, root, "file", "")
		exchange := func() { must(t, n.Rename(ctx, root, "file", root, "dir", RenameFlags{Exchange: true})) }
		var first atomic.Bool
		defer intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			if cmd.Prepare != nil && first.CompareAndSwap(false, true) {
				exchange()
			}
			return send()
		})()
		exchange()
		if got, err := n.Lookup(ctx, root, "dir"); err != nil || got.ID != dir {
			t.Errorf("after two exchanges, the directory's name has %+v, %v", got, err)
		}
	})
}

// TestExchangeBetweenTheReadsOfAnother: the other finds one inode under both names, and must still swap them.
func TestExchangeBetweenTheReadsOfAnother(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root := mkdirs(t, n)
		mkdirs(t, n, "dir2")
		newFile(t, n, root, "file2", "")
		for name, id := range map[string]object.InodeID{"dir": mkdirs(t, n, "dir"), "file": newFile(t, n, root, "file", "").ID} {
			exchange := func() { must(t, n.Rename(ctx, root, name, root, name+"2", RenameFlags{Exchange: true})) }
			n.coord.Hooks.BetweenReads.Store(new(func() {
				n.coord.Hooks.BetweenReads.Store(nil)
				exchange()
			}))
			exchange()
			if got, err := n.Lookup(ctx, root, name); err != nil || got.ID != id {
				t.Errorf("after two exchanges, %q has %+v, %v", name, got, err)
			}
		}
	})
}
