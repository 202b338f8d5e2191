package tree_test

import (
	"errors"
	"fmt"
	"slices"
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

// One transaction cannot free a name and take it again.
func TestCutOfABatchKeepsTheOrderOfTheProgram(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		dir := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2})
		q := NewSplitQueue(t, n, dir.ID, dir.ID, "after")
		calls := []replication.DelegatedCall{q.Unlink("after"), q.File("done", "written last"), q.File("after", "data")}
		calls[1].Overtakes = 1
		for _, want := range []int{1, 2} {
			applied, err := q.Apply(false, calls...)
			if err != nil || applied.Calls != want {
				t.Fatalf("%d of %d calls are applied, want %d: %v", applied.Calls, len(calls), want, err)
			}
			calls = calls[want:]
		}
		WantKeys(t, n, "dir/ dir/after dir/before dir/done")
	})
}

func TestBatchInASplitDirectoryKeepsVersionsAndEvents(t *testing.T) {
	for host := range 2 {
		SimulateCase(t, host, func(t *testing.T) {
			n, r := VersionedNode(t), NewReceiver(t)
			dir := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
			Must(t, n.Parts.Splitter.Split(t.Context(), dir.Split.Fragments[0], []object.PartitionID{1, 2}))
			r.Tell(t, n, "box", nil)
			q := NewSplitQueue(t, n, dir.ID, []object.InodeID{dir.ID, dir.Split.Fragments[1]}[host], "before", "after")
			if requests := q.SendEveryCall(); requests != 2 {
				t.Errorf("the calls took %d requests", requests)
			}
			if got, want := namesIn(t, n, dir.ID, 10, func() {}), []string{"moved", "new", "sub/", "unfilled"}; !slices.Equal(got, want) {
				t.Errorf("the directory has %q, want %q", got, want)
			}
			for name, want := range map[string]string{"new": "new", "sub/file": "below", "unfilled": "filled"} {
				if got := string(MustGet(t, n, "dir/"+name)); got != want {
					t.Errorf("%s has %q, want %q", name, got, want)
				}
			}
			if versions := VersionsOf(t, n, 100); !slices.Contains(versions, "dir/before 1") || !slices.Contains(versions, "dir/after 2") {
				t.Errorf("the removed files are not among the versions %q", versions)
			}
			time.Sleep(time.Minute)
			r.Mu.Lock()
			for _, want := range []string{"ObjectRemoved:DeleteMarkerCreated dir/before", "ObjectCreated:Put dir/new 3", "ObjectCreated:Put dir/unfilled 6"} {
				if !slices.Contains(r.Events, want) {
					t.Errorf("%q is not among the events %q", want, r.Events)
				}
			}
			r.Mu.Unlock()
			if links := AttrOf(t, n, dir.ID).Nlink; links != 3 {
				t.Errorf("the directory has %d links", links)
			}
			CheckWholeAtRest(t, n)
		})
	}
}

func TestQueuedRenameInASplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		dir := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
		q := NewSplitQueue(t, n, dir.ID, dir.ID, "before", "after")
		file := q.IDs["before"]
		q.Send(q.InPart(q.Mkdir("sub"), q.Rename("before", "renamed"))...)
		Must(t, n.Parts.Coord.InView(ctx, file.Partition(), func(v *namespace.View) error {
			found, err := v.HintedInode(file)
			if err == nil && found.Hints[0].Name != "renamed" {
				t.Errorf("the file has the hints %v", found.Hints)
			}
			return err
		}))

		q.File("refused", "") // its create is never applied
		if applied, err := q.Apply(false, q.File("sub/file", ""), q.Rename("refused", "other")); err != nil || applied.Calls != 1 {
			t.Errorf("a batch that ends with the rename of a missing file: %+v, %v", applied, err)
		}
		CheckWholeAtRest(t, n)
	})
}

func TestRefusalInASplitDirectoryLeavesAPrefix(t *testing.T) {
	for _, refuser := range []string{"name", "file", "decider"} {
		SimulateCase(t, refuser, func(t *testing.T) {
			n, _ := NewNode(t)
			dir := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
			q := NewSplitQueue(t, n, dir.ID, dir.ID, "before", "after")
			calls := []replication.DelegatedCall{q.File("a", ""), q.File("b", ""), q.File("refused", ""), q.File("c", ""), q.Unlink("before")}
			kind := object.KindExists
			switch refuser {
			case "name":
				calls[2].Name = "after"
			case "file":
				calls[2], kind = q.Unlink("after"), object.KindConflict
				time.Sleep(time.Second)
				WriteAt(t, n, q.IDs["after"], 0, []byte("changed"))
			case "decider":
				calls[2].Inode, kind = calls[2].Inode-3, object.KindInvalid
			}
			if applied, err := q.Apply(false, calls...); err != nil || applied.Calls != 2 {
				t.Errorf("the batch: %+v, %v", applied, err)
			}
			_, err := q.Apply(false, calls[2:]...)
			assert.Kind(t, err, kind)
			if got, want := namesIn(t, n, dir.ID, 10, func() {}), []string{"a", "after", "b", "before"}; !slices.Equal(got, want) {
				t.Errorf("the directory has %q, want %q", got, want)
			}
			CheckWholeAtRest(t, n)
		})
	}
}

// The decider applies six of the calls. Its node crashes before each entry in turn.
func TestBatchInASplitDirectoryIsAtomic(t *testing.T) {
	need.Long(t)
	for crashAt := int64(1); crashAt <= 7; crashAt++ {
		SimulateCase(t, crashAt, func(t *testing.T) {
			n, ctx := NewNode(t)
			dir := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
			q := NewSplitQueue(t, n, dir.ID, dir.ID, "before")
			calls, want := []replication.DelegatedCall{q.Unlink("before")}, []string{"0", "1", "2", "3", "4", "after"}
			for i := range 12 {
				calls = append(calls, q.File(fmt.Sprint(i), ""))
			}
			calls[6].Inode = dir.ID
			var entries atomic.Int64
			stop := InterceptEntries(t, n, func(object.PartitionID, *namespace.Command) error {
				if entries.Add(1) >= crashAt {
					return errors.New("the node has crashed")
				}
				return nil
			})
			token, batch := NewToken(), replication.DelegatedBatch{Calls: q.InPart(calls...)}
			_, err := n.ApplyBatch(replication.WithToken(replication.WithHolder(ctx, q.ID), token), batch)
			stop()
			if got := namesIn(t, n, dir.ID, 100, func() {}); !slices.Equal(got, want) && (err == nil || !slices.Equal(got, []string{"after", "before"})) {
				t.Errorf("after %v the directory has %q", err, got)
			}
			token.Retry = true
			if applied, err := n.ApplyBatch(replication.WithToken(replication.WithHolder(ctx, q.ID), token), batch); err != nil || applied.Calls != 6 {
				t.Errorf("the retry: %+v, %v", applied, err)
			}
			if got := namesIn(t, n, dir.ID, 100, func() {}); !slices.Equal(got, want) {
				t.Errorf("after the retry the directory has %q, want %q", got, want)
			}
			time.Sleep(time.Minute) // for the sweeper
			CheckWholeAtRest(t, n)
		})
	}
}

func TestBatchNamesOnlyPartsOfItsDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		dir, other := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2}), SplitWithFiles(t, n, "other", []object.PartitionID{1, 2})
		q := NewSplitQueue(t, n, dir.ID, dir.Split.Fragments[0])
		q.Part = other.Split.Fragments[0]
		_, err := q.Apply(false, q.File("file", ""))
		assert.Kind(t, err, object.KindStale)
		_, _, err = q.Create(replication.DelegatedCreation{Dir: dir.ID, Part: q.Part, Name: "file"}, "")
		assert.Kind(t, err, object.KindStale)
	})
}

func TestOnlyOtherClientsRecallASplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		dir := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
		for _, change := range []struct {
			name     string
			isOthers bool
			do       func(h *Holder) error
		}{
			{"its rename", false, func(h *Holder) error {
				return n.Rename(h.Own(), dir.ID, "before", dir.ID, "moved", replication.RenameFlags{})
			}},
			{"its chmod", false, func(h *Holder) error {
				_, err := n.SetAttr(h.Own(), dir.ID, replication.SetAttr{Mode: new(uint32(0o700))})
				return err
			}},
			{"another's chmod of a file", true, func(*Holder) error {
				file, _ := n.Lookup(ctx, dir.ID, "moved")
				_, err := n.SetAttr(ctx, file.ID, replication.SetAttr{Mode: new(uint32(0o600))})
				return err
			}},
			{"its unlink", false, func(h *Holder) error { return n.Unlink(h.Own(), dir.ID, "moved") }},
			{"another's delete", true, func(*Holder) error { return n.Delete(ctx, "box", "dir/after", replication.Conditions{}) }},
		} {
			h := NewHolder(t, n)
			var page *replication.DelegationPage
			WaitFor(t, "a grant of every part", func() bool {
				h.Seq++
				page, _ = n.Delegate(ctx, replication.DelegationRequest{Holder: h.ID, Seq: h.Seq, Dir: dir.ID, Limit: 100, TakesParts: true})
				return page != nil && len(page.Parts) == 4 && page.Entries[0].Covered
			})
			Must(t, change.do(h))
			if recalls := h.Recalls(&replication.DelegationPage{Grant: page.Parts[0].Grant}); len(recalls) > 0 != change.isOthers {
				t.Errorf("%s recalls %v", change.name, recalls)
			}
		}
	})
}
