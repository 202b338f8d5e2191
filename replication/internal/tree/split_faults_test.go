package tree_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These tests put a crash, a recovery or another client between two steps of a split or a rename.

// beginSplitOf stores so many keys in "box", and begins to split its root.
func beginSplitOf(t *testing.T, n *Node, count int) (root *object.Inode, names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%02d", i))
		MustPut(t, n, names[i], nil)
	}
	id := BoxRoot(t, n)
	Must(t, n.Parts.Splitter.Begin(t.Context(), id, PartitionsApart(n, id, 3)))
	return AttrOf(t, n, id), names
}

// A fragment has received steps that its source knows nothing of, as if that had lost its last entries.
func TestSplitKeepsTheNamesOfASourceThatLostSteps(t *testing.T) {
	for ahead := 1; ahead <= 2; ahead++ {
		SimulateCase(t, ahead, func(t *testing.T) {
			n, ctx := NewNode(t)
			root, want := beginSplitOf(t, n, 12)
			for step, bound := range []object.NameBound{{Before: "5"}, {All: true}}[2-ahead:] {
				Must(t, ApplySplit(t, n, namespace.SplitOp{Dir: root.Split.Fragments[0], Step: uint64(step + 1), Receive: &namespace.MovingNames{Through: bound}}))
			}
			if ahead == 2 {
				Must(t, ApplySplit(t, n, namespace.SplitOp{Dir: root.ID, Step: 1, Lock: true}))
				assert.Kind(t, n.Parts.Coord.CompleteStep(ctx, root.ID), object.KindCorrupt)
			}
			Must(t, n.Parts.Splitter.Resume(ctx, root.ID))
			if got := ListKeys(t, n, replication.ListOptions{}); !slices.Equal(got, want) {
				t.Errorf("the keys are %q, want %q", got, want)
			}
			CheckWholeAtRest(t, n)
		})
	}
}

func TestRepairDropsManyCopiesInSeveralEntries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		dir := Mkdirs(t, n, "dir")
		var names []string
		for i := range 300 {
			names = append(names, fmt.Sprint(i))
		}
		linkMany(t, n, dir, names)
		Must(t, n.Parts.Splitter.Begin(ctx, dir, PartitionsApart(n, dir, 2)))
		CopyAhead(t, n, AttrOf(t, n, dir))
		Must(t, n.Parts.Coord.RepairFragments(ctx, dir))
		CheckWholeAtRest(t, n) // a copy that is left would be a link too many
	})
}

func TestNameRemovedAfterARecoveryDoesNotReturn(t *testing.T) {
	for levels := range 3 {
		SimulateCase(t, levels, func(t *testing.T) {
			n, ctx := NewNode(t)
			dir, names := LoseSplit(t, n, "dir", []object.PartitionID{1, 2, 3}, levels)
			Must(t, n.Rmdir(ctx, dir, "sub"))
			contents := map[string]string{}
			for i, name := range names {
				switch {
				case i < 4:
					Must(t, n.Unlink(ctx, dir, name))
				case i < 8:
					Must(t, n.Rename(ctx, dir, name, dir, "renamed-"+name, replication.RenameFlags{}))
					contents["renamed-"+name] = name
				default:
					contents[name] = name
				}
			}
			Must(t, n.Parts.Coord.RepairFragments(ctx, dir))
			Must(t, ApplySplit(t, n, namespace.SplitOp{Dir: dir, Step: 1, Lock: true, Names: 3}))
			Must(t, n.Parts.Coord.CompleteStep(ctx, dir))
			if got := namesIn(t, n, dir, 100, func() {}); len(slices.Compact(slices.Clone(got))) != len(got) || !slices.Contains(got, "old9") {
				t.Errorf("after the first step the names are %q", got)
			}
			Must(t, n.Parts.Splitter.Resume(ctx, dir))
			Must(t, n.Parts.Coord.RepairFragments(ctx, dir))
			if got, want := namesIn(t, n, dir, 100, func() {}), slices.Sorted(maps.Keys(contents)); !slices.Equal(got, want) {
				t.Fatalf("the names are %q, want %q", got, want)
			}
			for name, want := range contents {
				if got := string(MustGet(t, n, "dir/"+name)); got != want {
					t.Errorf("%s has %q, want %q", name, got, want)
				}
			}
			CheckWholeAtRest(t, n)
		})
	}
}

func TestSplitDirectoryOutlivesAFragment(t *testing.T) {
	for _, fault := range []string{"behind", "missing, listed", "missing, read"} {
		SimulateCase(t, fault, func(t *testing.T) {
			n, ctx := NewNode(t)
			root, names := beginSplitOf(t, n, 12)
			lost := root.Split.Fragments[0]
			stop := Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
				if cmd.Split != nil && cmd.Split.Dir == lost {
					return &namespace.Result{}, nil // acknowledged, and then lost
				}
				return send()
			})
			Must(t, n.Parts.Splitter.Resume(ctx, root.ID))
			stop()
			if fault != "behind" {
				_, err := n.Parts.Coord.Transact(ctx, txn.Mutation{}, txn.Transaction{Decider: lost.Partition(),
					Operations: []txn.Operation{{Partition: lost.Partition(), Do: namespace.Half{Dead: &namespace.Dead{Dir: lost}}}},
					Decide:     func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{DropRefs: &namespace.DropRefs{}} }})
				Must(t, err)
			}
			if fault == "missing, read" {
				AttrOf(t, n, root.ID)
			}
			want := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return namespace.FragmentFor(root.Split, name) == lost })
			if got := ListKeys(t, n, replication.ListOptions{}); !slices.Equal(got, want) || len(want) == len(names) {
				t.Errorf("the keys are %q, want %q", got, want)
			}
			for _, name := range names {
				MustPut(t, n, name, nil)
			}
			if got := ListKeys(t, n, replication.ListOptions{}); !slices.Equal(got, names) {
				t.Errorf("after storing all again, the keys are %q", got)
			}
		})
	}
}

func TestLateStepOfASplitIsNoError(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, _ := beginSplitOf(t, n, 6)
		Must(t, ApplySplit(t, n, namespace.SplitOp{Dir: root.ID, Step: 1, Lock: true, Names: 2}))
		var first atomic.Bool
		InterceptEntries(t, n, func(object.PartitionID, *namespace.Command) error {
			if first.CompareAndSwap(false, true) {
				return n.Parts.Splitter.Resume(ctx, root.ID)
			}
			return nil
		})
		Must(t, n.Parts.Coord.CompleteStep(ctx, root.ID))
		if split := AttrOf(t, n, root.ID).Split; split.Steps != 2 || !split.Moved.All {
			t.Errorf("the split is at %+v", split)
		}
	})
}

func TestSplitWaitsForAFullNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, _ := beginSplitOf(t, n, 2)
		n.Parts.DiskMonitor.AtReserve.Store(true)
		assert.Kind(t, n.Parts.Splitter.Resume(ctx, root.ID), object.KindNoSpace)
		if split := AttrOf(t, n, root.ID).Split; split.Moving != nil || split.Steps > 0 {
			t.Errorf("the split is at %+v", split)
		}
		n.Parts.DiskMonitor.AtReserve.Store(false)
		Must(t, n.Parts.Splitter.Resume(ctx, root.ID))
	})
}

// The receiver refuses a key until its first event has backed off for far longer than the second.
func TestEventsOfAKeyStayInOrderAcrossPartitions(t *testing.T) {
	for _, change := range []string{"split", "rename"} {
		SimulateCase(t, change, func(t *testing.T) {
			n, ctx := NewNode(t)
			root, r := BoxRoot(t, n), NewReceiver(t)
			DirIn(t, n, root, "apart", PartitionsApart(n, root, 1)[0])
			refuse := func(key string) {
				r.Mu.Lock()
				defer r.Mu.Unlock()
				r.Refuse = key
			}
			refuse("key")
			r.Tell(t, n, "box", nil)
			MustPut(t, n, "key", []byte("1"))
			time.Sleep(20 * time.Second)
			if change == "split" {
				SplitApart(t, n, root)
				Must(t, n.Delete(ctx, "box", "key", replication.Conditions{}))
				MustPut(t, n, "other", []byte("1"))
				r.Wait(t, "ObjectCreated:Put other 1")
			} else {
				Must(t, n.RenameObject(ctx, "box", "key", "box", "apart/other", replication.RenameFlags{}))
				r.Wait(t, "ObjectCreated:Copy apart/other 1")
			}
			refuse("")
			time.Sleep(3 * time.Minute)
			r.Mu.Lock()
			defer r.Mu.Unlock()
			if want := []string{"ObjectCreated:Put key 1", "ObjectRemoved:Delete key"}; !slices.Equal(r.Events, want) {
				t.Errorf("the events are %q, want %q", r.Events, want)
			}
			if change != "split" {
				return
			}
			r.Mu.Unlock()
			defer r.Mu.Lock()
			fragment := MustPut(t, n, "key", nil).Inode.ID.Partition()
			WaitFor(t, "the backlog to be forgotten", func() (gone bool) {
				Must(t, n.Parts.Coord.InView(ctx, fragment, func(v *namespace.View) error {
					list, err := v.Backlogs(root)
					gone = len(list) == 0
					return err
				}))
				return gone
			})
		})
	}
}

// The receiver refuses a key while its name is in one partition, and its next event is made in another.
func TestEventsOfAKeyAreInThePartitionOfItsName(t *testing.T) {
	for _, change := range []string{"exchange", "write"} {
		SimulateCase(t, change, func(t *testing.T) {
			n, ctx := NewNode(t)
			root, r := BoxRoot(t, n), NewReceiver(t)
			DirIn(t, n, root, "apart", PartitionsApart(n, root, 1)[0])
			file := MustPut(t, n, "apart/other", []byte("22")).Inode.ID
			r.Refuse = "key"
			r.Tell(t, n, "box", nil)
			MustPut(t, n, "key", []byte("1"))
			time.Sleep(20 * time.Second)
			want := []string{"ObjectCreated:Put key 1", "ObjectCreated:Copy key 2"}
			if change == "exchange" {
				Must(t, n.RenameObject(ctx, "box", "key", "box", "apart/other", replication.RenameFlags{Exchange: true}))
			} else {
				Must(t, n.RenameObject(ctx, "box", "apart/other", "box", "key", replication.RenameFlags{}))
				time.Sleep(time.Minute)
				WriteAt(t, n, file, 0, []byte("333"))
				time.Sleep(12 * time.Second)
				want = append(want, "ObjectCreated:Put key 3")
			}
			r.Mu.Lock()
			r.Refuse = ""
			r.Mu.Unlock()
			time.Sleep(5 * time.Minute)
			r.Mu.Lock()
			defer r.Mu.Unlock()
			if got := slices.DeleteFunc(r.Events, func(e string) bool { return !strings.Contains(e, " key ") }); !slices.Equal(got, want) {
				t.Errorf("the events are %q, want %q", got, want)
			}
		})
	}
}

func TestListingDuringASplitShowsOneInstant(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		dir := Mkdirs(t, n, "d")
		Mkdirs(t, n, "e")
		MustPut(t, n, "d/old", nil)
		Must(t, n.Parts.Splitter.Begin(ctx, dir, PartitionsApart(n, dir, 3)))
		var reads atomic.Int64
		n.Parts.Coord.Hooks.BetweenReads.Store(new(func() {
			if reads.Add(1) == 2 { // between the directory and its fragments
				Must(t, errors.Join(n.Parts.Splitter.Resume(ctx, dir), n.Delete(ctx, "box", "d/old", replication.Conditions{})))
				MustPut(t, n, "e/new", nil)
			}
		}))
		if got := ListKeys(t, n, replication.ListOptions{}); !slices.Equal(got, []string{"d/", "e/", "e/new"}) {
			t.Errorf("the keys are %q", got)
		}
	})
}

func TestFragmentTellsListingsOfAReplacedDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		dir, from := Mkdirs(t, n, "dir"), Mkdirs(t, n, "from")
		Mkdirs(t, n, "from", "sub")
		SplitApart(t, n, dir)
		fragment := namespace.FragmentFor(AttrOf(t, n, dir).Split, "sub")
		DirIn(t, n, dir, "sub", fragment.Partition())
		before := AttrOf(t, n, fragment).NameChanges
		Must(t, n.Rename(ctx, from, "sub", dir, "sub", replication.RenameFlags{}))
		if AttrOf(t, n, fragment).NameChanges == before {
			t.Error("a listing that has read the empty directory would not read again")
		}
	})
}

func TestVersionedUnlinkIsRoutedAgainAfterASplit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		dir := Mkdirs(t, n, "dir")
		MustPut(t, n, "dir/file", nil)
		SplitApart(t, n, dir)
		AttrOf(t, n, dir) // the node learns of the split
		_, err := n.Parts.Pipeline.Attempt(ctx, txn.Mutation{}, pipeline.Step{Step: namespace.Step{Unlink: &namespace.Unlink{Dir: dir, Name: "file", Mount: true}}})
		if !errors.Is(err, txn.ErrAgain) {
			t.Errorf("an unlink that was routed before: %v", err)
		}
	})
}

func TestRetryPassesAttributesOnToTheFragments(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		dir, token := Mkdirs(t, n, "dir"), NewToken()
		SplitApart(t, n, dir)
		stop := InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if cmd.Decide != nil {
				return errors.New("the node has crashed")
			}
			return nil
		})
		for _, token.Retry = range []bool{false, true} {
			_, err := n.SetAttr(replication.WithToken(ctx, token), dir, replication.SetAttr{Mode: new(uint32(0o2775)), GID: new(uint32(7))})
			Must(t, err)
			stop()
		}
		if file := AttrOf(t, n, CreateIn(t, n, dir, "file", replication.NewNode{Type: object.TypeRegular})); file.GID != 7 {
			t.Errorf("a new file has group %d", file.GID)
		}
	})
}

func TestRetryFindsItsResultInARemovedSplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx, token := NewConfig(t), t.Context(), NewToken()
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		dir := Mkdirs(t, n, "dir")
		SplitApart(t, n, dir)
		CreateIn(t, n, dir, "file", replication.NewNode{Type: object.TypeRegular})
		Must(t, n.Unlink(replication.WithSameInodes(replication.WithToken(ctx, token)), dir, "file"))
		Must(t, errors.Join(n.Rmdir(ctx, BoxRoot(t, n), "dir"), n.Close()))
		token.Retry = true
		Must(t, OpenNode(t, cfg).Unlink(replication.WithSameInodes(replication.WithToken(ctx, token)), dir, "file"))
	})
}

func TestRefusalByKeyIsCheckedAgainstRenames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		for _, dir := range []string{"a", "b"} {
			Mkdirs(t, n, dir)
			MustPut(t, n, dir+"/key", nil)
		}
		_, err := n.Parts.Paths.ChangeAt(ctx, "box", "a/key", func(p *paths.Location) (*namespace.Result, error) {
			Must(t, n.RenameObject(ctx, "box", "a/", "box", "b/", replication.RenameFlags{Exchange: true}))
			Must(t, n.Delete(ctx, "box", "b/key", replication.Conditions{}))
			return n.Parts.Pipeline.Attempt(ctx, txn.Mutation{}, pipeline.Step{Step: namespace.Step{Unlink: &namespace.Unlink{Dir: p.Dir, Name: p.Name}}, Location: p})
		})
		if !errors.Is(err, txn.ErrAgain) {
			t.Errorf("the delete of a key that existed throughout: %v", err)
		}
	})
}

func TestAliasIsResolvedInASplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		name := strings.Repeat("long", 70)
		want := MustPut(t, n, name, nil).Inode.ID
		SplitApart(t, n, BoxRoot(t, n))
		AttrOf(t, n, BoxRoot(t, n)) // the node learns of the split
		if got, err := n.Resolve(ctx, "box", escape.Alias(name, false)); err != nil || got.ID != want {
			t.Errorf("the alias leads to %+v, %v", got, err)
		}
	})
}

func TestMtimeDoesNotFallWhenASplitEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, names := beginSplitOf(t, n, 4)
		Must(t, ApplySplit(t, n, namespace.SplitOp{Dir: root.ID, Step: 1, Lock: true, Names: 2}))
		Must(t, n.Parts.Coord.CompleteStep(ctx, root.ID))
		for _, name := range []string{names[0], names[3]} { // in a fragment, and then in the directory
			time.Sleep(time.Second)
			Must(t, n.Unlink(ctx, root.ID, name))
		}
		want := AttrOf(t, n, root.ID).Mtime
		Must(t, n.Parts.Splitter.Resume(ctx, root.ID))
		if got := AttrOf(t, n, root.ID).Mtime; got != want {
			t.Errorf("the mtime went from %d to %d", want, got)
		}
	})
}

func TestQueuedUnlinkInASplitDirectoryCanBeRepeated(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		dir := Mkdirs(t, n, "dir")
		q := NewLogIn(t, n, dir)
		q.Send(q.File("file", "old"))
		unlink := q.Unlink("file")
		SplitApart(t, n, dir)
		AttrOf(t, n, dir) // the node learns of the split
		time.Sleep(time.Second)
		var interrupted atomic.Bool
		InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if cmd.Prepare != nil && cmd.Prepare.Halves[len(cmd.Prepare.Halves)-1].Hold != nil && interrupted.CompareAndSwap(false, true) {
				return txn.Again(errors.New("an older transaction takes precedence"))
			}
			return nil
		})
		q.Send(unlink)
		if got := VersionsOf(t, n, 10); !interrupted.Load() || !slices.Equal(got, []string{"dir/file!", "dir/file old"}) {
			t.Errorf("the versions are %q; interrupted: %t", got, interrupted.Load())
		}
		CheckWholeAtRest(t, n)
	})
}

func TestImplicitDirectoryGoesWhileItsNameIsLocked(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "implicit/key", nil)
		root, _ := beginSplitOf(t, n, 0)
		Must(t, ApplySplit(t, n, namespace.SplitOp{Dir: root.ID, Step: 1, Lock: true}))
		Must(t, n.Delete(ctx, "box", "implicit/key", replication.Conditions{}))
		if names := namesIn(t, n, root.ID, 10, func() {}); len(names) > 0 {
			t.Errorf("%q is left", names)
		}
	})
}
