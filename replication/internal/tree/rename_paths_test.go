package tree_test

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

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func nodeWithPartitions(t *testing.T, count int) *Node {
	cfg := NewConfig(t)
	cfg.Partitions = count
	n := OpenNode(t, cfg)
	_, err := n.CreateBucket(t.Context(), "box", "me")
	Must(t, err)
	return n
}

func TestDirectoryRenameCostsTheSameWithMorePartitions(t *testing.T) {
	counts := []int{8, 64}
	if os.Getenv("BUCKETDB_FULL") == "1" {
		counts = []int{64, 1024}
	}
	for _, partitions := range counts {
		SimulateCase(t, partitions, func(t *testing.T) {
			n, ctx := nodeWithPartitions(t, partitions), t.Context()
			from, to := DirIn(t, n, BoxRoot(t, n), "from", 1), DirIn(t, n, BoxRoot(t, n), "to", 2)
			DirIn(t, n, DirIn(t, n, from, "a", 3), "below", 4)
			time.Sleep(time.Second) // for the mkdirs to finish
			wantEntries := func(what string, want int64, rename func() error) {
				var got atomic.Int64
				stop := InterceptEntries(t, n, func(id object.PartitionID, _ *namespace.Command) error {
					if got.Add(1); id == object.Control || id > 4 {
						t.Errorf("%s involves partition %d", what, id)
					}
					return nil
				})
				Must(t, rename())
				if stop(); got.Load() != want {
					t.Errorf("with %d partitions, %s takes %d entries, want %d", partitions, what, got.Load(), want)
				}
			}
			wantEntries("a rename", 5, func() error { return n.Rename(ctx, from, "a", from, "b", replication.RenameFlags{}) })
			wantEntries("a move", 6, func() error { return n.Rename(ctx, from, "b", to, "c", replication.RenameFlags{}) })
			MustPut(t, n, "to/c/below/key", nil)
			wantEntries("a rename with a dependent", 6, func() error { return n.RenameObject(ctx, "box", "to/c/", "box", "to/d/", replication.RenameFlags{}) })
		})
	}
}

// The entry of a PUT arrives after the rename of a directory above it: at once, and after its partition
// has long ceased to be a dependent.
func TestDelayedPutIsFencedByARename(t *testing.T) {
	for _, delay := range []time.Duration{0, 3 * paths.DependentAge} {
		for _, key := range []string{"a/key", "a/b/key", "a/b/c/key"} {
			SimulateCase(t, fmt.Sprint(key, " after ", delay), func(t *testing.T) {
				n, ctx := NewNode(t)
				root := BoxRoot(t, n)
				DirIn(t, n, DirIn(t, n, DirIn(t, n, root, "a", 1), "b", 2), "c", 3)
				var late *namespace.Command
				var at object.PartitionID
				stop := InterceptEntries(t, n, func(id object.PartitionID, cmd *namespace.Command) error {
					if cmd.Put == nil {
						return nil
					}
					late, at = cmd, id
					return object.Errorf(object.KindTimeout, "the entry is on its way")
				})
				_, err := n.Put(ctx, "box", key, strings.NewReader(""), replication.PutOptions{})
				assert.Kind(t, err, object.KindTimeout)
				stop()
				time.Sleep(delay)
				Must(t, n.Rename(ctx, root, "a", root, "z", replication.RenameFlags{}))

				entry, err := late.Encode()
				Must(t, err)
				if r, err := n.Parts.Coord.Access.Propose(ctx, at, entry); err != nil || !r.Again {
					t.Errorf("%s, delayed by %v: %+v, %v", key, delay, r, err)
				}
				if size := SizeAt(t, n, "z"+key[1:]); size != -1 {
					t.Errorf("%s, delayed by %v, has appeared below the new name", key, delay)
				}
			})
		}
	}
}

func TestRenameNeedsOnlyRecentlyUsedPartitions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		top := DirIn(t, n, BoxRoot(t, n), "top", 1)
		home := BoxRoot(t, n).Partition()
		free := slices.DeleteFunc([]object.PartitionID{3, 4, 5, 6}, func(id object.PartitionID) bool { return id == home })
		old, recent := free[0], free[1]
		a, target := DirIn(t, n, top, "a", 2), DirIn(t, n, top, "target", 1)
		DirIn(t, n, a, "old", old)
		DirIn(t, n, a, "recent", recent)
		MustPut(t, n, "top/a/old/key", nil)
		time.Sleep(3 * paths.DependentAge)
		MustPut(t, n, "top/a/recent/key", nil)

		down := func(id object.PartitionID) {
			n.Parts.Coord.Partitions()[id].Local().Group.Fail(errors.New("the test has stopped it"))
		}
		for id := range n.Parts.Coord.PartitionIDs(txn.FirstData) {
			if !slices.Contains([]object.PartitionID{1, 2, recent, home}, id) {
				down(id)
			}
		}
		Must(t, n.RenameObject(ctx, "box", "top/a/", "box", "top/b/", replication.RenameFlags{}))
		Must(t, n.Rename(ctx, top, "b", target, "c", replication.RenameFlags{}))

		down(recent)
		if err := n.Rename(ctx, target, "c", target, "d", replication.RenameFlags{}); err == nil || types.IsIndeterminate(err) {
			t.Errorf("a rename that cannot fence a dependent: %v", err)
		}
		if c, err := n.Lookup(ctx, target, "c"); err != nil || c.ID != a || c.Parent != target {
			t.Errorf("after the failed rename: %+v, %v", c, err)
		}
	})
}

func TestRenamesInDifferentParentsRunConcurrently(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		slow, quick := Mkdirs(t, n, "p", "slow"), Mkdirs(t, n, "r", "quick")
		p, q, r, s := Mkdirs(t, n, "p"), Mkdirs(t, n, "q"), Mkdirs(t, n, "r"), Mkdirs(t, n, "s")
		InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if d := cmd.Decide; d != nil && d.PutDentry != nil && d.PutDentry.Inode == slow {
				began := time.Now()
				Must(t, errors.Join(n.Rename(ctx, r, "quick", r, "renamed", replication.RenameFlags{}), n.Rename(ctx, r, "renamed", s, "moved", replication.RenameFlags{})))
				if waited := time.Since(began); waited > 100*time.Millisecond {
					t.Errorf("the other renames waited %v", waited)
				}
			}
			return nil
		})
		Must(t, n.Rename(ctx, p, "slow", q, "slow", replication.RenameFlags{}))
		if Mkdirs(t, n, "q", "slow") != slow || Mkdirs(t, n, "s", "moved") != quick {
			t.Error("a directory is not under its new name")
		}
	})
}

// slowMove moves p/dir to q through the first of three nodes, and calls meanwhile with the second when
// only the decision is missing. That follows a second later. It fails if anything aborts a transaction.
func slowMove(t *testing.T, meanwhile func(n *Node, p, q, dir object.InodeID)) {
	nodes, ctx := ThreeNodes(t), t.Context()
	_, err := nodes[0].CreateBucket(ctx, "box", "me")
	Must(t, err)
	AwaitThreeReplicas(t, nodes[0])
	p, q, dir := Mkdirs(t, nodes[0], "p"), Mkdirs(t, nodes[0], "q"), Mkdirs(t, nodes[0], "p", "dir")
	Mkdirs(t, nodes[0], "p", "dir", "a")
	Mkdirs(t, nodes[0], "p", "dir", "b")
	time.Sleep(time.Second) // lets the last mkdir finish
	var other sync.WaitGroup
	var once sync.Once
	for _, n := range nodes {
		InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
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
	err = nodes[0].Rename(ctx, p, "dir", q, "dir", replication.RenameFlags{})
	other.Wait()
	Must(t, err)
}

func TestRenameBelowAMovingDirectoryDoesNotWait(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		slowMove(t, func(n *Node, _, _, dir object.InodeID) {
			began := time.Now()
			b, err := n.Lookup(t.Context(), dir, "b")
			if err == nil {
				err = n.Rename(t.Context(), dir, "a", b.ID, "a", replication.RenameFlags{})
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
			if err := n.RenameObject(t.Context(), "box", "p/dir/a/", "box", "a/", replication.RenameFlags{}); !object.IsKind(err, object.KindNotFound) {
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
				err = n.Rename(t.Context(), b.Root, "q", dir, "q", replication.RenameFlags{})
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
		nodes, ctx := ThreeNodes(t), t.Context()
		n, other := nodes[0], nodes[1]
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, n)
		root := Mkdirs(t, n)
		for name, rename := range map[string]func(to string) error{
			"by key": func(to string) error {
				return n.RenameObject(ctx, "box", "source/", "box", to+"/", replication.RenameFlags{})
			},
			"by inode": func(to string) error { return n.Rename(ctx, root, "source", root, to, replication.RenameFlags{}) },
		} {
			Mkdirs(t, other, "source")
			Mkdirs(t, other, name)
			var raced atomic.Bool
			stop := InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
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
		nodes, ctx := ThreeNodes(t), t.Context()
		buckets := [2]string{"box", "other"}
		for _, name := range buckets {
			_, err := nodes[0].CreateBucket(ctx, name, "me")
			Must(t, err)
		}
		AwaitThreeReplicas(t, nodes[0])
		for _, dir := range []string{"a", "b", "c"} {
			Mkdirs(t, nodes[0], dir)
		}
		for i, n := range nodes {
			InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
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
			return n.RenameObject(ctx, buckets[round%2], key(round), buckets[1-round%2], key(round+1), replication.RenameFlags{})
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
			Must(t, move(nodes[1], "c/", round))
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
		nodes, ctx := ThreeNodes(t), t.Context()
		_, err := nodes[0].CreateBucket(ctx, "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, nodes[0])
		root := BoxRoot(t, nodes[0])
		const rounds = 12
		for round := range rounds {
			var dirs [3]object.InodeID
			name := func(i int) string { return fmt.Sprint(round, "-", i) }
			for i := range dirs {
				dirs[i] = Mkdirs(t, nodes[0], name(i))
			}
			var movers sync.WaitGroup
			var moved atomic.Int64
			for i, n := range nodes {
				movers.Go(func() {
					err := Resend(ctx, NewToken(), func(ctx context.Context) error {
						return n.Rename(ctx, root, name(i), dirs[(i+1)%3], "below", replication.RenameFlags{})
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
				Must(t, nodes[2].Close())
			}
			if movers.Wait(); moved.Load() == 3 || round < rounds-1 && moved.Load() != 2 {
				t.Errorf("round %d: %d of 3 moves succeeded", round, moved.Load())
			}
			for _, dir := range dirs {
				Eventually(t, "a way to the root", func() error {
					_, err := nodes[0].Parts.Paths.BucketRoot(ctx, dir)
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
		cfg, ctx := NewConfig(t), t.Context()
		n := nodeWithoutPathEpochs(t, cfg)
		root := BoxRoot(t, n)
		DirIn(t, n, DirIn(t, n, root, "first", 1), "b", 2)
		MustPut(t, n, "first/b/kept", nil)
		time.Sleep(time.Minute)
		Must(t, n.Rename(ctx, root, "first", root, "a", replication.RenameFlags{}))
		before, err := n.Stat(ctx, "box", "a/b/kept")
		Must(t, err)
		old, err := n.Parts.Paths.Locate(ctx, "box", "a/b/key")
		Must(t, err)
		Must(t, n.Close())

		n = OpenNode(t, cfg)
		WaitFor(t, "path epochs", func() bool {
			epoch, err := n.Parts.Paths.CurrentEpoch(ctx)
			return err == nil && epoch >= namespace.LocalEpoch
		})
		if after, err := n.Stat(ctx, "box", "a/b/kept"); err != nil || after.Inode.LastModified() != before.Inode.LastModified() {
			t.Errorf("the time of the earlier rename is lost: %+v, %v", after.Inode, err)
		}
		Must(t, n.Rename(ctx, root, "a", root, "z", replication.RenameFlags{}))
		_, err = n.Parts.Coord.Commit(ctx, txn.Mutation{}.Via(old.Via), old.Dir.Partition(),
			&namespace.Command{Put: &namespace.Put{Dir: old.Dir, Name: old.Name, Node: object.Inode{Type: object.TypeRegular}}})
		if !errors.Is(err, txn.ErrAgain) {
			t.Errorf("a put that was resolved before the upgrade: %v", err)
		}
	})
}

// TestLoserOfTwoRenamesSeesTheWinner: another client renames the directory first, and leaves a file at its name.
func TestLoserOfTwoRenamesSeesTheWinner(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := Mkdirs(t, n)
		Mkdirs(t, n, "dir")
		var first atomic.Bool
		var file object.InodeID
		defer Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			if cmd.Prepare != nil && first.CompareAndSwap(false, true) {
				Must(t, n.Rename(ctx, root, "dir", root, "won", replication.RenameFlags{Whiteout: true}))
				left, err := n.Lookup(ctx, root, "dir")
				Must(t, err)
				file = left.ID
			}
			return send()
		})()
		Must(t, n.Rename(ctx, root, "dir", root, "lost", replication.RenameFlags{}))
		if got, err := n.Lookup(ctx, root, "lost"); err != nil || got.ID != file {
			t.Errorf("the second rename has moved %+v, %v", got, err)
		}
	})
}

// TestTwoExchangesOfAFileAndADirectory: the names have swapped their types when the second one prepares.
func TestTwoExchangesOfAFileAndADirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, dir := Mkdirs(t, n), Mkdirs(t, n, "dir")
		NewFile(t, n, root, "file", "")
		exchange := func() { Must(t, n.Rename(ctx, root, "file", root, "dir", replication.RenameFlags{Exchange: true})) }
		var first atomic.Bool
		defer Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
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
		n, ctx := NewNode(t)
		root := Mkdirs(t, n)
		Mkdirs(t, n, "dir2")
		NewFile(t, n, root, "file2", "")
		for name, id := range map[string]object.InodeID{"dir": Mkdirs(t, n, "dir"), "file": NewFile(t, n, root, "file", "").ID} {
			exchange := func() { Must(t, n.Rename(ctx, root, name, root, name+"2", replication.RenameFlags{Exchange: true})) }
			n.Parts.Coord.Hooks.BetweenReads.Store(new(func() {
				n.Parts.Coord.Hooks.BetweenReads.Store(nil)
				exchange()
			}))
			exchange()
			if got, err := n.Lookup(ctx, root, name); err != nil || got.ID != id {
				t.Errorf("after two exchanges, %q has %+v, %v", name, got, err)
			}
		}
	})
}
