package namespace

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A cut is a partition's share of a snapshot: the state of one bucket at one log index. This file
// creates and drops cuts. See ../internal/protect/snapshots/DESIGN.md.

// SnapshotRef identifies a snapshot.
type SnapshotRef struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
	ID     uint64         `cbor:"2,keyasint"`
}

// CutOp is one step in the life of a cut. Exactly one operation is set, and each may be repeated.
// Since formats.Snapshots.
type CutOp struct {
	Snapshot SnapshotRef `cbor:"1,keyasint"`
	// Wide extends Recall and Freeze, and the cut that follows, to every bucket.
	Wide bool `cbor:"2,keyasint,omitempty"`

	// Recall changes nothing, but the leader recalls the claimed directories before it proposes it.
	Recall bool    `cbor:"10,keyasint,omitempty"`
	Freeze *Freeze `cbor:"11,keyasint,omitempty"`
	Thaw   *Thaw   `cbor:"12,keyasint,omitempty"`
	// Enroll has the bucket's cuts preserve inodes that belong to another bucket.
	Enroll []object.InodeID `cbor:"13,keyasint,omitempty"`
	// Narrow limits a wide cut to the inodes of its bucket.
	Narrow bool `cbor:"14,keyasint,omitempty"`
	// Drop ends the cut or the freeze. Prune then frees what it kept, and is repeated until Done.
	Drop  bool `cbor:"15,keyasint,omitempty"`
	Prune bool `cbor:"16,keyasint,omitempty"`
	// Hints spare later comparisons a search. Since formats.Mirrors.
	Hints []Hint `cbor:"17,keyasint,omitempty"`
}

// Freeze makes the partition refuse changes to the bucket until a Thaw.
type Freeze struct {
	// Base is an earlier snapshot, all of whose inodes are known to be preserved for the bucket.
	Base uint64 `cbor:"1,keyasint,omitempty"`
	// Timeout is how long a refused writer waits before it ends the freeze itself.
	Timeout time.Duration `cbor:"2,keyasint"`
}

// Thaw ends the freeze that the entry at Index began. With Cut it also makes the cut, and fails if
// that freeze has already ended.
type Thaw struct {
	Index uint64 `cbor:"1,keyasint"`
	Cut   bool   `cbor:"2,keyasint,omitempty"`
	// Track, with Cut, has new names listed from then on. Since formats.Mirrors.
	Track bool `cbor:"3,keyasint,omitempty"`
}

// Frozen is a freeze in force.
type Frozen struct {
	Snapshot SnapshotRef   `cbor:"1,keyasint"`
	Index    uint64        `cbor:"2,keyasint"`
	Wide     bool          `cbor:"3,keyasint,omitempty"`
	Timeout  time.Duration `cbor:"4,keyasint"`
}

// FreezeResult is what a Freeze found.
type FreezeResult struct {
	Index uint64 `cbor:"1,keyasint"` // for the Thaw
	// Renames have intents on frozen names, and must be resolved before the cut. There may be more.
	Renames []TxRef `cbor:"2,keyasint,omitempty"`
	// Crossed means that an inode may have a name in the bucket without belonging to it.
	Crossed bool `cbor:"3,keyasint,omitempty"`
	// Walking means that some directory tree is still being moved between buckets.
	Walking bool `cbor:"4,keyasint,omitempty"`
}

// cutRec is the record of a cut.
type cutRec struct {
	Index uint64 `cbor:"1,keyasint"`
	Wide  bool   `cbor:"2,keyasint,omitempty"`
	Bytes int64  `cbor:"3,keyasint,omitempty"` // the sum over its keptRecs
	// Tracked means that it was never wide, and that every later new name is listed.
	Tracked bool `cbor:"4,keyasint,omitempty"`
}

func (rec *cutRec) info(key []byte) CutInfo {
	return CutInfo{ID: refOfKey(key).ID, Wide: rec.Wide, Bytes: rec.Bytes}
}

// cutRef is a cut's snapshot ID and index. It is zero for no cut.
type cutRef struct {
	ID    uint64 `cbor:"1,keyasint"`
	Index uint64 `cbor:"2,keyasint"`
}

// sees reports whether the cut exists and was made at or after index.
func (c cutRef) sees(index uint64) bool { return c.ID != 0 && index <= c.Index }

func bucketPrefix(letter byte, bucket object.InodeID) []byte {
	return be64([]byte{letter}, uint64(bucket))
}

func (ref SnapshotRef) key(letter byte) []byte { return be64(bucketPrefix(letter, ref.Bucket), ref.ID) }

// refOfKey is the inverse of SnapshotRef.key.
func refOfKey(key []byte) SnapshotRef {
	return SnapshotRef{object.InodeID(binary.BigEndian.Uint64(key[1:])), binary.BigEndian.Uint64(key[9:])}
}

// maxWideBuckets limits the buckets with wide cuts, because a change is preserved once for each.
const maxWideBuckets = 8

func (s *state) changeCut(c *CutOp) *Result {
	switch {
	case c.Wide && len(s.covers.wide) >= maxWideBuckets && s.covers.of[c.Snapshot.Bucket].Wide == 0:
		return failf(object.KindBusy, "the snapshots of %d other buckets are still being surveyed: try again later", len(s.covers.wide))
	case c.Recall:
	case c.Freeze != nil:
		return s.freeze(c.Snapshot, c.Wide, c.Freeze)
	case c.Thaw != nil:
		return s.thaw(c.Snapshot, c.Thaw)
	case len(c.Enroll) > 0:
		s.enroll(c.Snapshot.Bucket, c.Enroll)
	case len(c.Hints) > 0:
		s.addHints(c.Hints)
	case c.Narrow:
		s.narrow(c.Snapshot)
	case c.Drop:
		s.dropCut(c.Snapshot)
	case c.Prune:
		return s.prune(c.Snapshot)
	default:
		return failf(object.KindVersion, "unknown operation on a snapshot: upgrade this node")
	}
	return &Result{}
}

func superseded() *Result {
	return failf(object.KindConflict, "the snapshot took too long, and was aborted: try again")
}

func (s *state) freeze(ref SnapshotRef, wide bool, c *Freeze) *Result {
	cover := s.covers.of[ref.Bucket]
	if ref.ID <= cover.Latest.ID || ref.ID < cover.Frozen.Snapshot.ID {
		return superseded()
	}
	if cover.Frozen.Snapshot != ref {
		cover.Frozen = Frozen{Snapshot: ref, Index: s.index, Wide: wide, Timeout: c.Timeout}
		s.setCover(ref.Bucket, cover)
	}
	found := &FreezeResult{Index: cover.Frozen.Index, Renames: s.frozenRenames(&cover.Frozen)}
	if m := s.labels(); m.Started {
		found.Crossed = m.Covers(ref.Bucket)
	} else {
		var base cutRec
		found.Crossed = !s.load(SnapshotRef{ref.Bucket, c.Base}.key(keyCut), &base) || cover.Crossed > base.Index
		found.Walking = s.walking()
	}
	return &Result{Freeze: found}
}

// maxFrozenRenames bounds the transactions that one Freeze reports.
const maxFrozenRenames = 64

// frozenRenames returns transactions that have an intent on a frozen directory's name.
func (s *state) frozenRenames(f *Frozen) (list []TxRef) {
	visit := func(k, b []byte) bool {
		var rec txRec
		if !s.decode(k, b, &rec) {
			return false
		}
		if s.renamesIn(f, &rec) {
			list = append(list, rec.Ref)
		}
		return len(list) < maxFrozenRenames
	}
	// The gap skips the tombstones of this partition's own transactions.
	s.scan([]byte{keyTx}, txKey(keyTx, TxID{First: s.part}), visit)
	s.scan(txKey(keyTx, TxID{First: s.part, Seq: s.txLow}), []byte{keyTx + 1}, visit)
	return list
}

// renamesIn reports whether a transaction has an intent on a name that a freeze covers.
func (s *state) renamesIn(f *Frozen, rec *txRec) bool {
	return slices.ContainsFunc(rec.Halves, func(h Half) bool {
		dir := h.row().renamesIn
		return dir != nil && f.covers(s.inode(dir(&h)))
	})
}

// walking reports whether a tree walk is still bringing a moved directory to its new bucket.
func (s *state) walking() (found bool) {
	s.fail(eachRecord(s.txn, []byte{keyRewrite}, func(_ []byte, w *Rewrite) bool {
		found = !w.Progress.Walked && w.Bucket != w.Dir
		return !found
	}))
	return found
}

// covers reports whether the freeze applies to an inode, which may be nil.
func (f *Frozen) covers(r *inodeRec) bool {
	return r != nil && (f.Wide || r.belongsTo(f.Snapshot.Bucket))
}

// refuseFrozen refuses a command that would change a frozen bucket. That includes a Finish, because
// its decider may have made its cut before it decided.
func (s *state) refuseFrozen(c *Command) *Result {
	if len(s.covers.frozen) == 0 || c.has(passesFreeze) {
		return nil
	}
	inodes := c.guarded(freezeGuard)
	var finished txRec
	if c.Finish != nil && s.load(txKey(keyTx, c.Finish.Tx), &finished) {
		inodes = halvesFootprint(finished.Halves)
	}
	// No partition makes its cut before the creator has resolved every rename.
	resolves := func(f *Frozen) bool {
		return c.Finish != nil && (c.Finish.For == f.Snapshot || s.renamesIn(f, &finished))
	}
	for _, id := range inodes {
		r := s.inode(id)
		for _, f := range s.covers.frozen {
			if f.covers(r) && !resolves(&f) {
				return &Result{Failed: true, Kind: object.KindUnavailable, Message: "a snapshot is being created: try again",
					Index: s.index, Frozen: &f}
			}
		}
	}
	return nil
}

func (s *state) thaw(ref SnapshotRef, c *Thaw) *Result {
	cover := s.covers.of[ref.Bucket]
	if cover.Frozen.Snapshot != ref || cover.Frozen.Index != c.Index {
		if c.Cut && !s.has(ref.key(keyCut)) {
			return superseded()
		}
		return &Result{}
	}
	if c.Cut {
		s.store(ref.key(keyCut), &cutRec{Index: s.index, Wide: cover.Frozen.Wide, Tracked: c.Track && !cover.Frozen.Wide})
		cover.Tracked = cover.Tracked || c.Track
		if cover.Latest = (cutRef{ref.ID, s.index}); cover.Frozen.Wide {
			cover.Wide++
		}
	}
	cover.Frozen = Frozen{}
	s.setCover(ref.Bucket, cover)
	return &Result{}
}

func (s *state) enroll(bucket object.InodeID, inodes []object.InodeID) {
	for _, id := range inodes {
		if r := s.inode(id); r != nil && !r.belongsTo(bucket) {
			r.Also = append(r.Also, bucket)
			s.storeInode(r)
		}
	}
}

func (s *state) narrow(ref SnapshotRef) {
	var rec cutRec
	if s.load(ref.key(keyCut), &rec) && rec.Wide {
		cover := s.covers.of[ref.Bucket]
		rec.Wide = false
		cover.Wide--
		s.store(ref.key(keyCut), &rec)
		s.setCover(ref.Bucket, cover)
	}
}

func (s *state) dropCut(ref SnapshotRef) {
	s.narrow(ref)
	cover := s.covers.of[ref.Bucket]
	if cover.Frozen.Snapshot == ref {
		cover.Frozen = Frozen{}
	}
	if s.has(ref.key(keyCut)) {
		s.drop(ref.key(keyCut))
		s.storeRaw(ref.key(keyDropped), []byte{})
	}
	if cover.Latest.ID == ref.ID {
		cover.Latest = s.cutBefore(ref, s.index)
	}
	s.setCover(ref.Bucket, cover)
}

// cutBefore returns the bucket's latest cut that is older than ref, and was made before index.
func (s *state) cutBefore(ref SnapshotRef, index uint64) (found cutRef) {
	s.fail(s.txn.Descend(bucketPrefix(keyCut, ref.Bucket), ref.key(keyCut), func(k, b []byte) (bool, error) {
		var rec cutRec
		if s.decode(k, b, &rec) && rec.Index < index {
			found = cutRef{refOfKey(k).ID, rec.Index}
		}
		return found.ID == 0 && s.err == nil, nil
	}))
	return found
}

// CutInfo describes a cut.
type CutInfo struct {
	ID   uint64 // of the snapshot
	Wide bool
	// Bytes is the data that the cut has, and neither a later one nor the bucket still has.
	Bytes int64
}

// Cuts returns a bucket's cuts, oldest first.
func (v *View) Cuts(bucket object.InodeID) (list []CutInfo, err error) {
	err = eachRecord(v.snap, bucketPrefix(keyCut, bucket), func(k []byte, rec *cutRec) bool {
		list = append(list, rec.info(k))
		return true
	})
	return list, err
}

// Frozen returns a bucket's freeze. It is zero if there is none.
func (v *View) Frozen(bucket object.InodeID) (Frozen, error) {
	var cover coverRec
	_, err := v.load(bucketPrefix(keyCover, bucket), &cover)
	return cover.Frozen, err
}

// EachCut calls visit for the cuts of a bucket, or with 0 of all, and then for the cuts that freezes have begun.
func (v *View) EachCut(bucket object.InodeID, visit func(object.InodeID, CutInfo)) error {
	cuts, covers := bucketPrefix(keyCut, bucket), bucketPrefix(keyCover, bucket)
	if bucket == 0 {
		cuts, covers = cuts[:1], covers[:1]
	}
	err := eachRecord(v.snap, cuts, func(k []byte, rec *cutRec) bool {
		visit(refOfKey(k).Bucket, rec.info(k))
		return true
	})
	if err != nil {
		return err
	}
	return eachRecord(v.snap, covers, func(_ []byte, cover *coverRec) bool {
		if f := cover.Frozen; f.Index != 0 {
			visit(f.Snapshot.Bucket, CutInfo{ID: f.Snapshot.ID})
		}
		return true
	})
}

// Quiesces reports whether op is a recall that a freeze will follow.
func (op *CutOp) Quiesces() bool { return op.Recall && op.Snapshot.ID != 0 }

// ClaimedFor reports whether a mount may have queued calls in a directory that op's cut will have.
func (v *View) ClaimedFor(op *CutOp, dir object.InodeID) (bool, error) {
	var r inodeRec
	_, err := v.load(inodeKey(dir), &r)
	return r.Claim.Index != 0 && (op.Wide || r.belongsTo(op.Snapshot.Bucket)), err
}
