package queue

import (
	"math"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A rename has two names but is one call, so the fsync of either name or directory reports it.
func TestAnyReportOfALostRenameEndsTheBlock(t *testing.T) {
	const file, successor, unrelated object.InodeID = 10, 11, 12
	from, to := object.Spot{Dir: 1, Name: "old"}, object.Spot{Dir: 2, Name: "new"}
	for name, sync := range map[string]struct {
		inode object.InodeID
		names []object.Spot
	}{
		"the file":                       {inode: file},
		"the old directory":              {inode: from.Dir},
		"the new directory":              {inode: to.Dir},
		"another file with the old name": {successor, []object.Spot{from}},
		"another file with the new name": {successor, []object.Spot{to}},
	} {
		t.Run(name, func(t *testing.T) {
			var l Losses
			step := &Step{}
			step.Op, step.Inode = api.StepRename, api.ID(file)
			step.Dir, step.Name = api.ID(from.Dir), api.Name(from.Name)
			step.NewDir, step.NewName = api.ID(to.Dir), api.Name(to.Name)
			l.Add(Failed{Step: step})
			fails := func(inode object.InodeID, names ...object.Spot) bool { // through a new descriptor
				var seen atomic.Uint64
				seen.Store(l.Count())
				return l.Report(0, inode, names, 0, &seen, func() {})
			}

			if fails(unrelated) || l.Allows(Destroyer{}) {
				t.Fatal("the fsync of an unrelated file reports the rename")
			}
			if !fails(sync.inode, sync.names...) {
				t.Fatal("the fsync succeeds")
			}
			if !l.Allows(Destroyer{}) || l.Concerns(from) || l.Concerns(to) {
				t.Errorf("still blocked: overwrites %t, the old name %t, the new name %t", !l.Allows(Destroyer{}), l.Concerns(from), l.Concerns(to))
			}
			for _, dir := range []object.InodeID{from.Dir, to.Dir} { // each still reports it once
				if got, want := fails(dir), dir != sync.inode; got != want {
					t.Errorf("the next fsync of directory %d fails: %t, want %t", dir, got, want)
				}
			}
		})
	}
}

func TestDescriptorThatWasOpenReportsALossThatAnotherHasReported(t *testing.T) {
	const file, oldDir, newDir = 10, 1, 2
	var l Losses
	var fileSeen, dirSeen atomic.Uint64 // both are open before the loss
	l.Add(Failed{Step: &Step{Step: api.Step{Op: api.StepRename, Inode: file, Dir: oldDir, Name: "old", NewDir: newDir, NewName: "new"}}})
	if !l.Report(0, oldDir, nil, 0, &dirSeen, func() {}) {
		t.Fatal("the fsync of the directory succeeds")
	}
	const writtenSince = math.MaxInt64
	for _, want := range []bool{true, false} {
		if got := l.Report(0, file, nil, writtenSince, &fileSeen, func() {}); got != want {
			t.Errorf("the fsync of the file fails: %t, want %t", got, want)
		}
	}
}
