package namespace

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxScanGap is how many records, live or deleted, a scan may step over between two inodes: a
// lookup costs about as much as that many steps.
const maxScanGap = 8

// scanGap estimates the records from one inode to a later one. Most log entries create one inode or
// none, but a high ordinal shows that its entry has reserved a range, which a mount fills in order.
func scanGap(from, to object.InodeID) uint64 {
	if from.Born() == to.Born() {
		return uint64(to - from)
	}
	ordinal := func(id object.InodeID) uint64 { return uint64(id - object.NewInodeID(id.Partition(), id.Born(), 0)) }
	return to.Born() - from.Born() + ordinal(from) + ordinal(to)
}

// firstRun returns how many of the entries, which are sorted by inode ID, one scan should read.
func firstRun(entries []*object.DirEntry) int {
	n := 1
	for n < len(entries) && scanGap(entries[n-1].Inode, entries[n].Inode) <= maxScanGap {
		n++
	}
	return n
}

// FillAttrs sets Attr in those entries without it whose inodes are in the view's partition. Attr
// stays nil if the inode was deleted. Inodes that were created close together are read in one scan.
func (v *View) FillAttrs(entries []object.DirEntry) error {
	wanted := make([]*object.DirEntry, 0, len(entries))
	for i := range entries {
		if e := &entries[i]; e.Attr == nil && e.Inode.Partition() == v.part {
			wanted = append(wanted, e)
		}
	}
	slices.SortFunc(wanted, func(a, b *object.DirEntry) int { return cmp.Compare(a.Inode, b.Inode) })
	for len(wanted) > 0 {
		n := firstRun(wanted)
		if err := v.fillRun(wanted[:n]); err != nil {
			return err
		}
		wanted = wanted[n:]
	}
	return nil
}

// fillRun reads the inodes of entries that are sorted by inode ID.
func (v *View) fillRun(run []*object.DirEntry) (err error) {
	if len(run) == 1 {
		if run[0].Attr, err = v.Inode(run[0].Inode); object.IsKind(err, object.KindStale) {
			return nil
		}
		return err
	}
	start, end := inodeKey(run[0].Inode), after(inodeKey(run[len(run)-1].Inode))
	return v.snap.Ascend(start, end, func(k, b []byte) (_ bool, err error) {
		id := object.InodeID(binary.BigEndian.Uint64(k[1:]))
		for ; len(run) > 0 && run[0].Inode <= id; run = run[1:] {
			if run[0].Inode < id {
				continue // deleted
			}
			// Hard links get a record each, because callers change them.
			if run[0].Attr, err = decodeInode(b); err != nil {
				return false, errUnreadable(k, err)
			}
		}
		return len(run) > 0, nil
	})
}
