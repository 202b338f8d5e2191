package replication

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
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func isWhiteout(i *object.Inode) bool {
	return i.Type == object.TypeCharDevice && i.Rdev == 0 && i.Mode == 0 && i.Nlink == 1
}

// wantNames compares what names lead to with want, in the notation of crashTree.names.
func wantNames(t *testing.T, n *Node, dir object.InodeID, want map[string]string) {
	t.Helper()
	for name, is := range want {
		if got, err := (crashTree{}).names(t.Context(), n, dir, name); err != nil || got != is {
			t.Errorf("%s is %q, want %q: %v", name, got, is, err)
		}
	}
}

// useWhiteouts leaves the whiteouts of a file and of a directory, and aborts one of each.
func useWhiteouts(t *testing.T, n *Node) {
	ctx, dir, flags := t.Context(), mkdirs(t, n, "upper"), RenameFlags{Whiteout: true, UID: 3, GID: 4}
	newFile(t, n, dir, "file", "text")
	newDir(t, n, dir, "dir")
	newDir(t, n, newDir(t, n, dir, "full").ID, "inner")
	must(t, n.Rename(ctx, dir, "file", dir, "file", flags))
	assert.Kind(t, n.Rename(ctx, dir, "dir", dir, "full", flags), object.KindNotEmpty)
	wantNames(t, n, dir, map[string]string{"file": "text1", "dir": "d"})
	must(t, n.Rename(ctx, dir, "file", boxRoot(t, n), "moved file", flags))
	must(t, n.Rename(ctx, dir, "dir", dir, "moved dir", flags))
	wantNames(t, n, dir, map[string]string{"file": "w", "dir": "w", "moved dir": "d"})
}

func TestRenameLeavesAWhiteout(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		useWhiteouts(t, n)
		tr, flags := plant(t, n, ""), RenameFlags{Whiteout: true, UID: 3, GID: 4}
		events := listen(t, n, nil)

		// A retry must not move the whiteout.
		first, retry := attempts(ctx)
		must(t, errors.Join(n.Rename(first, tr.a, "f", tr.b, "g", flags), n.Rename(retry, tr.a, "f", tr.b, "g", flags)))
		wantNames(t, n, tr.b, map[string]string{"g": "f1"})
		w, err := n.Lookup(ctx, tr.a, "f")
		if must(t, err); !isWhiteout(w) || w.UID != 3 || w.GID != 4 {
			t.Errorf("the whiteout is %+v", w)
		}
		events.until("the removal and the whiteout", func() bool { return events.names["f"] == 2 && events.names["g"] == 1 })

		must(t, n.Rename(ctx, tr.a, "sub", tr.b, "empty", flags))
		if a, err := n.GetAttr(ctx, tr.a); err != nil || a.Nlink != 3 {
			t.Errorf("a directory with one subdirectory is %+v: %v", a, err)
		}

		_, err = n.CreateBucket(ctx, "other", "me")
		must(t, err)
		other, err := n.Resolve(ctx, "other", "")
		must(t, errors.Join(err, n.Rename(ctx, tr.b, "h", other.ID, "h", flags)))
		wantNames(t, n, tr.b, map[string]string{"h": "w"})
		wantUsage(t, n, "other", BucketUsage{Bytes: 1, Inodes: 1})
		checkAtRest(t, n)
	})
}

func TestRefusedRenameLeavesNoWhiteout(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		tr, flags := plant(t, n, ""), RenameFlags{Whiteout: true}
		mustPut(t, n, "a/sub", []byte("beside the directory"))
		f, err := n.Lookup(ctx, tr.a, "f")
		must(t, err)
		_, err = n.Link(ctx, f.ID, tr.b, "twin")
		must(t, err)
		checkAtRest(t, n)
		before := used(t, n, "box")

		assert.Kind(t, n.Rename(ctx, tr.a, "f", tr.b, "g", RenameFlags{Whiteout: true, NoReplace: true}), object.KindExists)
		assert.Kind(t, n.Rename(ctx, tr.a, "f", tr.b, "g", RenameFlags{Whiteout: true, Exchange: true}), object.KindInvalid)
		assert.Kind(t, n.Rename(ctx, tr.a, "f", tr.b, "empty", flags), object.KindIsDirectory)
		assert.Kind(t, n.Rename(ctx, tr.a, "none", tr.b, "new", flags), object.KindNotFound)
		assert.Kind(t, n.Rename(ctx, tr.a, "sub", tr.b, "new", flags), object.KindExists)
		assert.Kind(t, n.RenameObject(ctx, "box", "a/f", "box", "new", flags), object.KindNotSupported)
		must(t, n.Rename(ctx, tr.a, "f", tr.b, "twin", flags)) // two links to one file

		wantNames(t, n, tr.a, map[string]string{"f": "f2", "none": "-", "sub": "d"})
		wantNames(t, n, tr.b, map[string]string{"g": "g1", "new": "-", "twin": "f2"})
		checkAtRest(t, n)
		wantUsage(t, n, "box", before)
	})
}

func TestWhiteoutSpendsQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		tr, flags := plant(t, n, ""), RenameFlags{Whiteout: true}
		checkAtRest(t, n)
		usage := used(t, n, "box")
		usage.Inodes += 2
		limitBox(t, []*Node{n}, Quota{Inodes: usage.Inodes})
		must(t, errors.Join(n.Rename(ctx, tr.a, "f", tr.b, "one", flags), n.Rename(ctx, tr.a, "sub", tr.b, "two", flags)))
		assert.Kind(t, n.Rename(ctx, tr.a, "moved", tr.b, "three", flags), object.KindQuota)
		assert.Kind(t, n.Rename(ctx, tr.a, "full", tr.b, "three", flags), object.KindQuota)
		wantNames(t, n, tr.a, map[string]string{"f": "w", "sub": "w", "moved": "old1", "full": "d"})
		wantNames(t, n, tr.b, map[string]string{"three": "-"})
		wantUsage(t, n, "box", usage)
	})
}

func TestWhiteoutIsTheLatestVersionOfItsKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		root := boxRoot(t, n)
		_, err := n.coord.Apply(ctx, root.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{ // as by a fast clock
			Inode: mustPut(t, n, "from", []byte("1")).Inode.ID, Born: time.Now().Add(time.Hour).UnixNano()}})
		must(t, err)
		mustPut(t, n, "from", []byte("2"))
		mustPut(t, n, "to", []byte("3"))
		must(t, n.Rename(ctx, root, "from", root, "to", RenameFlags{Whiteout: true}))
		must(t, n.Unlink(ctx, root, "from"))
		wantVersions(t, n, "from!", "from ", "from 2", "from 1", "to 2", "to 3")
		checkAtRest(t, n)
	})
}

func TestSnapshotsHaveAWhiteoutOnlyWithItsRename(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		for _, source := range []string{"f", "full"} {
			for entries, crashed := 1, true; crashed; entries++ {
				name := fmt.Sprint(source, entries)
				tr := plant(t, n, name)
				snapshotBox(t, n, "before-"+name)
				crashed = crashAfter(n, entries, func() {
					_ = n.Rename(ctx, tr.a, source, tr.a, "new", RenameFlags{Whiteout: true}) // the outcome is read below
					undriven(t, n)
				})
				snapshotBox(t, n, "after-"+name)
				_, err := n.Lookup(ctx, tr.a, "new")
				for snapshot, renamed := range map[string]bool{"before-" + name: false, "after-" + name: err == nil} {
					tree, err := n.OpenSnapshot(ctx, "box", snapshot)
					must(t, err)
					list, _, err := tree.ReadDir(ctx, tr.key("a")+"/", "", 100)
					must(t, err)
					moved := slices.ContainsFunc(list, func(e object.DirEntry) bool { return e.Name == "new" })
					list = slices.DeleteFunc(list, func(e object.DirEntry) bool { return e.Name != source })
					if moved != renamed || len(list) != 1 || (list[0].Type == object.TypeCharDevice) != renamed {
						t.Errorf("%s: renamed: %t; has the new name: %t; the old name: %+v", snapshot, renamed, moved, list)
					}
				}
			}
		}
		settleAll(t, n)
		checkWholeAtRest(t, n)
	})
}

func TestWhiteoutSendsWebhookEvents(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		n.outbox.Outboxes.DebounceInterval.Store(int64(10 * time.Millisecond))
		mustPut(t, n, "from", []byte("text"))
		r, root := newReceiver(t), boxRoot(t, n)
		r.tell(t, n, "box", nil)
		must(t, n.Rename(ctx, root, "from", root, "to", RenameFlags{Whiteout: true}))
		r.wait(t, "ObjectCreated:Copy to 4", "ObjectRemoved:Delete from", "ObjectCreated:Put from 0")
	})
}

func TestWhiteoutNeedsEveryNodeUpgraded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := members(t, 2, func(i int, cfg *Config) {
			cfg.versions = [2]uint64{transport.MinVersion, formats.Whiteouts.Protocol() - uint64(i)}
		})
		n, old := nodes[0], nodes[1]
		mustChange(t, n, func(ctx context.Context) error {
			_, err := n.CreateBucket(ctx, "box", "me")
			return err
		})
		root := boxRoot(t, n)
		newFile(t, n, root, "from", "text")
		rename := func(ctx context.Context) error {
			return n.Rename(ctx, root, "from", root, "to", RenameFlags{Whiteout: true})
		}
		assert.Kind(t, resend(t.Context(), newToken(), rename), object.KindNotSupported)
		wantNames(t, n, root, map[string]string{"from": "text1", "to": "-"})

		must(t, old.Close())
		cfg := old.cfg
		cfg.versions = n.cfg.versions
		openMember(t, cfg)
		waitFor(t, "the node's versions to be on record", func() bool { return n.cluster.State().AllSpeak(formats.Whiteouts.Protocol()) })
		mustChange(t, n, rename)
		wantNames(t, n, root, map[string]string{"from": "w", "to": "text1"})
		if id, err := datadir.ReadIdentity(n.cfg.FS, n.cfg.MetadataPath); err != nil || id.Version < 13 {
			t.Errorf("the directory format is %+v: %v", id, err)
		}
	})
}

// Two clients rename one name while the third node, which leads its partition, stops. The second
// rename moves the first one's whiteout. A reader never finds the name free, nor the old entry after
// a new name.
func TestTwoClientsWhiteOutOneNameWhileANodeFails(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		c, ctx := newCrew(t), t.Context()
		for round := range 8 {
			source, was := "f", "f1"
			if round%2 == 1 {
				source, was = "full", "d"
			}
			failing, clients := c.nodes[round%3], []*Node{c.nodes[(round+1)%3], c.nodes[(round+2)%3]}
			tr := plant(t, clients[0], fmt.Sprint(round))
			must(t, c.handTo(tr.a.Partition(), failing))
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
				n.coord.Hooks.BeforePropose.Store(&fail)
				renames.Go(func() {
					results[i] = resend(ctx, newToken(), func(ctx context.Context) error {
						return n.Rename(ctx, tr.a, source, tr.b, fmt.Sprint("to", i), RenameFlags{Whiteout: true})
					})
				})
			}
			others.Go(func() {
				for ; !ended.Load(); time.Sleep(200 * time.Microsecond) { // simulated time stands still while it runs
					to, err1 := tr.names(ctx, clients[0], tr.b, "to0")
					from, err2 := tr.names(ctx, clients[1], tr.a, source)
					if err1 == nil && err2 == nil && from != "w" && (from != was || to != "-") {
						t.Errorf("round %d: a reader saw %q at the new name, and then %q at the old", round, to, from)
						return
					}
				}
			})
			renames.Wait()
			ended.Store(true)
			for _, n := range clients {
				n.coord.Hooks.BeforePropose.Store(nil)
			}
			others.Wait()
			if must(t, errors.Join(results...)); !failing.closing.Load() {
				t.Fatalf("round %d: the node did not fail", round)
			}
			c.settle()
			c.reopen()
			for _, n := range c.nodes {
				wantNames(t, n, tr.a, map[string]string{source: "w"})
				x, err1 := tr.names(ctx, n, tr.b, "to0")
				y, err2 := tr.names(ctx, n, tr.b, "to1")
				if got, err := both(x, y, err1, err2); err != nil || got != was+" w" && got != "w "+was {
					t.Errorf("round %d: the new names are %q: %v", round, got, err)
				}
			}
		}
		c.check()
	})
}
