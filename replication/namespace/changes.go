package namespace

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// What a cut keeps is also the list of what has changed since, but for new names. This file adds
// those, and reads the list. See "Comparing" in ../internal/protect/snapshots/DESIGN.md. Since
// formats.Mirrors.

// addedKey returns the key that lists a new name under a cut. No preserved record has version 0.
func addedKey(ref SnapshotRef, dir object.InodeID, stored string) []byte {
	return append(ref.key(keyKept), historyKey(ref.Bucket, dentryKey(dir, stored), 0)[bucketPrefixSize:]...)
}

// listAdded lists a new name under the latest cut of each bucket.
func (s *state) listAdded(buckets []object.InodeID, dir object.InodeID, stored string) {
	for _, bucket := range buckets {
		if cover := s.covers.of[bucket]; cover.Tracked {
			s.store(addedKey(SnapshotRef{bucket, cover.Latest.ID}, dir, stored), &keptRec{NoRecord: true, Added: true})
		}
	}
}

// unlistAdded undoes listAdded for a name that goes before any cut has had it.
func (s *state) unlistAdded(buckets []object.InodeID, dir object.InodeID, stored string, since uint64) {
	for _, bucket := range buckets {
		if cover := s.covers.of[bucket]; cover.Tracked && !cover.Latest.sees(since) {
			s.drop(addedKey(SnapshotRef{bucket, cover.Latest.ID}, dir, stored))
		}
	}
}

// Changes is what may differ between two states of a bucket in one partition.
type Changes struct {
	// Names are stored names, each in its directory or fragment.
	Names []object.Spot
	// Inodes existed in the earlier state.
	Inodes []object.InodeID
	// Tracked means that the labels were right in both states, and that the lists lack nothing
	// unless they are Truncated.
	Tracked, Truncated bool
}

// Changes lists up to limit changes between two snapshots of a bucket. Snapshot 0 is the bucket as it is.
func (v *View) Changes(bucket object.InodeID, a, b uint64, limit int) (c Changes, _ error) {
	for _, id := range []uint64{a, b} {
		tracked, found, err := v.isTracked(SnapshotRef{bucket, id})
		if err != nil || found && !tracked {
			return Changes{}, err
		}
		c.Truncated = c.Truncated || !found // the partition is younger
	}
	if c.Tracked = true; c.Truncated {
		return c, nil
	}
	from, to := min(a, b), max(a, b)
	if from == 0 {
		from, to = to, math.MaxUint64
	}
	const suffix = bucketPrefixSize + 8
	err := v.snap.Ascend(SnapshotRef{bucket, from}.key(keyKept), SnapshotRef{bucket, to}.key(keyKept), func(k, _ []byte) (bool, error) {
		own := k[suffix:]
		if own[0] != keyDentry && own[0] != keyInode { // content changes only with its inode
			return true, nil
		}
		if c.Truncated = len(c.Names)+len(c.Inodes) == limit; c.Truncated {
			return false, nil
		}
		if id := object.InodeID(binary.BigEndian.Uint64(own[1:])); own[0] == keyInode {
			c.Inodes = append(c.Inodes, id)
		} else {
			c.Names = append(c.Names, object.Spot{Dir: id, Name: unescapeName(own)})
		}
		return true, nil
	})
	return c, err
}

// ChangedSince returns the buckets that may have changed since some tracked cuts, which are sorted by bucket.
// Its reads grow with the buckets that have preserved records here, and not with the others.
func (v *View) ChangedSince(cuts []SnapshotRef) (changed []object.InodeID, _ error) {
	marks, err := v.Marks()
	next := []byte{} // the first change from the latest cut that was sought on, or nil if there is none
	for i := 0; i < len(cuts) && err == nil; i++ {
		if from := cuts[i].key(keyKept); next != nil && bytes.Compare(next, from) < 0 {
			next = nil
			err = v.snap.Ascend(from, []byte{keyKept + 1}, func(k, _ []byte) (bool, error) {
				if kind := k[len(from)]; kind == keyDentry || kind == keyInode || refOfKey(k).Bucket != cuts[i].Bucket {
					next = bytes.Clone(k)
				}
				return next == nil, nil
			})
		}
		if bucket := cuts[i].Bucket; next != nil && refOfKey(next).Bucket == bucket || !marks.Started || marks.Covers(bucket) {
			changed = append(changed, bucket)
		}
	}
	return changed, err
}

func (v *View) isTracked(ref SnapshotRef) (tracked, found bool, err error) {
	if ref.ID == 0 {
		marks, err := v.Marks()
		return marks.Started && !marks.Covers(ref.Bucket), true, err
	}
	var rec cutRec
	found, err = v.load(ref.key(keyCut), &rec)
	return rec.Tracked, found, err
}

// unescapeName returns the stored name in a dentry's key as the history has it, without the bucket.
func unescapeName(key []byte) string {
	return string(bytes.ReplaceAll(key[dirPrefixSize:len(key)-2-8], []byte{0, 0xff}, []byte{0}))
}

// OpenIn lists the unfinished transactions that have prepared a change of a bucket in this partition.
// Changes lacks what their finish will do, even if they have committed.
func (v *View) OpenIn(bucket object.InodeID) (list []TxRef, _ error) {
	visit := func(_, b []byte) (bool, error) {
		var rec txRec
		if err := codec.dec.Unmarshal(b, &rec); err != nil {
			return false, err
		}
		touches, err := v.touches(rec.Halves, bucket)
		if touches {
			list = append(list, rec.Ref)
		}
		return true, err
	}
	// The gap skips the tombstones of this partition's own transactions.
	if err := v.snap.Ascend([]byte{keyTx}, txKey(keyTx, TxID{First: v.part}), visit); err != nil {
		return nil, err
	}
	err := v.snap.Ascend(txKey(keyTx, TxID{First: v.part, Seq: v.txLow}), []byte{keyTx + 1}, visit)
	return list, err
}

// touches reports whether some prepared operations have an inode of a bucket in their footprint.
func (v *View) touches(prepared []Half, bucket object.InodeID) (bool, error) {
	for _, h := range prepared {
		for _, id := range h.row().footprint(&h) {
			var r inodeRec
			if found, err := v.load(inodeKey(id), &r); err != nil || found && r.belongsTo(bucket) {
				return err == nil, err
			}
		}
	}
	return false, nil
}
