package tree_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestRenameLeavesAWhiteout(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		UseWhiteouts(t, n)
		tr, flags := NewCrashTree(t, n, ""), replication.RenameFlags{Whiteout: true, UID: 3, GID: 4}
		events := Subscribe(t, n, nil)

		// A retry must not move the whiteout.
		first, retry := Attempts(ctx)
		Must(t, errors.Join(n.Rename(first, tr.A, "f", tr.B, "g", flags), n.Rename(retry, tr.A, "f", tr.B, "g", flags)))
		WantNames(t, n, tr.B, map[string]string{"g": "f1"})
		w, err := n.Lookup(ctx, tr.A, "f")
		if Must(t, err); !IsWhiteout(w) || w.UID != 3 || w.GID != 4 {
			t.Errorf("the whiteout is %+v", w)
		}
		events.Until("the removal and the whiteout", func() bool { return events.Names["f"] == 2 && events.Names["g"] == 1 })

		Must(t, n.Rename(ctx, tr.A, "sub", tr.B, "empty", flags))
		if a, err := n.GetAttr(ctx, tr.A); err != nil || a.Nlink != 3 {
			t.Errorf("a directory with one subdirectory is %+v: %v", a, err)
		}

		_, err = n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		other, err := n.Resolve(ctx, "other", "")
		Must(t, errors.Join(err, n.Rename(ctx, tr.B, "h", other.ID, "h", flags)))
		WantNames(t, n, tr.B, map[string]string{"h": "w"})
		WantUsage(t, n, "other", replication.BucketUsage{Bytes: 1, Inodes: 1})
		CheckAtRest(t, n)
	})
}

func TestRefusedRenameLeavesNoWhiteout(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		tr, flags := NewCrashTree(t, n, ""), replication.RenameFlags{Whiteout: true}
		MustPut(t, n, "a/sub", []byte("beside the directory"))
		f, err := n.Lookup(ctx, tr.A, "f")
		Must(t, err)
		_, err = n.Link(ctx, f.ID, tr.B, "twin")
		Must(t, err)
		CheckAtRest(t, n)
		before := UsageOf(t, n, "box")

		assert.Kind(t, n.Rename(ctx, tr.A, "f", tr.B, "g", replication.RenameFlags{Whiteout: true, NoReplace: true}), object.KindExists)
		assert.Kind(t, n.Rename(ctx, tr.A, "f", tr.B, "g", replication.RenameFlags{Whiteout: true, Exchange: true}), object.KindInvalid)
		assert.Kind(t, n.Rename(ctx, tr.A, "f", tr.B, "empty", flags), object.KindIsDirectory)
		assert.Kind(t, n.Rename(ctx, tr.A, "none", tr.B, "new", flags), object.KindNotFound)
		assert.Kind(t, n.Rename(ctx, tr.A, "sub", tr.B, "new", flags), object.KindExists)
		assert.Kind(t, n.RenameObject(ctx, "box", "a/f", "box", "new", flags), object.KindNotSupported)
		Must(t, n.Rename(ctx, tr.A, "f", tr.B, "twin", flags)) // two links to one file

		WantNames(t, n, tr.A, map[string]string{"f": "f2", "none": "-", "sub": "d"})
		WantNames(t, n, tr.B, map[string]string{"g": "g1", "new": "-", "twin": "f2"})
		CheckAtRest(t, n)
		WantUsage(t, n, "box", before)
	})
}

func TestWhiteoutSpendsQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		tr, flags := NewCrashTree(t, n, ""), replication.RenameFlags{Whiteout: true}
		CheckAtRest(t, n)
		usage := UsageOf(t, n, "box")
		usage.Inodes += 2
		LimitBox(t, []*Node{n}, replication.Quota{Inodes: usage.Inodes})
		Must(t, errors.Join(n.Rename(ctx, tr.A, "f", tr.B, "one", flags), n.Rename(ctx, tr.A, "sub", tr.B, "two", flags)))
		assert.Kind(t, n.Rename(ctx, tr.A, "moved", tr.B, "three", flags), object.KindQuota)
		assert.Kind(t, n.Rename(ctx, tr.A, "full", tr.B, "three", flags), object.KindQuota)
		WantNames(t, n, tr.A, map[string]string{"f": "w", "sub": "w", "moved": "old1", "full": "d"})
		WantNames(t, n, tr.B, map[string]string{"three": "-"})
		WantUsage(t, n, "box", usage)
	})
}

func TestWhiteoutIsTheLatestVersionOfItsKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		root := BoxRoot(t, n)
		_, err := n.Parts.Coord.Apply(ctx, root.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{ // as by a fast clock
			Inode: MustPut(t, n, "from", []byte("1")).Inode.ID, Born: time.Now().Add(time.Hour).UnixNano()}})
		Must(t, err)
		MustPut(t, n, "from", []byte("2"))
		MustPut(t, n, "to", []byte("3"))
		Must(t, n.Rename(ctx, root, "from", root, "to", replication.RenameFlags{Whiteout: true}))
		Must(t, n.Unlink(ctx, root, "from"))
		WantVersions(t, n, "from!", "from ", "from 2", "from 1", "to 2", "to 3")
		CheckAtRest(t, n)
	})
}

func TestSnapshotsHaveAWhiteoutOnlyWithItsRename(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		for _, source := range []string{"f", "full"} {
			for entries, crashed := 1, true; crashed; entries++ {
				name := fmt.Sprint(source, entries)
				tr := NewCrashTree(t, n, name)
				SnapshotBox(t, n, "before-"+name)
				crashed = CrashAfter(n, entries, func() {
					_ = n.Rename(ctx, tr.A, source, tr.A, "new", replication.RenameFlags{Whiteout: true}) // the outcome is read below
					AwaitNoTransactions(t, n)
				})
				SnapshotBox(t, n, "after-"+name)
				_, err := n.Lookup(ctx, tr.A, "new")
				for snapshot, renamed := range map[string]bool{"before-" + name: false, "after-" + name: err == nil} {
					tree, err := n.OpenSnapshot(ctx, "box", snapshot)
					Must(t, err)
					list, _, err := tree.ReadDir(ctx, tr.Key("a")+"/", "", 100)
					Must(t, err)
					moved := slices.ContainsFunc(list, func(e object.DirEntry) bool { return e.Name == "new" })
					list = slices.DeleteFunc(list, func(e object.DirEntry) bool { return e.Name != source })
					if moved != renamed || len(list) != 1 || (list[0].Type == object.TypeCharDevice) != renamed {
						t.Errorf("%s: renamed: %t; has the new name: %t; the old name: %+v", snapshot, renamed, moved, list)
					}
				}
			}
		}
		ResolveAll(t, n)
		CheckWholeAtRest(t, n)
	})
}

func TestWhiteoutSendsWebhookEvents(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		n.Parts.Outbox.Outboxes.DebounceInterval.Store(int64(10 * time.Millisecond))
		MustPut(t, n, "from", []byte("text"))
		r, root := NewReceiver(t), BoxRoot(t, n)
		r.Tell(t, n, "box", nil)
		Must(t, n.Rename(ctx, root, "from", root, "to", replication.RenameFlags{Whiteout: true}))
		r.Wait(t, "ObjectCreated:Copy to 4", "ObjectRemoved:Delete from", "ObjectCreated:Put from 0")
	})
}

// Two clients rename one name while the third node, which leads its partition, stops. The second
// rename moves the first one's whiteout. A reader never finds the name free, nor the old entry after
// a new name.
func TestTwoClientsWhiteOutOneNameWhileANodeFails(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		c, ctx := NewTrio(t), t.Context()
		for round := range 8 {
			source, was := "f", "f1"
			if round%2 == 1 {
				source, was = "full", "d"
			}
			failing, clients := c.Nodes[round%3], []*Node{c.Nodes[(round+1)%3], c.Nodes[(round+2)%3]}
			tr := NewCrashTree(t, clients[0], fmt.Sprint(round))
			Must(t, c.HandTo(tr.A.Partition(), failing))
			var renames, others sync.WaitGroup
			var entries atomic.Int32
			var ended atomic.Bool
			fail := func(object.PartitionID) error {
				if entries.Add(1) == int32(2+round/2) {
					others.Go(func() { _ = failing.Close() })
				}
				return nil
			}
			results := make([]error, len(clients))
			for i, n := range clients {
				n.Parts.Coord.Hooks.BeforePropose.Store(&fail)
				renames.Go(func() {
					results[i] = Resend(ctx, NewToken(), func(ctx context.Context) error {
						return n.Rename(ctx, tr.A, source, tr.B, fmt.Sprint("to", i), replication.RenameFlags{Whiteout: true})
					})
				})
			}
			others.Go(func() {
				for ; !ended.Load(); time.Sleep(200 * time.Microsecond) { // simulated time stands still while it runs
					to, err1 := tr.Names(ctx, clients[0], tr.B, "to0")
					from, err2 := tr.Names(ctx, clients[1], tr.A, source)
					if err1 == nil && err2 == nil && from != "w" && (from != was || to != "-") {
						t.Errorf("round %d: a reader saw %q at the new name, and then %q at the old", round, to, from)
						return
					}
				}
			})
			renames.Wait()
			ended.Store(true)
			for _, n := range clients {
				n.Parts.Coord.Hooks.BeforePropose.Store(nil)
			}
			others.Wait()
			if Must(t, errors.Join(results...)); !failing.Parts.Closing.Load() {
				t.Fatalf("round %d: the node did not fail", round)
			}
			c.Settle()
			c.Reopen()
			for _, n := range c.Nodes {
				WantNames(t, n, tr.A, map[string]string{source: "w"})
				x, err1 := tr.Names(ctx, n, tr.B, "to0")
				y, err2 := tr.Names(ctx, n, tr.B, "to1")
				if got, err := Both(x, y, err1, err2); err != nil || got != was+" w" && got != "w "+was {
					t.Errorf("round %d: the new names are %q: %v", round, got, err)
				}
			}
		}
		c.Check()
	})
}
