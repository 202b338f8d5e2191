package protect_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

func boxWithFiles(t *testing.T, n *Node, from, to int) {
	for i := from; i < to; i++ {
		PutWith(t, n, fmt.Sprintf("d%d/f%d", i%4, i), "text", replication.PutOptions{})
	}
}

func openBox(t *testing.T) *Node {
	n := OpenNode(t, NewConfig(t))
	_, err := n.CreateBucket(t.Context(), "box", "me")
	Must(t, err)
	return n
}

func TestRestoreVisitsOnlyWhatChanged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := openBox(t), t.Context()
		for _, size := range []int{8, 200} {
			boxWithFiles(t, n, 0, size)
			s, err := n.CreateSnapshot(ctx, "box", "")
			Must(t, err)
			file, err := n.Resolve(ctx, "box", "d1/f1")
			Must(t, err)
			WriteAt(t, n, file.ID, 0, []byte("x"))
			PutWith(t, n, "d2/new", "", replication.PutOptions{})
			got, err := n.RestoreSnapshot(ctx, "box", s.Name, replication.RestoreOptions{NoUndo: true})
			if Must(t, err); got.Restored != 1 || got.Deleted != 1 || got.Unchanged > 3 {
				t.Errorf("in %d files: %+v", size, got)
			}
		}
	})
}

func TestRestoreKeepsALinkOutOfARenamedDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := openBox(t), t.Context()
		for _, outside := range []string{"a", "z"} { // before and after the directory
			MustPut(t, n, "dir/sub/"+outside, []byte("text"))
			Must(t, n.LinkObject(ctx, "box", "dir/sub/"+outside, "box", outside))
		}
		_, err := n.CreateSnapshot(ctx, "box", "one")
		Must(t, errors.Join(err, n.RenameObject(ctx, "box", "dir/", "box", "moved/", replication.RenameFlags{})))
		_, err = n.RestoreSnapshot(ctx, "box", "one", replication.RestoreOptions{NoUndo: true})
		Must(t, err)
		if _, inodes := liveState(t, n, "box"); inodes["a"] != inodes["dir/sub/a"] || inodes["z"] != inodes["dir/sub/z"] {
			t.Errorf("the links are broken: %v", inodes)
		}
	})
}

func TestDiffHasRenamedDirectoriesAndChangedRanges(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := openBox(t), t.Context()
		boxWithFiles(t, n, 0, 12)
		large := MustPut(t, n, "d0/large", RandomBytes(1, 300_000)).Inode.ID
		_, err := n.CreateSnapshot(ctx, "box", "one")
		Must(t, errors.Join(err, n.RenameObject(ctx, "box", "d0/", "box", "d1/moved/", replication.RenameFlags{})))
		WriteAt(t, n, large, 100_000, RandomBytes(2, 4096))
		_, err = n.CreateSnapshot(ctx, "box", "two")
		Must(t, err)
		for _, to := range []string{"two", ""} {
			page, err := n.DiffSnapshots(ctx, "box", "one", to, replication.DiffOptions{Renames: true, Ranges: true})
			Must(t, err)
			var got []string
			for _, c := range page.Changes {
				got = append(got, fmt.Sprint(c.Kind, " ", c.From, " ", c.Key, " ", page.Ranges[c.Key]))
			}
			if want := []string{"renamed d0/ d1/moved/ []", "modified d0/large d1/moved/large [{100000 4096}]"}; !slices.Equal(got, want) {
				t.Errorf("up to %q:\n got %q\nwant %q", to, got, want)
			}
		}
		if page, err := n.DiffSnapshots(ctx, "box", "one", "two", replication.DiffOptions{}); err != nil || len(page.Changes) < 8 {
			t.Errorf("without renames there are %d changes: %v", len(page.Changes), err)
		}
	})
}

func TestDiffToAnEarlierSnapshotHasTheNamesOfNewFragments(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := openBox(t), t.Context()
		MustPut(t, n, "dir/first", nil)
		dir, err := n.Resolve(ctx, "box", "dir")
		Must(t, err)
		SnapshotBox(t, n, "earlier")
		SplitApart(t, n, dir.ID)
		const added = 12
		for i := range added {
			MustPut(t, n, fmt.Sprint("dir/", i), nil)
		}
		SnapshotBox(t, n, "later")
		page, err := n.DiffSnapshots(ctx, "box", "later", "earlier", replication.DiffOptions{})
		if Must(t, err); len(page.Changes) != added {
			t.Errorf("the diff has %d changes, want %d", len(page.Changes), added)
		}
	})
}

func TestFirstSearchGivesAllOldFilesTheirHints(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := openBox(t), t.Context()
		UnderRulesOf(t, n, formats.Mirrors.Protocol()-1, func() { boxWithFiles(t, n, 0, 12) })
		_, inodes := liveState(t, n, "box")
		hinted := func() (count int) {
			for key, id := range inodes {
				Must(t, n.Parts.Coord.InView(ctx, id.Partition(), func(v *namespace.View) error {
					found, err := v.HintedInode(id)
					if err == nil && len(found.Hints) > 0 && strings.Contains(key, "/f") {
						count++
					}
					return err
				}))
			}
			return count
		}
		_, err := n.CreateSnapshot(ctx, "box", "one")
		Must(t, err)
		WriteAt(t, n, inodes["d1/f5"], 0, []byte("x"))
		for _, want := range []int{0, 12} {
			if got := hinted(); got != want {
				t.Errorf("%d files have hints, want %d", got, want)
			}
			if page, err := n.DiffSnapshots(ctx, "box", "one", "", replication.DiffOptions{}); err != nil || len(page.Changes) != 1 || page.Changes[0].Key != "d1/f5" {
				t.Fatalf("the changes are %+v: %v", page.Changes, err)
			}
		}
	})
}
