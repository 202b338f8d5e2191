package namespace

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestCatalogRefusesSnapshotsPastTheLimit(t *testing.T) {
	t.Parallel()
	a := newApplier(t)
	begin := &Command{Catalog: &CatalogOp{Bucket: 7, Begin: &BeginSnapshot{}}}
	for i := range MaxSnapshots {
		a.apply(&Command{Catalog: &CatalogOp{Bucket: 7, Commit: &SnapshotRec{ID: a.apply(begin).Snapshot.ID, Name: fmt.Sprint(i)}}})
	}
	if r := a.attempt(begin); r.Kind != object.KindQuota || !strings.Contains(r.Message, "limit of 1024 snapshots") {
		t.Errorf("one more: %+v", r)
	}
	a.apply(&Command{Catalog: &CatalogOp{Bucket: 7, Delete: &SnapshotRec{Name: "0"}}})
	a.apply(begin)
}

// cutRoot freezes the root directory and makes a wide cut.
func (a *applier) cutRoot(ref SnapshotRef, between func(freeze *Command, index uint64)) *Result {
	freeze := &Command{Cut: &CutOp{Snapshot: ref, Wide: true, Freeze: &Freeze{}}}
	index := a.apply(freeze).Freeze.Index
	between(freeze, index)
	return a.attempt(&Command{Cut: &CutOp{Snapshot: ref, Thaw: &Thaw{Index: index, Cut: true}}})
}

// Otherwise a write that came between the two freezes could be in the snapshot without an earlier one.
func TestDuplicateFreezeDoesNotReviveAnAbortedCut(t *testing.T) {
	t.Parallel()
	a, ref := newApplier(t), SnapshotRef{Bucket: 7, ID: 1}
	put := &Command{Put: &Put{Dir: object.RootInode, Name: "f", Node: object.Inode{Type: object.TypeRegular}}}
	r := a.cutRoot(ref, func(freeze *Command, index uint64) {
		if r := a.attempt(put); r.Frozen == nil || r.Kept() {
			t.Errorf("a write during the freeze: %+v", r)
		}
		a.apply(&Command{Cut: &CutOp{Snapshot: ref, Thaw: &Thaw{Index: index}}})
		a.apply(put)
		a.apply(freeze)
	})
	if r.Kind != object.KindConflict {
		t.Errorf("the cut: %+v", r)
	}
}

func TestWalkReportsLostHistory(t *testing.T) {
	t.Parallel()
	a, ref := newApplier(t), SnapshotRef{Bucket: 7, ID: 1}
	a.cutRoot(ref, func(*Command, uint64) {})
	a.apply(&Command{SetAttr: &SetAttr{Inode: object.RootInode, Mode: new(uint32(0o700))}})
	faults := func() (list []string) {
		v := a.m.View()
		defer v.Close()
		err := v.Walk(t.Context(), Visitor{Inode: func(object.Inode, bool) {}, SnapshotFault: func(f string) { list = append(list, f) }})
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	if got := faults(); len(got) != 0 {
		t.Fatalf("a sound partition: %q", got)
	}
	txn := a.m.o.Store.Begin()
	if err := txn.Delete(historyKey(ref.Bucket, inodeKey(object.RootInode), a.index)); err != nil || txn.Commit(a.index) != nil {
		t.Fatal(err)
	}
	if got := faults(); len(got) != 1 || !strings.Contains(got[0], "lost 1 records") {
		t.Errorf("after the loss: %q", got)
	}
}

func TestWideBucketsAreLimited(t *testing.T) {
	t.Parallel()
	a := newApplier(t)
	for bucket := range object.InodeID(maxWideBuckets) {
		a.cutRoot(SnapshotRef{Bucket: 10 + bucket, ID: 1}, func(*Command, uint64) {})
	}
	recall := &Command{Cut: &CutOp{Snapshot: SnapshotRef{Bucket: 7, ID: 2}, Wide: true, Recall: true}}
	if r := a.attempt(recall); r.Kind != object.KindBusy {
		t.Errorf("one more: %+v", r)
	}
	a.apply(&Command{Cut: &CutOp{Snapshot: SnapshotRef{Bucket: 10, ID: 1}, Narrow: true}})
	a.apply(recall)
}
