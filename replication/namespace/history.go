package namespace

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The first change of a record after a cut moves the old value to the bucket's history. An extent
// moves there, with its chunk reference, when it would be reclaimed.

// historyRec is a value that a record had in the cuts at indexes [From, Until).
type historyRec struct {
	From  uint64 `cbor:"1,keyasint"`
	Until uint64 `cbor:"2,keyasint"`
	Value []byte `cbor:"3,keyasint"` // empty for inline content that has stayed under its own key
}

func (h *historyRec) visibleAt(index uint64) bool { return h.From <= index && index < h.Until }

// keptRec lists a historyRec under the latest cut that has it, so that dropping a cut costs only as
// much as the cut kept.
type keptRec struct {
	From uint64 `cbor:"1,keyasint"`
	// Bytes is the data that left the bucket with the record, and Written when it was written.
	Bytes   int64  `cbor:"2,keyasint,omitempty"`
	Written uint64 `cbor:"3,keyasint,omitempty"`
	// NoRecord means that only Bytes counts: the cut has them in an older, longer extent.
	NoRecord bool `cbor:"4,keyasint,omitempty"`
	// Added, with NoRecord, stands for a name that the cut lacks.
	Added bool `cbor:"5,keyasint,omitempty"`
}

// retiredRec is a replaced extent. Remaining bytes of it were filed anew.
type retiredRec struct {
	object.Extent
	Remaining int64 `cbor:"100,keyasint,omitempty"`
}

// historyKey returns the key of a record's value in a bucket's history. version is Until, or From
// for an extent.
func historyKey(bucket object.InodeID, key []byte, version uint64) []byte {
	return be64(historyPrefix(bucket, key), version)
}

// historyPrefix is the start of the history of one key. A name is escaped and terminated, so that
// names keep their order.
func historyPrefix(bucket object.InodeID, key []byte) []byte {
	out := bucketPrefix(keyHistory, bucket)
	if key[0] != keyDentry {
		return append(out, key...)
	}
	out = append(out, key[:dirPrefixSize]...)
	out = append(out, bytes.ReplaceAll(key[dirPrefixSize:], []byte{0}, []byte{0, 0xff})...)
	return append(out, 0, 0)
}

// bucketPrefixSize is the length of a bucketPrefix.
const bucketPrefixSize = 1 + 8

// historyName returns the stored name in the key of a dentry's history.
func historyName(key []byte) string { return unescapeName(key[bucketPrefixSize:]) }

// historyOffset returns the offset in the key of an extent's history.
func historyOffset(key []byte) int64 { return int64(binary.BigEndian.Uint64(key[len(key)-16:])) }

// latestBefore returns the bucket's latest cut before an index.
func (s *state) latestBefore(bucket object.InodeID, index uint64) cutRef {
	if latest := s.covers.of[bucket].Latest; latest.Index < index {
		return latest
	}
	return s.cutBefore(SnapshotRef{bucket, math.MaxUint64}, index)
}

// anySees reports whether one of the buckets has a cut at or after an index.
func (s *state) anySees(buckets []object.InodeID, index uint64) bool {
	for _, bucket := range buckets {
		if s.covers.of[bucket].Latest.sees(index) {
			return true
		}
	}
	return false
}

// preserve adds a value to the history of each bucket that has a cut in its interval, and returns
// their number. kept has the bytes to count.
func (s *state) preserve(buckets []object.InodeID, key []byte, h historyRec, kept keptRec) (copies int) {
	version := h.Until
	if kept.From = h.From; key[0] == keyExtent {
		version = h.From
	}
	for _, bucket := range buckets {
		cut, at := s.latestBefore(bucket, h.Until), historyKey(bucket, key, version)
		if kept.NoRecord = !cut.sees(h.From); !kept.NoRecord {
			s.store(at, &h)
			s.preserved += len(h.Value)
			copies++
		}
		s.keepFor(bucket, cut, at[bucketPrefixSize:], kept)
	}
	return copies
}

// keepFor lists a record of the history under a cut, unless the cut has nothing of it.
func (s *state) keepFor(bucket object.InodeID, cut cutRef, suffix []byte, kept keptRec) {
	if cut.ID == 0 || kept.NoRecord && !kept.Added && (kept.Bytes == 0 || !cut.sees(kept.Written)) {
		return
	}
	ref := SnapshotRef{bucket, cut.ID}
	s.store(append(ref.key(keyKept), suffix...), &kept)
	if rec := new(cutRec); kept.Bytes > 0 && s.load(ref.key(keyCut), rec) {
		rec.Bytes += kept.Bytes
		s.store(ref.key(keyCut), rec)
	}
}

// since is an index at or before the entry that wrote the record, and after every cut that has an
// older one.
func (r *inodeRec) since() uint64 { return max(r.Since, r.I.ID.Born()) }

// preserveInode preserves the stored record of an inode that is about to be stored or dropped.
func (s *state) preserveInode(r *inodeRec) {
	buckets := s.covers.preserving(r)
	if !s.anySees(buckets, r.since()) {
		return
	}
	key := inodeKey(r.I.ID)
	var old inodeRec
	if value, ok := s.loadRaw(key); ok && s.decode(key, value, &old) && old.I.Nlink > 0 {
		s.preserve(buckets, key, historyRec{old.since(), s.index, value}, keptRec{})
	}
	r.Since = s.index
}

// preserveInline preserves the inline content that a file had until an index. The caller stores or
// drops the inode.
func (s *state) preserveInline(r *inodeRec, until uint64) {
	buckets, since := s.covers.preserving(r), max(r.InlineSince, r.I.ID.Born())
	if !s.anySees(buckets, since) {
		return
	}
	key := inlineKey(r.I.ID)
	if value, ok := s.loadRaw(key); ok {
		s.preserve(buckets, key, historyRec{since, until, value}, keptRec{Bytes: int64(len(value)), Written: since})
	}
	r.InlineSince = s.index
}

// dropInline drops the inline content of a file that is being reclaimed. If one bucket alone
// preserves it, it stays where it is and belongs to that history.
func (s *state) dropInline(r *inodeRec) {
	key, buckets, since := inlineKey(r.I.ID), s.covers.preserving(r), max(r.InlineSince, r.I.ID.Born())
	switch {
	case !r.I.Inline || !s.anySees(buckets, since):
	case len(buckets) > 1:
		s.preserveInline(r, r.I.Change)
	case s.preserve(buckets, key, historyRec{From: since, Until: r.I.Change}, keptRec{Bytes: r.I.Blocks, Written: since}) > 0:
		return
	}
	s.drop(key)
}

// preserveDentry preserves an entry of dir that is about to be replaced or dropped. old may be nil.
func (s *state) preserveDentry(dir *inodeRec, stored string, old *dentryRec) {
	if old == nil {
		return
	}
	buckets := s.covers.preserving(dir)
	if s.unlistAdded(buckets, dir.I.ID, stored, old.Since); s.anySees(buckets, old.Since) {
		value, err := codec.enc.Marshal(&dentryRec{Inode: old.Inode, Type: old.Type})
		s.fail(err)
		s.preserve(buckets, dentryKey(dir.I.ID, stored), historyRec{old.Since, s.index, value}, keptRec{})
	}
}

// storeNewDentry stores an entry that no existing cut has.
func (s *state) storeNewDentry(dir *inodeRec, stored string, e dentryRec) {
	if buckets := s.covers.preserving(dir); len(buckets) > 0 {
		e.Since = s.index
		s.listAdded(buckets, dir.I.ID, stored)
	}
	s.store(dentryKey(dir.I.ID, stored), &e)
}

// preserveExtent is called for an extent of g that is being dropped, and was in force until an
// index. It reports whether the history has taken over its chunk reference.
func (s *state) preserveExtent(g *garbageRec, e *retiredRec, until uint64) bool {
	if len(g.Buckets) == 0 {
		return false
	}
	value, err := codec.enc.Marshal(&e.Extent)
	s.fail(err)
	copies := s.preserve(g.Buckets, extentKey(g.Content, e.Offset), historyRec{e.Born, until, value},
		keptRec{Bytes: e.Length - e.Remaining, Written: writtenAt(&e.Extent)})
	for range copies - 1 {
		s.refExtent(&e.Extent, false)
	}
	return copies > 0
}

// writtenAt returns when an extent's bytes became part of their content.
func writtenAt(e *object.Extent) uint64 {
	if e.Written != 0 {
		return e.Written
	}
	return e.Born
}

// pruneStep bounds the records of one Prune. Each may owe a reference to another partition.
const pruneStep = maxOwed

// prune passes what a dropped cut kept to the cut before it, or deletes it. The record of the
// dropped cut is the key at which to continue.
func (s *state) prune(ref SnapshotRef) *Result {
	from, ok := s.loadRaw(ref.key(keyDropped))
	if !ok {
		return &Result{Done: true}
	}
	prefix, previous := ref.key(keyKept), s.cutBefore(ref, s.index)
	owed := map[object.PartitionID][]object.ChunkID{}
	var last []byte
	count := 0
	s.scan(append(ref.key(keyKept), from...), after(prefix), func(k, b []byte) bool {
		var kept keptRec
		if !s.decode(k, b, &kept) {
			return false
		}
		last = bytes.Clone(k[len(prefix):])
		if !kept.NoRecord && !previous.sees(kept.From) {
			s.dropHistory(append(bucketPrefix(keyHistory, ref.Bucket), last...), owed)
			kept.NoRecord = true
		}
		s.keepFor(ref.Bucket, previous, last, kept)
		s.drop(bytes.Clone(k))
		count++
		return count < pruneStep
	})
	s.owedRefs(owed)
	if count < pruneStep {
		s.drop(ref.key(keyDropped))
		return &Result{Done: true}
	}
	s.storeRaw(ref.key(keyDropped), last)
	return &Result{}
}

func (s *state) dropHistory(key []byte, owed map[object.PartitionID][]object.ChunkID) {
	var h historyRec
	var e object.Extent
	switch own := key[bucketPrefixSize : len(key)-8]; {
	case own[0] == keyExtent && s.load(key, &h) && s.decode(key, h.Value, &e):
		s.unref(&e, owed)
	case own[0] == keyInline && s.load(key, &h) && len(h.Value) == 0:
		s.drop(bytes.Clone(own))
	}
	s.drop(key)
}

// DroppedCuts returns up to limit cuts that await Prune, oldest first in each bucket.
func (v *View) DroppedCuts(limit int) (list []SnapshotRef, err error) {
	err = v.snap.Ascend([]byte{keyDropped}, []byte{keyDropped + 1}, func(k, _ []byte) (bool, error) {
		list = append(list, refOfKey(k))
		return len(list) < limit, nil
	})
	return list, err
}
