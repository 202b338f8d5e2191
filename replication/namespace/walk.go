package namespace

import (
	"cmp"
	"context"
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Visitor gets every record of a partition that an invariant is about. All
// functions but SnapshotFault must be set.
type Visitor struct {
	Inode     func(i object.Inode, marked bool)
	Dentry    func(dir object.InodeID, e object.Dentry, marked bool)
	Extent    func(e object.Extent) // in force, retired, or kept for snapshots
	Chunk     func(c ChunkRef, refs int)
	Foreign   func(id object.ChunkID, refs, held int)
	Releasing func(id object.ChunkID)
	Tx        func(TxRef)
	Garbage   func()
	// Locks is called for each inode with locks, and for each record that says it has
	// some; fault: what is wrong with them.
	Locks func(id object.InodeID, fault string)
	// Usage is called for each inode, upload and part that counts in a bucket, with what it counts for, and
	// (recorded) for each record of a bucket's usage.
	Usage func(bucket object.InodeID, u Usage, recorded bool)
	// SnapshotFault is called for each inconsistency in what the partition keeps for snapshots.
	SnapshotFault func(fault string)
}

func (to Visitor) count(bucket object.InodeID, h Holdings) {
	if bucket != 0 {
		to.Usage(bucket, h.total(), false)
	}
}

// walkBreath is how many records Walk shows between two looks at its context.
const walkBreath = 1024

// Walk shows the whole partition to a visitor, in the order of the keys: its
// chunks come in the order of their ids. It ends with ctx.
func (v *View) Walk(ctx context.Context, to Visitor) error {
	n, cuts := 0, newCutAudit()
	err := v.snap.Ascend(nil, nil, func(k, b []byte) (bool, error) {
		if n++; n%walkBreath == 1 {
			progress.Note(ctx)
			if err := ctx.Err(); err != nil {
				return false, err
			}
		}
		if len(k) == 0 {
			return true, nil
		}
		return true, cmp.Or(v.visit(to, k, b), cuts.visit(to, k, b))
	})
	if err == nil {
		cuts.report(to)
	}
	return err
}

func (v *View) visit(to Visitor, k, b []byte) error {
	decode := codec.dec.Unmarshal
	switch k[0] {
	case keyInode:
		var r inodeRec
		if err := decode(b, &r); err != nil {
			return err
		}
		moving := false
		if split := r.I.Split; split != nil { // its fragments are shown as subdirectories without a name
			for _, fragment := range split.Fragments {
				to.Dentry(r.I.ID, object.Dentry{Inode: fragment, Type: object.TypeDirectory}, false)
			}
			r.I.Nlink, moving = r.I.Nlink+uint32(len(split.Fragments)), split.Moving != nil
		}
		to.Inode(r.I, r.Dead != nil || r.Hold != nil || r.Saving != nil || moving)
		if c := r.charges(); r.Counted {
			c.each(1, to.count)
		}
	case keyUpload:
		var r UploadRec
		if err := decode(b, &r); err != nil {
			return err
		}
		to.count(r.CountedIn, uploaded(1, 0))
	case keyPart:
		var r PartRec
		if err := decode(b, &r); err != nil {
			return err
		}
		to.count(r.CountedIn, uploaded(0, r.Size))
	case keyUsage:
		var h Holdings
		if err := decode(b, &h); err != nil {
			return err
		}
		to.Usage(bucketOfKey(k), h.total(), true)
	case keyDentry:
		var r dentryRec
		if err := decode(b, &r); err != nil {
			return err
		}
		name := string(k[11:])
		if r.Type == object.TypeDirectory {
			name, _ = plainName(name)
		}
		dir := object.InodeID(binary.BigEndian.Uint64(k[1:9]))
		to.Dentry(dir, object.Dentry{Name: name, Inode: r.Inode, Type: r.Type}, r.Tx != nil)
	case keyExtent, keyRetired:
		var e object.Extent
		if err := decode(b, &e); err != nil {
			return err
		}
		to.Extent(e)
	case keyChunk:
		var r chunkRec
		if err := decode(b, &r); err != nil {
			return err
		}
		to.Chunk(ChunkRef{ID: v.chunkID(k), Length: r.Length, SHA256: r.SHA256, Scheme: r.Scheme}, int(r.Refs))
	case keyForeign:
		var r foreignRec
		if err := decode(b, &r); err != nil {
			return err
		}
		id, err := object.ChunkIDFromBinary(k[1:])
		if err != nil {
			return err
		}
		to.Foreign(id, int(r.Refs), int(r.Held))
	case keyRelease:
		to.Releasing(v.chunkID(k))
	case keyTx:
		var r txRec
		if err := decode(b, &r); err != nil {
			return err
		}
		to.Tx(r.Ref)
	case keyGarbage:
		to.Garbage()
	case keyLocks, keyLocker:
		id := object.InodeID(binary.BigEndian.Uint64(k[len(k)-8:]))
		fault, err := v.lockFault(id, k)
		if err != nil {
			return err
		}
		to.Locks(id, fault)
	}
	return nil
}
