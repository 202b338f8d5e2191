package replication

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
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These tests put a crash, a recovery or another client between two steps of a split or a rename.

func applySplit(t *testing.T, n *Node, op namespace.SplitOp) error {
	_, err := n.coord.Apply(t.Context(), op.Dir.Partition(), &namespace.Command{Split: &op})
	return err
}

// beginSplitOf stores so many keys in "box", and begins to split its root.
func beginSplitOf(t *testing.T, n *Node, count int) (root *object.Inode, names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%02d", i))
		mustPut(t, n, names[i], nil)
	}
	id := boxRoot(t, n)
	must(t, n.splitter.Begin(t.Context(), id, partitionsApart(n, id, 3)))
	return attrOf(t, n, id), names
}

// useRepair leaves a directory in "box" that was split with a backlog, and with a fragment that was ahead.
func useRepair(t *testing.T, n *Node) {
	ctx, root := t.Context(), boxRoot(t, n)
	dirIn(t, n, root, "source", 2)
	dir := dirIn(t, n, root, "repaired", 1)
	for _, key := range []string{"source/a", "repaired/b", "repaired/c", "repaired/d"} {
		mustPut(t, n, key, nil)
	}
	mut := txn.Mutation{Notices: []namespace.Notice{{Bucket: root, Key: "source/a", Event: webhooks.EventDelete},
		{Bucket: root, Key: "repaired/a", Event: webhooks.EventCopy}}}
	must(t, n.rename.RenameObject(ctx, mut, "box", "source/a", "box", "repaired/a", RenameFlags{}))
	must(t, n.splitter.Begin(ctx, dir, []object.PartitionID{1, 2}))
	ahead := namespace.SplitOp{Dir: attrOf(t, n, dir).Split.Fragments[1], Step: 1, Receive: &namespace.MovingNames{Through: object.NameBound{All: true}}}
	must(t, errors.Join(applySplit(t, n, ahead), applySplit(t, n, namespace.SplitOp{Dir: dir, Step: 1, Lock: true, Names: 2}), n.splitter.Resume(ctx, dir)))
}

// A fragment has received steps that its source knows nothing of, as if that had lost its last entries.
func TestSplitKeepsTheNamesOfASourceThatLostSteps(t *testing.T) {
	for ahead := 1; ahead <= 2; ahead++ {
		simulateCase(t, ahead, func(t *testing.T) {
			n, ctx := newNode(t)
			root, want := beginSplitOf(t, n, 12)
			for step, bound := range []object.NameBound{{Before: "5"}, {All: true}}[2-ahead:] {
				must(t, applySplit(t, n, namespace.SplitOp{Dir: root.Split.Fragments[0], Step: uint64(step + 1), Receive: &namespace.MovingNames{Through: bound}}))
			}
			if ahead == 2 {
				must(t, applySplit(t, n, namespace.SplitOp{Dir: root.ID, Step: 1, Lock: true}))
				assert.Kind(t, n.coord.CompleteStep(ctx, root.ID), object.KindCorrupt)
			}
			must(t, n.splitter.Resume(ctx, root.ID))
			if got := keys(t, n, ListOptions{}); !slices.Equal(got, want) {
				t.Errorf("the keys are %q, want %q", got, want)
			}
			checkWholeAtRest(t, n)
		})
	}
}

// copyAhead gives the fragments all names of their source, as if that had lost the entries of the step.
func copyAhead(t *testing.T, n *Node, source *object.Inode) {
	locked, split := *source, *source.Split
	locked.Split, split.Moving = &split, &object.NameBound{All: true}
	var shares []namespace.MovingNames
	must(t, n.coord.InView(t.Context(), source.ID.Partition(), func(v *namespace.View) (err error) {
		shares, err = v.MovingNames(&locked)
		return err
	}))
	for i, fragment := range split.Fragments {
		must(t, applySplit(t, n, namespace.SplitOp{Dir: fragment, Step: split.Steps + 1, Receive: &shares[i]}))
	}
}

// loseSplit leaves a directory in "box" that has lost the steps of its split. Its first fragment was split
// so many times since, and has had new files before each. It returns the names of all files.
func loseSplit(t *testing.T, n *Node, name string, partitions []object.PartitionID, levels int) (dir object.InodeID, names []string) {
	ctx := t.Context()
	dir = mkdirs(t, n, name)
	mkdirs(t, n, name, "sub")
	for i := range 12 {
		names = append(names, fmt.Sprint("old", i))
		mustPut(t, n, name+"/"+names[i], []byte(names[i]))
	}
	must(t, n.splitter.Begin(ctx, dir, partitions))
	source := attrOf(t, n, dir)
	copyAhead(t, n, source)
	for level, fragment := 0, source.Split.Fragments[0]; level <= levels; level++ {
		for i := range 6 {
			names = append(names, fmt.Sprint("new", 10*level+i))
			file := names[len(names)-1]
			_, err := n.CreateWith(ctx, namespace.FragmentFor(source.Split, file), file, NewNode{}, strings.NewReader(file), WriteOptions{Size: int64(len(file))})
			must(t, err)
		}
		if level < levels {
			must(t, n.splitter.Split(ctx, fragment, partitions[:2]))
			fragment = attrOf(t, n, fragment).Split.Fragments[0]
		}
	}
	return dir, names
}

func useLostSplit(t *testing.T, n *Node) {
	dir, names := loseSplit(t, n, "lost", []object.PartitionID{1, 2}, 1)
	must(t, errors.Join(n.Unlink(t.Context(), dir, names[0]), n.splitter.Resume(t.Context(), dir)))
}

// useForeignEvents leaves the events of an exchange between partitions, and of a write that follows it.
func useForeignEvents(t *testing.T, n *Node) {
	ctx, root := t.Context(), boxRoot(t, n)
	one, two := dirIn(t, n, root, "one", 1), dirIn(t, n, root, "two", 2)
	file := mustPut(t, n, "one/a", nil).Inode.ID
	mustPut(t, n, "two/b", nil)
	r := newReceiver(t)
	r.tell(t, n, "box", nil)
	must(t, n.Rename(ctx, one, "a", two, "b", RenameFlags{Exchange: true}))
	writeAt(t, n, file, 0, []byte("1"))
	time.Sleep(20 * time.Second)
	must(t, n.SetWebhook(ctx, "box", nil))
}

func TestRepairDropsManyCopiesInSeveralEntries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		dir := mkdirs(t, n, "dir")
		var names []string
		for i := range 300 {
			names = append(names, fmt.Sprint(i))
		}
		linkMany(t, n, dir, names)
		must(t, n.splitter.Begin(ctx, dir, partitionsApart(n, dir, 2)))
		copyAhead(t, n, attrOf(t, n, dir))
		must(t, n.coord.RepairFragments(ctx, dir))
		checkWholeAtRest(t, n) // a copy that is left would be a link too many
	})
}

func TestNameRemovedAfterARecoveryDoesNotReturn(t *testing.T) {
	for levels := range 3 {
		simulateCase(t, levels, func(t *testing.T) {
			n, ctx := newNode(t)
			dir, names := loseSplit(t, n, "dir", []object.PartitionID{1, 2, 3}, levels)
			must(t, n.Rmdir(ctx, dir, "sub"))
			contents := map[string]string{}
			for i, name := range names {
				switch {
				case i < 4:
					must(t, n.Unlink(ctx, dir, name))
				case i < 8:
					must(t, n.Rename(ctx, dir, name, dir, "renamed-"+name, RenameFlags{}))
					contents["renamed-"+name] = name
				default:
					contents[name] = name
				}
			}
			must(t, n.coord.RepairFragments(ctx, dir))
			must(t, applySplit(t, n, namespace.SplitOp{Dir: dir, Step: 1, Lock: true, Names: 3}))
			must(t, n.coord.CompleteStep(ctx, dir))
			if got := namesIn(t, n, dir, 100, func() {}); len(slices.Compact(slices.Clone(got))) != len(got) || !slices.Contains(got, "old9") {
				t.Errorf("after the first step the names are %q", got)
			}
			must(t, n.splitter.Resume(ctx, dir))
			must(t, n.coord.RepairFragments(ctx, dir))
			if got, want := namesIn(t, n, dir, 100, func() {}), slices.Sorted(maps.Keys(contents)); !slices.Equal(got, want) {
				t.Fatalf("the names are %q, want %q", got, want)
			}
			for name, want := range contents {
				if got := string(mustGet(t, n, "dir/"+name)); got != want {
					t.Errorf("%s has %q, want %q", name, got, want)
				}
			}
			checkWholeAtRest(t, n)
		})
	}
}

func TestSplitDirectoryOutlivesAFragment(t *testing.T) {
	for _, fault := range []string{"behind", "missing, listed", "missing, read"} {
		simulateCase(t, fault, func(t *testing.T) {
			n, ctx := newNode(t)
			root, names := beginSplitOf(t, n, 12)
			lost := root.Split.Fragments[0]
			stop := intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
				if cmd.Split != nil && cmd.Split.Dir == lost {
					return &namespace.Result{}, nil // acknowledged, and then lost
				}
				return send()
			})
			must(t, n.splitter.Resume(ctx, root.ID))
			stop()
			if fault != "behind" {
				_, err := n.coord.Transact(ctx, txn.Mutation{}, txn.Transaction{Decider: lost.Partition(),
					Operations: []txn.Operation{{Partition: lost.Partition(), Do: namespace.Half{Dead: &namespace.Dead{Dir: lost}}}},
					Decide:     func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{DropRefs: &namespace.DropRefs{}} }})
				must(t, err)
			}
			if fault == "missing, read" {
				attrOf(t, n, root.ID)
			}
			want := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return namespace.FragmentFor(root.Split, name) == lost })
			if got := keys(t, n, ListOptions{}); !slices.Equal(got, want) || len(want) == len(names) {
				t.Errorf("the keys are %q, want %q", got, want)
			}
			for _, name := range names {
				mustPut(t, n, name, nil)
			}
			if got := keys(t, n, ListOptions{}); !slices.Equal(got, names) {
				t.Errorf("after storing all again, the keys are %q", got)
			}
		})
	}
}

func TestLateStepOfASplitIsNoError(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root, _ := beginSplitOf(t, n, 6)
		must(t, applySplit(t, n, namespace.SplitOp{Dir: root.ID, Step: 1, Lock: true, Names: 2}))
		var first atomic.Bool
		interceptEntries(t, n, func(object.PartitionID, *namespace.Command) error {
			if first.CompareAndSwap(false, true) {
				return n.splitter.Resume(ctx, root.ID)
			}
			return nil
		})
		must(t, n.coord.CompleteStep(ctx, root.ID))
		if split := attrOf(t, n, root.ID).Split; split.Steps != 2 || !split.Moved.All {
			t.Errorf("the split is at %+v", split)
		}
	})
}

func TestSplitWaitsForAFullNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root, _ := beginSplitOf(t, n, 2)
		n.disks.AtReserve.Store(true)
		assert.Kind(t, n.splitter.Resume(ctx, root.ID), object.KindNoSpace)
		if split := attrOf(t, n, root.ID).Split; split.Moving != nil || split.Steps > 0 {
			t.Errorf("the split is at %+v", split)
		}
		n.disks.AtReserve.Store(false)
		must(t, n.splitter.Resume(ctx, root.ID))
	})
}

// The receiver refuses a key until its first event has backed off for far longer than the second.
func TestEventsOfAKeyStayInOrderAcrossPartitions(t *testing.T) {
	for _, change := range []string{"split", "rename"} {
		simulateCase(t, change, func(t *testing.T) {
			n, ctx := newNode(t)
			root, r := boxRoot(t, n), newReceiver(t)
			dirIn(t, n, root, "apart", partitionsApart(n, root, 1)[0])
			refuse := func(key string) {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.refuse = key
			}
			refuse("key")
			r.tell(t, n, "box", nil)
			mustPut(t, n, "key", []byte("1"))
			time.Sleep(20 * time.Second)
			if change == "split" {
				splitApart(t, n, root)
				must(t, n.Delete(ctx, "box", "key", Conditions{}))
				mustPut(t, n, "other", []byte("1"))
				r.wait(t, "ObjectCreated:Put other 1")
			} else {
				must(t, n.RenameObject(ctx, "box", "key", "box", "apart/other", RenameFlags{}))
				r.wait(t, "ObjectCreated:Copy apart/other 1")
			}
			refuse("")
			time.Sleep(3 * time.Minute)
			r.mu.Lock()
			defer r.mu.Unlock()
			if want := []string{"ObjectCreated:Put key 1", "ObjectRemoved:Delete key"}; !slices.Equal(r.events, want) {
				t.Errorf("the events are %q, want %q", r.events, want)
			}
			if change != "split" {
				return
			}
			r.mu.Unlock()
			defer r.mu.Lock()
			fragment := mustPut(t, n, "key", nil).Inode.ID.Partition()
			waitFor(t, "the backlog to be forgotten", func() (gone bool) {
				must(t, n.coord.InView(ctx, fragment, func(v *namespace.View) error {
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
		simulateCase(t, change, func(t *testing.T) {
			n, ctx := newNode(t)
			root, r := boxRoot(t, n), newReceiver(t)
			dirIn(t, n, root, "apart", partitionsApart(n, root, 1)[0])
			file := mustPut(t, n, "apart/other", []byte("22")).Inode.ID
			r.refuse = "key"
			r.tell(t, n, "box", nil)
			mustPut(t, n, "key", []byte("1"))
			time.Sleep(20 * time.Second)
			want := []string{"ObjectCreated:Put key 1", "ObjectCreated:Copy key 2"}
			if change == "exchange" {
				must(t, n.RenameObject(ctx, "box", "key", "box", "apart/other", RenameFlags{Exchange: true}))
			} else {
				must(t, n.RenameObject(ctx, "box", "apart/other", "box", "key", RenameFlags{}))
				time.Sleep(time.Minute)
				writeAt(t, n, file, 0, []byte("333"))
				time.Sleep(12 * time.Second)
				want = append(want, "ObjectCreated:Put key 3")
			}
			r.mu.Lock()
			r.refuse = ""
			r.mu.Unlock()
			time.Sleep(5 * time.Minute)
			r.mu.Lock()
			defer r.mu.Unlock()
			if got := slices.DeleteFunc(r.events, func(e string) bool { return !strings.Contains(e, " key ") }); !slices.Equal(got, want) {
				t.Errorf("the events are %q, want %q", got, want)
			}
		})
	}
}

func TestListingDuringASplitShowsOneInstant(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		dir := mkdirs(t, n, "d")
		mkdirs(t, n, "e")
		mustPut(t, n, "d/old", nil)
		must(t, n.splitter.Begin(ctx, dir, partitionsApart(n, dir, 3)))
		var reads atomic.Int64
		n.coord.Hooks.BetweenReads.Store(new(func() {
			if reads.Add(1) == 2 { // between the directory and its fragments
				must(t, errors.Join(n.splitter.Resume(ctx, dir), n.Delete(ctx, "box", "d/old", Conditions{})))
				mustPut(t, n, "e/new", nil)
			}
		}))
		if got := keys(t, n, ListOptions{}); !slices.Equal(got, []string{"d/", "e/", "e/new"}) {
			t.Errorf("the keys are %q", got)
		}
	})
}

func TestFragmentTellsListingsOfAReplacedDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		dir, from := mkdirs(t, n, "dir"), mkdirs(t, n, "from")
		mkdirs(t, n, "from", "sub")
		splitApart(t, n, dir)
		fragment := namespace.FragmentFor(attrOf(t, n, dir).Split, "sub")
		dirIn(t, n, dir, "sub", fragment.Partition())
		before := attrOf(t, n, fragment).NameChanges
		must(t, n.Rename(ctx, from, "sub", dir, "sub", RenameFlags{}))
		if attrOf(t, n, fragment).NameChanges == before {
			t.Error("a listing that has read the empty directory would not read again")
		}
	})
}

func TestVersionedUnlinkIsRoutedAgainAfterASplit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		dir := mkdirs(t, n, "dir")
		mustPut(t, n, "dir/file", nil)
		splitApart(t, n, dir)
		attrOf(t, n, dir) // the node learns of the split
		_, err := n.pipeline.Attempt(ctx, txn.Mutation{}, pipeline.Step{Step: namespace.Step{Unlink: &namespace.Unlink{Dir: dir, Name: "file", Mount: true}}})
		if !errors.Is(err, txn.ErrAgain) {
			t.Errorf("an unlink that was routed before: %v", err)
		}
	})
}

func TestRetryPassesAttributesOnToTheFragments(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		dir, token := mkdirs(t, n, "dir"), newToken()
		splitApart(t, n, dir)
		stop := interceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if cmd.Decide != nil {
				return errors.New("the node has crashed")
			}
			return nil
		})
		for _, token.Retry = range []bool{false, true} {
			_, err := n.SetAttr(WithToken(ctx, token), dir, SetAttr{Mode: new(uint32(0o2775)), GID: new(uint32(7))})
			must(t, err)
			stop()
		}
		if file := attrOf(t, n, createIn(t, n, dir, "file", NewNode{Type: object.TypeRegular})); file.GID != 7 {
			t.Errorf("a new file has group %d", file.GID)
		}
	})
}

func TestRetryFindsItsResultInARemovedSplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx, token := testConfig(t), t.Context(), newToken()
		n := openNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		must(t, err)
		dir := mkdirs(t, n, "dir")
		splitApart(t, n, dir)
		createIn(t, n, dir, "file", NewNode{Type: object.TypeRegular})
		must(t, n.Unlink(WithSameInodes(WithToken(ctx, token)), dir, "file"))
		must(t, errors.Join(n.Rmdir(ctx, boxRoot(t, n), "dir"), n.Close()))
		token.Retry = true
		must(t, openNode(t, cfg).Unlink(WithSameInodes(WithToken(ctx, token)), dir, "file"))
	})
}

func TestRefusalByKeyIsCheckedAgainstRenames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		for _, dir := range []string{"a", "b"} {
			mkdirs(t, n, dir)
			mustPut(t, n, dir+"/key", nil)
		}
		_, err := n.paths.ChangeAt(ctx, "box", "a/key", func(p *paths.Location) (*namespace.Result, error) {
			must(t, n.RenameObject(ctx, "box", "a/", "box", "b/", RenameFlags{Exchange: true}))
			must(t, n.Delete(ctx, "box", "b/key", Conditions{}))
			return n.pipeline.Attempt(ctx, txn.Mutation{}, pipeline.Step{Step: namespace.Step{Unlink: &namespace.Unlink{Dir: p.Dir, Name: p.Name}}, Location: p})
		})
		if !errors.Is(err, txn.ErrAgain) {
			t.Errorf("the delete of a key that existed throughout: %v", err)
		}
	})
}

func TestAliasIsResolvedInASplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		name := strings.Repeat("long", 70)
		want := mustPut(t, n, name, nil).Inode.ID
		splitApart(t, n, boxRoot(t, n))
		attrOf(t, n, boxRoot(t, n)) // the node learns of the split
		if got, err := n.Resolve(ctx, "box", escape.Alias(name, false)); err != nil || got.ID != want {
			t.Errorf("the alias leads to %+v, %v", got, err)
		}
	})
}

func TestMtimeDoesNotFallWhenASplitEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root, names := beginSplitOf(t, n, 4)
		must(t, applySplit(t, n, namespace.SplitOp{Dir: root.ID, Step: 1, Lock: true, Names: 2}))
		must(t, n.coord.CompleteStep(ctx, root.ID))
		for _, name := range []string{names[0], names[3]} { // in a fragment, and then in the directory
			time.Sleep(time.Second)
			must(t, n.Unlink(ctx, root.ID, name))
		}
		want := attrOf(t, n, root.ID).Mtime
		must(t, n.splitter.Resume(ctx, root.ID))
		if got := attrOf(t, n, root.ID).Mtime; got != want {
			t.Errorf("the mtime went from %d to %d", want, got)
		}
	})
}

func TestQueuedUnlinkInASplitDirectoryCanBeRepeated(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		dir := mkdirs(t, n, "dir")
		q := newQueue(t, n, dir)
		q.send(q.file("file", "old"))
		unlink := q.unlink("file")
		splitApart(t, n, dir)
		attrOf(t, n, dir) // the node learns of the split
		time.Sleep(time.Second)
		var interrupted atomic.Bool
		interceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if cmd.Prepare != nil && cmd.Prepare.Halves[len(cmd.Prepare.Halves)-1].Hold != nil && interrupted.CompareAndSwap(false, true) {
				return txn.Again(errors.New("an older transaction takes precedence"))
			}
			return nil
		})
		q.send(unlink)
		if got := versionsOf(t, n, 10); !interrupted.Load() || !slices.Equal(got, []string{"dir/file!", "dir/file old"}) {
			t.Errorf("the versions are %q; interrupted: %t", got, interrupted.Load())
		}
		checkWholeAtRest(t, n)
	})
}

func TestImplicitDirectoryGoesWhileItsNameIsLocked(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mustPut(t, n, "implicit/key", nil)
		root, _ := beginSplitOf(t, n, 0)
		must(t, applySplit(t, n, namespace.SplitOp{Dir: root.ID, Step: 1, Lock: true}))
		must(t, n.Delete(ctx, "box", "implicit/key", Conditions{}))
		if names := namesIn(t, n, root.ID, 10, func() {}); len(names) > 0 {
			t.Errorf("%q is left", names)
		}
	})
}
