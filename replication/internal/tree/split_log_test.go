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

// splitLog returns the log of a holder that creates the files of a split directory in one of its parts.
func splitLog(t *testing.T, n *Node, dir, part object.InodeID, names ...string) *Log {
	l := NewLogIn(t, n, dir, names...)
	l.Parts[dir] = part
	return l
}

func TestLogInASplitDirectoryKeepsVersionsAndEvents(t *testing.T) {
	for host := range 2 {
		SimulateCase(t, host, func(t *testing.T) {
			n, r := VersionedNode(t), NewReceiver(t)
			dir := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
			Must(t, n.Parts.Splitter.Split(t.Context(), dir.Split.Fragments[0], []object.PartitionID{1, 2}))
			r.Tell(t, n, "box", nil)
			q := splitLog(t, n, dir.ID, []object.InodeID{dir.ID, dir.Split.Fragments[1]}[host], "before", "after")
			q.ChangeEveryWay()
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
		q := splitLog(t, n, dir.ID, dir.ID, "before", "after")
		file := q.IDs["before"]
		q.Send(q.Mkdir("sub"), q.Rename("before", "renamed"))
		Must(t, n.Parts.Coord.InView(ctx, file.Partition(), func(v *namespace.View) error {
			found, err := v.HintedInode(file)
			if err == nil && found.Hints[0].Name != "renamed" {
				t.Errorf("the file has the hints %v", found.Hints)
			}
			return err
		}))

		q.File("refused", "") // its create is never applied
		if applied, err := q.Try(false, q.File("sub/file", ""), q.Rename("refused", "other")); err != nil || applied.Steps != 1 {
			t.Errorf("a log that ends with the rename of a missing file: %+v, %v", applied, err)
		}
		CheckWholeAtRest(t, n)
	})
}

func TestRefusalInASplitDirectoryLeavesAPrefix(t *testing.T) {
	for _, refuser := range []string{"name", "file", "decider"} {
		SimulateCase(t, refuser, func(t *testing.T) {
			n, _ := NewNode(t)
			dir := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
			q := splitLog(t, n, dir.ID, dir.ID, "before", "after")
			calls := []replication.QueuedStep{q.File("a", ""), q.File("b", ""), q.File("refused", ""), q.File("c", ""), q.Unlink("before")}
			kind := object.KindConflict
			switch refuser {
			case "name":
				calls[2].Name = "after"
			case "file":
				calls[2] = q.Step(replication.QueuedUnlink, "after")
				time.Sleep(time.Second)
				WriteAt(t, n, q.IDs["after"], 0, []byte("changed"))
			case "decider":
				calls[2].Inode, kind = calls[2].Inode-3, object.KindInvalid
			}
			if applied, err := q.Try(false, calls...); err != nil || applied.Steps != 2 {
				t.Errorf("the log: %+v, %v", applied, err)
			}
			_, err := q.Try(true, calls[2:]...)
			assert.Kind(t, err, kind)
			if got, want := namesIn(t, n, dir.ID, 10, func() {}), []string{"a", "after", "b", "before"}; !slices.Equal(got, want) {
				t.Errorf("the directory has %q, want %q", got, want)
			}
			CheckWholeAtRest(t, n)
		})
	}
}

// The decider applies six of the calls. Its node crashes before each entry in turn.
func TestLogInASplitDirectoryIsAtomic(t *testing.T) {
	need.Long(t)
	for crashAt := int64(1); crashAt <= 7; crashAt++ {
		SimulateCase(t, crashAt, func(t *testing.T) {
			n, _ := NewNode(t)
			dir := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2, 3})
			q := splitLog(t, n, dir.ID, dir.ID, "before")
			calls, want := []replication.QueuedStep{q.Unlink("before")}, []string{"0", "1", "2", "3", "4", "after"}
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
			_, err := q.Try(false, calls...)
			stop()
			if got := namesIn(t, n, dir.ID, 100, func() {}); !slices.Equal(got, want) && (err == nil || !slices.Equal(got, []string{"after", "before"})) {
				t.Errorf("after %v the directory has %q", err, got)
			}
			if applied, err := q.Try(true, calls...); err != nil || applied.Steps != 6 {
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

func TestLogNamesOnlyPartsOfItsDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		dir, other := SplitWithFiles(t, n, "dir", []object.PartitionID{1, 2}), SplitWithFiles(t, n, "other", []object.PartitionID{1, 2})
		q := splitLog(t, n, dir.ID, dir.Split.Fragments[0])
		step := q.File("file", "")
		step.Part = other.Split.Fragments[0]
		_, err := q.Try(false, step)
		assert.Kind(t, err, object.KindStale)
		_, _, err = q.Holder.Create(replication.DelegatedCreation{Dir: dir.ID, Part: step.Part, Name: "file"}, "")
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
