package namespace

import (
	"bytes"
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

// wantedInode is an inode to read, and its place in the caller's list.
type wantedInode struct {
	id object.InodeID
	at int
}

// firstRun returns how many of the inodes, which are sorted by ID, one scan should read.
func firstRun(wanted []wantedInode) int {
	n := 1
	for n < len(wanted) && scanGap(wanted[n-1].id, wanted[n].id) <= maxScanGap {
		n++
	}
	return n
}

// FillAttrs sets Attr in those entries without it whose inodes are in the view's partition. Attr
// stays nil if the inode was deleted.
func (v *View) FillAttrs(entries []object.DirEntry) error {
	wanted := make([]wantedInode, 0, len(entries))
	for i, e := range entries {
		if e.Attr == nil && e.Inode.Partition() == v.part {
			wanted = append(wanted, wantedInode{e.Inode, i})
		}
	}
	return v.eachInode(wanted, func(w wantedInode, record []byte) (err error) {
		// Hard links get a record each, because callers change them.
		if entries[w.at].Attr, err = v.decodeNoting(record); err != nil {
			return errUnreadable(inodeKey(w.id), err)
		}
		return nil
	})
}

// InodeRecords returns the stored records of inodes; that of a deleted one is empty. It returns none
// if they have more than so many bytes, or if one is under a whole claim.
func (v *View) InodeRecords(ids []object.InodeID, size int) ([][]byte, error) {
	wanted, records := make([]wantedInode, len(ids)), make([][]byte, len(ids))
	for i, id := range ids {
		wanted[i] = wantedInode{id, i}
	}
	err := v.eachInode(wanted, func(w wantedInode, record []byte) error {
		if size -= len(record); size >= 0 {
			records[w.at] = bytes.Clone(record)
			_, _ = v.decodeNoting(record) // the caller reports damage
		}
		return nil
	})
	if err != nil || size < 0 {
		return nil, err
	}
	if claims, err := v.TakeClaims(); err != nil || len(claims) > 0 {
		return nil, err
	}
	return records, nil
}

// DecodeInode decodes one of the InodeRecords.
func DecodeInode(record []byte) (*object.Inode, error) { return decodeInode(record) }

// eachInode sorts inodes, and calls fn with the record of each that exists. Those that were created close
// together are read in one scan.
func (v *View) eachInode(wanted []wantedInode, fn func(w wantedInode, record []byte) error) error {
	slices.SortFunc(wanted, func(a, b wantedInode) int { return cmp.Compare(a.id, b.id) })
	for len(wanted) > 0 {
		n := firstRun(wanted)
		if err := v.readRun(wanted[:n], fn); err != nil {
			return err
		}
		wanted = wanted[n:]
	}
	return nil
}

func (v *View) readRun(run []wantedInode, fn func(w wantedInode, record []byte) error) error {
	if len(run) == 1 {
		record, found, err := v.snap.Get(inodeKey(run[0].id))
		if err != nil || !found {
			return err
		}
		return fn(run[0], record)
	}
	start, end := inodeKey(run[0].id), after(inodeKey(run[len(run)-1].id))
	return v.snap.Ascend(start, end, func(k, record []byte) (bool, error) {
		id := object.InodeID(binary.BigEndian.Uint64(k[1:]))
		for ; len(run) > 0 && run[0].id <= id; run = run[1:] {
			if run[0].id < id {
				continue // deleted
			}
			if err := fn(run[0], record); err != nil {
				return false, err
			}
		}
		return len(run) > 0, nil
	})
}
