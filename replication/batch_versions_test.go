package replication

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// queue builds a holder's batches by path, below a directory whose partition they are in.
type queue struct {
	*testHolder
	ids  map[string]object.InodeID
	next object.InodeID
}

func newQueue(t *testing.T, n *Node, dir object.InodeID) *queue {
	must(t, n.coord.Require(t.Context(), formats.Tenants))
	q := &queue{testHolder: newHolder(t, n), ids: map[string]object.InodeID{".": dir}}
	applied, err := n.ApplyBatch(q.own(), DelegatedBatch{Reserve: true, Calls: []DelegatedCall{{Op: DelegatedClaim, Dir: dir}}})
	if must(t, err); applied.Index == 0 {
		t.Fatal("the directory was not claimed")
	}
	q.next = object.NewInodeID(dir.Partition(), applied.Index, 1)
	return q
}

func (q *queue) call(op DelegatedOp, name string) DelegatedCall {
	if op == DelegatedCreate {
		q.ids[name] = q.next
		q.next++
	}
	return DelegatedCall{Op: op, Dir: q.ids[path.Dir(name)], Name: path.Base(name), Inode: q.ids[name]}
}

func (q *queue) mkdir(name string) DelegatedCall {
	c := q.call(DelegatedCreate, name)
	c.Node = NewNode{Type: object.TypeDirectory, Mode: 0o755}
	return c
}

func (q *queue) file(name, content string) DelegatedCall {
	c := q.call(DelegatedCreate, name)
	c.Node, c.Content = NewNode{Type: object.TypeRegular, Mode: 0o644}, []byte(content)
	return c
}

// unlink is conditional on the file's present state, if that is committed.
func (q *queue) unlink(name string) DelegatedCall {
	c := q.call(DelegatedUnlink, name)
	if seen, err := q.n.GetAttr(q.t.Context(), c.Inode); err == nil {
		c.SeenChange, c.SeenCtime = seen.Change, seen.Ctime
	}
	return c
}

func (q *queue) rename(from, to string) DelegatedCall {
	c := q.call(DelegatedRename, from)
	c.NewName, q.ids[to] = path.Base(to), c.Inode
	return c
}

// send applies all calls as a mount does, and returns the number of requests.
func (q *queue) send(calls ...DelegatedCall) (requests int) {
	q.t.Helper()
	for ; len(calls) > 0; requests++ {
		applied, err := q.n.ApplyBatch(q.own(), DelegatedBatch{Calls: calls})
		must(q.t, err)
		calls = calls[applied.Calls:]
	}
	return requests
}

// wantCost sends the calls, and checks their requests and log entries.
func (q *queue) wantCost(requests, entries int, calls ...DelegatedCall) {
	q.t.Helper()
	sent := 0
	if got := entriesOf(q.n, func() { sent = q.send(calls...) }); sent != requests || got != entries {
		q.t.Errorf("the calls took %d requests and %d entries, want %d and %d", sent, got, requests, entries)
	}
}

// entriesOf counts the entries that a node proposes for work, except for Finish, which may be lazy.
func entriesOf(n *Node, work func()) int {
	var proposed atomic.Int64
	count := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		if cmd, err := namespace.DecodeCommand(entry); err == nil && (cmd.Names() || cmd.Prepare != nil || cmd.SetAttr != nil) {
			proposed.Add(1)
		}
		return n.coord.Access.Propose(ctx, id, entry)
	}
	n.coord.Hooks.Propose.Store(&count)
	defer n.coord.Hooks.Propose.Store(nil)
	work()
	return int(proposed.Load())
}

// dirApartFrom makes a directory in the bucket's root, in another partition than the given inodes.
func dirApartFrom(t *testing.T, n *Node, name string, others ...object.InodeID) object.InodeID {
	for root := boxRoot(t, n); ; must(t, n.Rmdir(t.Context(), root, "candidate")) {
		dir := createIn(t, n, root, "candidate", NewNode{Type: object.TypeDirectory, Mode: 0o755})
		if !slices.ContainsFunc(others, func(id object.InodeID) bool { return id.Partition() == dir.Partition() }) {
			must(t, n.Rename(t.Context(), root, "candidate", root, name, RenameFlags{}))
			return dir
		}
	}
}

func wantSound(t *testing.T, n *Node) {
	t.Helper()
	eventually(t, "a check without findings", func() error {
		report, err := n.Check(t.Context())
		if err == nil && len(report.Problems) > 0 {
			err = fmt.Errorf("%+v", report.Problems)
		}
		return err
	})
}

// useVersionedBatches leaves versions in mirrors of each kind, in the versioned bucket "box".
func useVersionedBatches(t *testing.T, n *Node) {
	root := boxRoot(t, n)
	q := newQueue(t, n, root)
	q.wantCost(1, 1, q.mkdir("a"), q.mkdir("a/b"), q.file("a/b/.f", "1"), q.rename("a/b/.f", "a/b/f"), q.file("a/g", "2"))
	q.wantCost(1, 1, q.unlink("a/b/f"), q.unlink("a/g"), q.file("a/g", "3"), q.unlink("a/g"), q.file("a/g", "4"))

	// The mirror of a directory in another partition takes one transaction, and those below it none.
	first := dirApartFrom(t, n, "far", root)
	q = newQueue(t, n, first)
	q.wantCost(1, 1, q.mkdir("sub"), q.file("sub/f", "5"), q.file("g", "6"))
	q.wantCost(1, 3, q.unlink("sub/f"), q.unlink("g"))
	must(t, errors.Join(n.Rmdir(q.own(), first, "sub"), n.Rmdir(q.own(), root, "far")))

	// Its successor finds the mirrors elsewhere: one transaction links all files.
	q = newQueue(t, n, dirApartFrom(t, n, "far", first))
	q.wantCost(1, 1, q.mkdir("sub"), q.file("sub/f", "7"), q.file("g", "8"))
	q.wantCost(1, 3, q.unlink("sub/f"), q.unlink("g"))
	q.wantCost(2, 4, q.file("g", "9"), q.unlink("g"))
}

func TestBatchKeepsVersionsInItsOwnEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		useVersionedBatches(t, n)
		wantVersions(t, n, "a/b/f!", "a/b/f 1", "a/g 4", "a/g!", "a/g 3", "a/g!", "a/g 2",
			"far/g!", "far/g 9", "far/g!", "far/g 8", "far/g!", "far/g 6", "far/sub/f!", "far/sub/f 7", "far/sub/f!", "far/sub/f 5")
		wantSound(t, n)
	})
}

func TestSingleCallKeepsItsVersionInOneEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		root := boxRoot(t, n)
		q := newQueue(t, n, root)
		q.send(q.mkdir("a"), q.file("a/new", "2"), q.file("a/f", "1"))
		dir := q.ids["a"]
		if got := entriesOf(n, func() {
			must(t, errors.Join(n.Rename(ctx, dir, "new", dir, "f", RenameFlags{}), n.Unlink(ctx, dir, "f")))
		}); got != 2 {
			t.Errorf("a rename and an unlink took %d entries", got)
		}
		assert.Kind(t, n.Unlink(ctx, dir, "f"), object.KindNotFound)
		wantVersions(t, n, "a/f!", "a/f 2", "a/f 1")

		for range 8 { // a directory that is made again goes where its versions are
			must(t, n.Rmdir(ctx, root, "a"))
			if again := createIn(t, n, root, "a", NewNode{Type: object.TypeDirectory}); again.Partition() != dir.Partition() {
				t.Fatalf("the directory has moved from partition %d to %d", dir.Partition(), again.Partition())
			}
		}
		wantSound(t, n)
	})
}

func TestBatchThatReservesIDsMakesItsMirrorsFirst(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		root := boxRoot(t, n)
		q := newQueue(t, n, root)
		q.send(q.mkdir("a"), q.file("a/f", "1"))
		seen, err := n.GetAttr(t.Context(), root)
		must(t, err)
		// The hidden directory must not count as a change of the root.
		applied, err := n.ApplyBatch(q.own(), DelegatedBatch{Reserve: true, Calls: []DelegatedCall{q.unlink("a/f"),
			{Op: DelegatedSetAttr, Dir: root, Attr: SetAttr{Mtime: new(int64(7))}, SeenChange: seen.Change, SeenCtime: seen.Ctime + 1}}})
		if must(t, err); applied.Index == 0 {
			t.Fatalf("only %d calls were applied", applied.Calls)
		}
		q.next = object.NewInodeID(root.Partition(), applied.Index, 1)
		q.send(q.file("a/g", "2"), q.file("a/h", "3"))
		wantVersions(t, n, "a/f!", "a/f 1", "a/g 2", "a/h 3")
		wantSound(t, n)
	})
}

func TestQueuedUnlinkInAVersionedBucketIsConditional(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		q := newQueue(t, n, boxRoot(t, n))
		q.send(q.file("replaced", "1"), q.file("written", "2"), q.file("raced", "3"))
		calls := []DelegatedCall{q.unlink("replaced"), q.unlink("written"), q.unlink("raced")}
		mustPut(t, n, "replaced", []byte("4"))
		writeAt(t, n, q.ids["written"], 0, []byte("5"))
		for i, c := range calls {
			if i == 2 { // between the plan and its entry
				race := func(object.PartitionID) error {
					n.coord.Hooks.BeforePropose.Store(nil)
					writeAt(t, n, c.Inode, 0, []byte("6"))
					return nil
				}
				n.coord.Hooks.BeforePropose.Store(&race)
			}
			_, err := n.ApplyBatch(q.own(), DelegatedBatch{Calls: []DelegatedCall{c}})
			assert.Kind(t, err, object.KindConflict)
		}
		wantVersions(t, n, "raced 6", "replaced 4", "replaced 1", "written 5")
	})
}

func TestMountCreatesTheLatestVersionWhateverTheClocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		root := boxRoot(t, n)
		q := newQueue(t, n, root)
		for _, key := range []string{"plain", "queued", "renamed"} {
			id := mustPut(t, n, key, []byte("early")).Inode.ID
			_, err := n.coord.Apply(ctx, id.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: id, Born: time.Now().Add(time.Hour).UnixNano()}})
			must(t, errors.Join(err, n.Unlink(ctx, root, key)))
		}
		_, err := n.CreateWith(ctx, root, "plain", NewNode{Mode: 0o644}, strings.NewReader("late"), WriteOptions{Size: 4})
		must(t, errors.Join(err, n.Unlink(ctx, root, "plain")))
		q.send(q.file("queued", "late"), q.file("temporary", "late"), q.rename("temporary", "renamed"))
		q.send(q.unlink("queued"), q.unlink("renamed"))
		wantVersions(t, n, "plain!", "plain late", "plain!", "plain early", "queued!", "queued late", "queued!", "queued early",
			"renamed!", "renamed late", "renamed!", "renamed early")
	})
}

func TestBatchFollowsSuspendedVersioning(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		q := newQueue(t, n, boxRoot(t, n))
		q.send(q.file("null", "before"))
		must(t, n.SetVersioning(ctx, "box", true))
		q.send(q.unlink("null"), q.file("numbered", "enabled"))
		must(t, n.SetVersioning(ctx, "box", false))
		q.send(q.unlink("numbered"), q.file("numbered", "suspended"), q.file("null", "suspended"))
		wantVersions(t, n, "null suspended", "null!", "numbered suspended", "numbered enabled")
		q.send(q.unlink("numbered"), q.unlink("null"))
		wantVersions(t, n, "null!", "null!", "null before", "numbered!", "numbered enabled") // a create destroys nothing
		wantSound(t, n)
	})
}

func TestQueuedUnlinkKeepsALockedObject(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		root := boxRoot(t, n)
		must(t, n.buckets.SetLocks(ctx, txn.Mutation{}, "box", types.Retention{Mode: object.Compliance, Days: 1}))
		q, locked := newQueue(t, n, root), mustPut(t, n, "locked", []byte("kept")).Inode
		q.ids["locked"] = locked.ID
		q.wantCost(1, 1, q.unlink("locked"), q.file("new", "1"))
		writeAt(t, n, q.ids["new"], 1, []byte("2")) // the file may still be open
		_, err := n.DeleteVersion(ctx, "box", "locked", n.versions.VersionID(root, locked))
		assert.Kind(t, err, object.KindPermission)
		wantVersions(t, n, "locked!", "locked kept", "new 12")
	})
}

func TestBatchReportsEachFileOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := newNode(t)
		r := newReceiver(t)
		r.tell(t, n, "box", nil)
		q := newQueue(t, n, boxRoot(t, n))
		q.wantCost(1, 1, q.mkdir("a"), q.file("a/f", "1"), q.file("a/.g", "22"), q.rename("a/.g", "a/g"), q.file("a/.h", ""))
		writeAt(t, n, q.ids["a/.h"], 0, []byte("333"))
		q.wantCost(1, 1, q.rename("a/.h", "a/h"))
		r.wait(t, "ObjectCreated:Put a/ 0", "ObjectCreated:Put a/f 1", "ObjectCreated:Put a/g 2", "ObjectCreated:Put a/h 3")

		// The refused call and those after it have no events.
		applied, err := n.ApplyBatch(q.own(), DelegatedBatch{Calls: []DelegatedCall{q.rename("a/f", "a/e"), q.unlink("a/g"), q.mkdir("a"), q.unlink("a/h")}})
		if must(t, err); applied.Calls != 2 {
			t.Fatalf("%d calls were applied", applied.Calls)
		}
		writeAt(t, n, q.ids["a/e"], 1, []byte("234"))
		r.wait(t, "ObjectCreated:Copy a/e 1", "ObjectRemoved:Delete a/f", "ObjectRemoved:Delete a/g", "ObjectCreated:Put a/e 4")
	})
}

func TestRenameThatWasNotQueuedIsReported(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		r, root := newReceiver(t), boxRoot(t, n)
		r.tell(t, n, "box", nil)
		q := newQueue(t, n, root)
		q.send(q.file("new", "1"))
		must(t, n.Rename(t.Context(), root, "new", root, "renamed", RenameFlags{}))
		r.wait(t, "ObjectCreated:Copy renamed 1")
		time.Sleep(time.Minute) // no Put follows
		must(t, n.Rename(t.Context(), root, "renamed", root, "again", RenameFlags{}))
		r.wait(t, "ObjectCreated:Copy again 1", "ObjectRemoved:DeleteMarkerCreated renamed")
	})
}

func TestRefusedBatchLeavesNoVersionLinks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		root := boxRoot(t, n)
		first := dirApartFrom(t, n, "far", root)
		q := newQueue(t, n, first)
		q.send(q.file("old", "1"))
		q.send(q.unlink("old"))
		must(t, n.Rmdir(q.own(), root, "far"))
		q = newQueue(t, n, dirApartFrom(t, n, "far", first)) // its mirror is in the other partition
		q.send(q.file("kept", "2"), q.file("taken", "3"))
		_, err := n.ApplyBatch(q.own(), DelegatedBatch{Calls: []DelegatedCall{q.file("taken", "4"), q.unlink("kept")}})
		if kept, statErr := n.GetAttr(t.Context(), q.ids["kept"]); err == nil || statErr != nil || kept.Nlink != 1 {
			t.Errorf("after the refusal %v, the file is %+v: %v", err, kept, statErr)
		}
	})
}

// The coordinator crashes before each of its entries in turn, while another client replaces one of
// the files. The mount sends the batch again through another node.
func TestVersionedBatchSurvivesItsCoordinator(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := threeNodes(t), t.Context()
		_, err := nodes[0].CreateBucket(ctx, "box", "me")
		must(t, err)
		settled(t, nodes[0])
		must(t, nodes[0].SetVersioning(ctx, "box", true))
		root, want := boxRoot(t, nodes[0]), []string{}
		for round, crashed := 0, true; crashed; round++ {
			name := fmt.Sprint("dir", round)
			mirrored := dirApartFrom(t, nodes[0], name)
			q := newQueue(t, nodes[0], mirrored)
			q.send(q.file("calm", "1"), q.unlink("calm"))
			must(t, nodes[0].Rmdir(q.own(), root, name))
			q = newQueue(t, nodes[0], dirApartFrom(t, nodes[0], name, mirrored))
			q.send(q.mkdir("sub"), q.file("sub/f", "2"), q.file("calm", "3"), q.file("wanted", "4"))
			calls := []DelegatedCall{q.unlink("sub/f"), q.unlink("calm"), q.unlink("wanted")}

			var entries atomic.Int64
			crash := func(object.PartitionID) error {
				if int(entries.Add(1)) > round {
					return errors.New("crashed")
				}
				return nil
			}
			nodes[0].coord.Hooks.BeforePropose.Store(&crash)
			var other sync.WaitGroup
			other.Go(func() {
				time.Sleep(time.Duration(round) * sim.Latency)
				if err := putAgain(t, nodes[2], "box", name+"/wanted", []byte("5")); err != nil {
					t.Error(err)
				}
			})
			first := q.own()
			applied, err := nodes[0].ApplyBatch(first, DelegatedBatch{Calls: calls})
			if crashed = err != nil; crashed {
				retry := WithToken(first, Token{Session: q.session, Seq: q.seq, Retry: true})
				applied, err = nodes[1].ApplyBatch(retry, DelegatedBatch{Calls: calls})
			}
			other.Wait()
			nodes[0].coord.Hooks.BeforePropose.Store(nil)
			must(t, err)
			if q.send(calls[min(applied.Calls, 2):2]...); applied.Calls == 3 { // the other client refuses only the last call
				want = append(want, name+"/wanted!")
			}
			for _, v := range []string{"calm!", "calm 3", "calm!", "calm 1", "sub/f!", "sub/f 2", "wanted 5", "wanted 4"} {
				want = append(want, name+"/"+v)
			}
		}
		got := versionsOf(t, nodes[1], 1000)
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("the versions are %q\nwant %q", got, want)
		}
		wantSound(t, nodes[1])
	})
}

// A node caches the keys of directories.
func TestVersionsFollowARenamedDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := twoNodes(t, nil), t.Context()
		must(t, nodes[0].SetVersioning(ctx, "box", true))
		root := boxRoot(t, nodes[0])
		q := newQueue(t, nodes[0], root)
		q.send(q.mkdir("a"), q.mkdir("a/b"), q.file("a/b/f", "1"), q.file("a/b/g", "2"))
		q.send(q.unlink("a/b/f"))
		must(t, nodes[1].Rename(ctx, root, "a", root, "c", RenameFlags{}))
		q.send(q.unlink("a/b/g"))
		wantVersions(t, nodes[0], "a/b/f!", "a/b/f 1", "c/b/g!", "c/b/g 2")
	})
}
