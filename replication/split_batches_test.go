package replication

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// splitQueue is a queue in a split directory, whose calls one part decides.
type splitQueue struct {
	*queue
	dir, part object.InodeID
}

// newSplitQueue claims a split directory, and marks names in it.
func newSplitQueue(t *testing.T, n *Node, dir, part object.InodeID, marked ...string) splitQueue {
	q := splitQueue{&queue{testHolder: newHolder(t, n), ids: map[string]object.InodeID{".": dir}}, dir, part}
	for _, name := range marked {
		file, err := n.Lookup(t.Context(), dir, name)
		must(t, err)
		q.ids[name] = file.ID
	}
	applied, err := q.apply(true, DelegatedCall{Op: DelegatedClaim, Dir: dir, Names: marked})
	must(t, err)
	q.next = object.NewInodeID(part.Partition(), applied.Index, 1)
	return q
}

func (q splitQueue) inPart(calls ...DelegatedCall) []DelegatedCall {
	for i := range calls {
		if calls[i].Dir == q.dir {
			calls[i].Part = q.part
		}
	}
	return calls
}

func (q splitQueue) apply(reserve bool, calls ...DelegatedCall) (DelegatedApplied, error) {
	return q.n.ApplyBatch(q.own(), DelegatedBatch{Reserve: reserve, Calls: q.inPart(calls...)})
}

// splitWithFiles returns a split directory with the file "before" from before the split, and "after".
func splitWithFiles(t *testing.T, n *Node, name string, partitions []object.PartitionID) *object.Inode {
	dir := mkdirs(t, n, name)
	mustPut(t, n, name+"/before", []byte("1"))
	must(t, n.splitter.Split(t.Context(), dir, partitions))
	mustPut(t, n, name+"/after", []byte("2"))
	return attrOf(t, n, dir)
}

// sendEveryCall sends each kind of call, and returns how many requests that took.
func (q splitQueue) sendEveryCall() int {
	link, unfilled := q.call(DelegatedCreate, "link"), q.file("unfilled", "")
	link.Node, unfilled.Unfilled = NewNode{Type: object.TypeSymlink, Target: "new"}, true
	mark := DelegatedCall{Op: DelegatedClaim, Dir: q.dir, Names: []string{"temporary"}}
	first := q.inPart(q.unlink("before"), q.unlink("after"), link, unfilled, q.file("temporary", "new"), mark, q.mkdir("empty"), q.mkdir("sub"),
		q.file("sub/file", "below"))
	fill := q.call(DelegatedFill, "unfilled")
	fill.Content = []byte("filled")
	return q.send(append(first, q.inPart(q.rename("temporary", "new"), q.rename("link", "moved"), fill, q.call(DelegatedRmdir, "empty"))...)...)
}

func useSplitBatches(t *testing.T, n *Node) {
	dir := splitWithFiles(t, n, "queued", []object.PartitionID{1, 2})
	q := newSplitQueue(t, n, dir.ID, dir.Split.Fragments[0], "before", "after")
	q.sendEveryCall()
	unreserved := q.file("unreserved", "")
	unreserved.Inode = q.ids["new"]
	_, err := q.apply(false, q.file("applied", ""), unreserved)
	must(t, err)
}

// One transaction cannot free a name and take it again.
func TestCutOfABatchKeepsTheOrderOfTheProgram(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := newNode(t)
		dir := splitWithFiles(t, n, "dir", []object.PartitionID{1, 2})
		q := newSplitQueue(t, n, dir.ID, dir.ID, "after")
		calls := []DelegatedCall{q.unlink("after"), q.file("done", "written last"), q.file("after", "data")}
		calls[1].Overtakes = 1
		for _, want := range []int{1, 2} {
			applied, err := q.apply(false, calls...)
			if err != nil || applied.Calls != want {
				t.Fatalf("%d of %d calls are applied, want %d: %v", applied.Calls, len(calls), want, err)
			}
			calls = calls[want:]
		}
		wantKeys(t, n, "dir/ dir/after dir/before dir/done")
	})
}

func TestBatchInASplitDirectoryKeepsVersionsAndEvents(t *testing.T) {
	for host := range 2 {
		simulateCase(t, host, func(t *testing.T) {
			n, r := versionedNode(t), newReceiver(t)
			dir := splitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
			must(t, n.splitter.Split(t.Context(), dir.Split.Fragments[0], []object.PartitionID{1, 2}))
			r.tell(t, n, "box", nil)
			q := newSplitQueue(t, n, dir.ID, []object.InodeID{dir.ID, dir.Split.Fragments[1]}[host], "before", "after")
			if requests := q.sendEveryCall(); requests != 2 {
				t.Errorf("the calls took %d requests", requests)
			}
			if got, want := namesIn(t, n, dir.ID, 10, func() {}), []string{"moved", "new", "sub/", "unfilled"}; !slices.Equal(got, want) {
				t.Errorf("the directory has %q, want %q", got, want)
			}
			for name, want := range map[string]string{"new": "new", "sub/file": "below", "unfilled": "filled"} {
				if got := string(mustGet(t, n, "dir/"+name)); got != want {
					t.Errorf("%s has %q, want %q", name, got, want)
				}
			}
			if versions := versionsOf(t, n, 100); !slices.Contains(versions, "dir/before 1") || !slices.Contains(versions, "dir/after 2") {
				t.Errorf("the removed files are not among the versions %q", versions)
			}
			time.Sleep(time.Minute)
			r.mu.Lock()
			for _, want := range []string{"ObjectRemoved:DeleteMarkerCreated dir/before", "ObjectCreated:Put dir/new 3", "ObjectCreated:Put dir/unfilled 6"} {
				if !slices.Contains(r.events, want) {
					t.Errorf("%q is not among the events %q", want, r.events)
				}
			}
			r.mu.Unlock()
			if links := attrOf(t, n, dir.ID).Nlink; links != 3 {
				t.Errorf("the directory has %d links", links)
			}
			checkWholeAtRest(t, n)
		})
	}
}

func TestQueuedRenameInASplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		dir := splitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
		q := newSplitQueue(t, n, dir.ID, dir.ID, "before", "after")
		file := q.ids["before"]
		q.send(q.inPart(q.mkdir("sub"), q.rename("before", "renamed"))...)
		must(t, n.coord.InView(ctx, file.Partition(), func(v *namespace.View) error {
			found, err := v.HintedInode(file)
			if err == nil && found.Hints[0].Name != "renamed" {
				t.Errorf("the file has the hints %v", found.Hints)
			}
			return err
		}))

		q.file("refused", "") // its create is never applied
		if applied, err := q.apply(false, q.file("sub/file", ""), q.rename("refused", "other")); err != nil || applied.Calls != 1 {
			t.Errorf("a batch that ends with the rename of a missing file: %+v, %v", applied, err)
		}
		checkWholeAtRest(t, n)
	})
}

func TestRefusalInASplitDirectoryLeavesAPrefix(t *testing.T) {
	for _, refuser := range []string{"name", "file", "decider"} {
		simulateCase(t, refuser, func(t *testing.T) {
			n, _ := newNode(t)
			dir := splitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
			q := newSplitQueue(t, n, dir.ID, dir.ID, "before", "after")
			calls := []DelegatedCall{q.file("a", ""), q.file("b", ""), q.file("refused", ""), q.file("c", ""), q.unlink("before")}
			kind := object.KindExists
			switch refuser {
			case "name":
				calls[2].Name = "after"
			case "file":
				calls[2], kind = q.unlink("after"), object.KindConflict
				time.Sleep(time.Second)
				writeAt(t, n, q.ids["after"], 0, []byte("changed"))
			case "decider":
				calls[2].Inode, kind = calls[2].Inode-3, object.KindInvalid
			}
			if applied, err := q.apply(false, calls...); err != nil || applied.Calls != 2 {
				t.Errorf("the batch: %+v, %v", applied, err)
			}
			_, err := q.apply(false, calls[2:]...)
			assert.Kind(t, err, kind)
			if got, want := namesIn(t, n, dir.ID, 10, func() {}), []string{"a", "after", "b", "before"}; !slices.Equal(got, want) {
				t.Errorf("the directory has %q, want %q", got, want)
			}
			checkWholeAtRest(t, n)
		})
	}
}

// The decider applies six of the calls. Its node crashes before each entry in turn.
func TestBatchInASplitDirectoryIsAtomic(t *testing.T) {
	need.Long(t)
	for crashAt := int64(1); crashAt <= 7; crashAt++ {
		simulateCase(t, crashAt, func(t *testing.T) {
			n, ctx := newNode(t)
			dir := splitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
			q := newSplitQueue(t, n, dir.ID, dir.ID, "before")
			calls, want := []DelegatedCall{q.unlink("before")}, []string{"0", "1", "2", "3", "4", "after"}
			for i := range 12 {
				calls = append(calls, q.file(fmt.Sprint(i), ""))
			}
			calls[6].Inode = dir.ID
			var entries atomic.Int64
			stop := interceptEntries(t, n, func(object.PartitionID, *namespace.Command) error {
				if entries.Add(1) >= crashAt {
					return errors.New("the node has crashed")
				}
				return nil
			})
			token, batch := newToken(), DelegatedBatch{Calls: q.inPart(calls...)}
			_, err := n.ApplyBatch(WithToken(WithHolder(ctx, q.id), token), batch)
			stop()
			if got := namesIn(t, n, dir.ID, 100, func() {}); !slices.Equal(got, want) && (err == nil || !slices.Equal(got, []string{"after", "before"})) {
				t.Errorf("after %v the directory has %q", err, got)
			}
			token.Retry = true
			if applied, err := n.ApplyBatch(WithToken(WithHolder(ctx, q.id), token), batch); err != nil || applied.Calls != 6 {
				t.Errorf("the retry: %+v, %v", applied, err)
			}
			if got := namesIn(t, n, dir.ID, 100, func() {}); !slices.Equal(got, want) {
				t.Errorf("after the retry the directory has %q, want %q", got, want)
			}
			time.Sleep(time.Minute) // for the sweeper
			checkWholeAtRest(t, n)
		})
	}
}

func TestBatchNamesOnlyPartsOfItsDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := newNode(t)
		dir, other := splitWithFiles(t, n, "dir", []object.PartitionID{1, 2}), splitWithFiles(t, n, "other", []object.PartitionID{1, 2})
		q := newSplitQueue(t, n, dir.ID, dir.Split.Fragments[0])
		q.part = other.Split.Fragments[0]
		_, err := q.apply(false, q.file("file", ""))
		assert.Kind(t, err, object.KindStale)
		_, _, err = q.create(DelegatedCreation{Dir: dir.ID, Part: q.part, Name: "file"}, "")
		assert.Kind(t, err, object.KindStale)
	})
}

func TestOnlyOtherClientsRecallASplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		dir := splitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
		for _, change := range []struct {
			name     string
			isOthers bool
			do       func(h *testHolder) error
		}{
			{"its rename", false, func(h *testHolder) error { return n.Rename(h.own(), dir.ID, "before", dir.ID, "moved", RenameFlags{}) }},
			{"its chmod", false, func(h *testHolder) error {
				_, err := n.SetAttr(h.own(), dir.ID, SetAttr{Mode: new(uint32(0o700))})
				return err
			}},
			{"another's chmod of a file", true, func(*testHolder) error {
				file, _ := n.Lookup(ctx, dir.ID, "moved")
				_, err := n.SetAttr(ctx, file.ID, SetAttr{Mode: new(uint32(0o600))})
				return err
			}},
			{"its unlink", false, func(h *testHolder) error { return n.Unlink(h.own(), dir.ID, "moved") }},
			{"another's delete", true, func(*testHolder) error { return n.Delete(ctx, "box", "dir/after", Conditions{}) }},
		} {
			h := newHolder(t, n)
			var page *DelegationPage
			waitFor(t, "a grant of every part", func() bool {
				h.seq++
				page, _ = n.Delegate(ctx, DelegationRequest{Holder: h.id, Seq: h.seq, Dir: dir.ID, Limit: 100, TakesParts: true})
				return page != nil && len(page.Parts) == 4 && page.Entries[0].Covered
			})
			must(t, change.do(h))
			if recalls := h.recalls(&DelegationPage{Grant: page.Parts[0].Grant}); len(recalls) > 0 != change.isOthers {
				t.Errorf("%s recalls %v", change.name, recalls)
			}
		}
	})
}
