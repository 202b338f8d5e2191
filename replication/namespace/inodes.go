package namespace

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxScanGap is how many log entries apart two inodes may have been created for one scan to read
// both. It bounds the records, live or deleted, that the scan steps over between them: a lookup
// costs about as much as that many steps.
const maxScanGap = 8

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
		n := 1
		for n < len(wanted) && wanted[n].Inode.Born()-wanted[n-1].Inode.Born() <= maxScanGap {
			n++
		}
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
