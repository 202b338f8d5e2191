package namespace

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The catalog, in the control group, says which snapshots exist. Their data is in the cuts of the
// other partitions. See ../internal/protect/snapshots/DESIGN.md.

// MaxSnapshots is the most snapshots that one bucket can have.
const MaxSnapshots = 1024

// SnapshotRec is a snapshot's entry in the catalog.
type SnapshotRec struct {
	ID        uint64 `cbor:"1,keyasint"` // the index of the entry that began it
	Name      string `cbor:"2,keyasint"`
	Created   int64  `cbor:"3,keyasint"`
	Scheduled bool   `cbor:"4,keyasint,omitempty"`
	// Wide means that its cuts preserve every bucket, because its tree has not been surveyed.
	Wide bool `cbor:"5,keyasint,omitempty"`
	// Mixed means that its directories may have belonged to other buckets, so it cannot be the base
	// of another snapshot.
	Mixed bool `cbor:"6,keyasint,omitempty"`
	// Restored is when a restore from a scheduled or an undo snapshot last began. An undo snapshot
	// has it from its creation, which is what marks it.
	Restored int64 `cbor:"7,keyasint,omitempty"`
	// Mirror means that a mirror took it, and will delete it. Since formats.Mirrors.
	Mirror bool `cbor:"8,keyasint,omitempty"`
	// Backup means that a backup took it, as User. Since formats.History.
	Backup bool   `cbor:"9,keyasint,omitempty"`
	User   string `cbor:"10,keyasint,omitempty"`
}

// IsUndo reports whether a restore took the snapshot, of what it was about to replace.
func (rec *SnapshotRec) IsUndo() bool { return !rec.Scheduled && !rec.Backup && rec.Restored != 0 }

// Expires reports whether the cluster deletes the snapshot after a time, and with its bucket.
func (rec *SnapshotRec) Expires() bool { return rec.IsUndo() || rec.Backup }

// Schedule says how many scheduled snapshots a bucket keeps. Zero is no schedule.
type Schedule struct {
	Hourly int `cbor:"1,keyasint,omitempty"`
	Daily  int `cbor:"2,keyasint,omitempty"`
	Weekly int `cbor:"3,keyasint,omitempty"`
}

// Catalog is the header of a bucket's snapshots.
type Catalog struct {
	Bucket   object.InodeID `cbor:"-"`
	Count    int            `cbor:"1,keyasint,omitempty"`
	Schedule Schedule       `cbor:"2,keyasint,omitzero"`
	// Pending is the ID of the snapshot that is being created, and Nonce identifies its Begin.
	Pending uint64      `cbor:"3,keyasint,omitempty"`
	Nonce   object.TxID `cbor:"4,keyasint,omitzero"`
}

// CatalogOp changes one bucket's catalog. Exactly one operation is set. Since formats.Snapshots.
type CatalogOp struct {
	Bucket object.InodeID `cbor:"1,keyasint"`

	Begin  *BeginSnapshot `cbor:"10,keyasint,omitempty"`
	Commit *SnapshotRec   `cbor:"11,keyasint,omitempty"`
	Abort  uint64         `cbor:"12,keyasint,omitempty"` // the pending snapshot, if it has this ID
	// Delete names a snapshot. With an ID, the record must be unchanged.
	Delete *SnapshotRec `cbor:"13,keyasint,omitempty"`
	// Surveyed clears Wide in the snapshot of that name and ID, and may set Mixed.
	Surveyed *SnapshotRec `cbor:"14,keyasint,omitempty"`
	Schedule *Schedule    `cbor:"15,keyasint,omitempty"`
	// Restoring sets Restored in the snapshot of that name and ID.
	Restoring *SnapshotRec `cbor:"16,keyasint,omitempty"`
	// Alias gives the snapshot that a mirror's target shows one more name, with the same ID. Since
	// formats.Mirrors.
	Alias *SnapshotRec `cbor:"17,keyasint,omitempty"`
}

// BeginSnapshot allocates a snapshot's ID. While another is pending it fails with KindBusy and that
// one's ID, unless it supersedes it.
type BeginSnapshot struct {
	Nonce      object.TxID `cbor:"1,keyasint"`
	Name       string      `cbor:"2,keyasint,omitempty"` // checked early, if it is known
	Supersedes uint64      `cbor:"3,keyasint,omitempty"`
}

func catalogKey(bucket object.InodeID) []byte { return be64([]byte{keyCatalog}, uint64(bucket)) }

func snapshotKey(bucket object.InodeID, name string) []byte {
	return append(be64([]byte{keySnapshot}, uint64(bucket)), name...)
}

func (s *state) changeCatalog(c *CatalogOp) *Result {
	if s.part != object.Control {
		return failf(object.KindInvalid, "partition %d has no catalog of snapshots", s.part)
	}
	var cat Catalog
	s.load(catalogKey(c.Bucket), &cat)
	r := &Result{}
	switch {
	case c.Begin != nil:
		r = s.beginSnapshot(c.Bucket, &cat, c.Begin)
	case c.Commit != nil:
		r = s.commitSnapshot(c.Bucket, &cat, c.Commit)
	case c.Alias != nil:
		r = s.aliasSnapshot(c.Bucket, &cat, *c.Alias)
	case c.Abort != 0 && c.Abort == cat.Pending:
		cat.Pending, cat.Nonce = 0, object.TxID{}
		s.catalogs = append(s.catalogs, c.Bucket)
	case c.Delete != nil:
		r = s.deleteSnapshot(c.Bucket, &cat, c.Delete)
	case c.Surveyed != nil:
		s.updateSnapshot(c.Bucket, c.Surveyed, func(rec *SnapshotRec) { rec.Wide, rec.Mixed = false, rec.Mixed || c.Surveyed.Mixed })
		s.catalogs = append(s.catalogs, c.Bucket)
	case c.Restoring != nil:
		if !s.updateSnapshot(c.Bucket, c.Restoring, func(rec *SnapshotRec) { rec.Restored = s.now }) {
			r = failf(object.KindNotFound, "snapshot %s was deleted", c.Restoring.Name)
		}
	case c.Schedule != nil:
		cat.Schedule = *c.Schedule
		s.catalogs = append(s.catalogs, c.Bucket)
	}
	if cat == (Catalog{}) {
		s.drop(catalogKey(c.Bucket))
	} else {
		s.store(catalogKey(c.Bucket), &cat)
	}
	return r
}

func (s *state) beginSnapshot(bucket object.InodeID, cat *Catalog, c *BeginSnapshot) *Result {
	switch {
	case cat.Pending != 0 && cat.Nonce == c.Nonce:
		return &Result{Snapshot: &SnapshotRec{ID: cat.Pending}}
	case cat.Pending != 0 && cat.Pending != c.Supersedes:
		r := failf(object.KindBusy, "another snapshot of the bucket is being created: try again")
		r.Snapshot = &SnapshotRec{ID: cat.Pending}
		return r
	case cat.Count >= MaxSnapshots:
		return tooManySnapshots()
	case s.has(snapshotKey(bucket, c.Name)):
		return snapshotExists(c.Name)
	case cat.Pending != 0:
		s.catalogs = append(s.catalogs, bucket)
	}
	cat.Pending, cat.Nonce = s.index, c.Nonce
	return &Result{Snapshot: &SnapshotRec{ID: s.index}}
}

func tooManySnapshots() *Result {
	return failf(object.KindQuota, "the bucket has reached its limit of %d snapshots: delete one first", MaxSnapshots)
}

func (s *state) aliasSnapshot(bucket object.InodeID, cat *Catalog, alias SnapshotRec) *Result {
	var base SnapshotRec
	switch m := s.mirror(bucket); {
	case !m.State.ShowsBase() || !s.load(snapshotKey(bucket, m.Base.Snapshot), &base):
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the bucket was promoted", Again: true}
	case cat.Count >= MaxSnapshots:
		return tooManySnapshots()
	case s.has(snapshotKey(bucket, alias.Name)):
		return snapshotExists(alias.Name)
	}
	alias.ID, alias.Wide, alias.Mixed = base.ID, base.Wide, base.Mixed
	cat.Count++
	s.store(snapshotKey(bucket, alias.Name), &alias)
	return &Result{Snapshot: &alias}
}

func snapshotExists(name string) *Result {
	return failf(object.KindExists, "the bucket already has a snapshot named %s", name)
}

func (s *state) commitSnapshot(bucket object.InodeID, cat *Catalog, rec *SnapshotRec) *Result {
	switch {
	case cat.Pending != rec.ID:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the snapshot took too long, and was aborted", Again: true}
	case !rec.Mirror && s.mirror(bucket).State.ShowsBase(): // its cuts may have a part of a transfer
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the bucket has become the target of a mirror", Again: true}
	case s.has(snapshotKey(bucket, rec.Name)):
		return snapshotExists(rec.Name)
	case rec.Wide:
		s.catalogs = append(s.catalogs, bucket)
	}
	cat.Count, cat.Pending, cat.Nonce = cat.Count+1, 0, object.TxID{}
	s.store(snapshotKey(bucket, rec.Name), rec)
	return &Result{Snapshot: rec}
}

func (s *state) deleteSnapshot(bucket object.InodeID, cat *Catalog, c *SnapshotRec) *Result {
	var rec SnapshotRec
	if !s.load(snapshotKey(bucket, c.Name), &rec) || c.ID != 0 && *c != rec {
		return failf(object.KindNotFound, "the bucket has no snapshot named %s", c.Name)
	}
	if m := s.mirror(bucket); slices.ContainsFunc(m.Points(), func(p MirrorPoint) bool { return p.Snapshot == c.Name }) {
		return failf(object.KindBusy, "the bucket's mirror needs snapshot %s: \"bucketdb mirror rm\" ends the mirror and deletes it", c.Name)
	}
	cat.Count--
	s.drop(snapshotKey(bucket, c.Name))
	s.catalogs = append(s.catalogs, bucket)
	return &Result{}
}

// updateSnapshot changes the record with the name and ID of c, and reports whether there is one.
func (s *state) updateSnapshot(bucket object.InodeID, c *SnapshotRec, change func(*SnapshotRec)) bool {
	var rec SnapshotRec
	if !s.load(snapshotKey(bucket, c.Name), &rec) || rec.ID != c.ID {
		return false
	}
	change(&rec)
	s.store(snapshotKey(bucket, c.Name), &rec)
	return true
}

// dropCatalog ends the schedule of a bucket that is being deleted, or refuses the deletion.
func (s *state) dropCatalog(bucket object.InodeID) *Result {
	var cat Catalog
	switch m := s.mirror(bucket); {
	case m.EndsWithBucket():
		return s.dropWithMirror(bucket)
	case m.State != 0:
		return failf(object.KindNotEmpty, "the bucket has a mirror: end it first, with \"bucketdb mirror rm\"")
	case !s.load(catalogKey(bucket), &cat):
	case cat.Count > 0:
		return hasSnapshots()
	default:
		s.drop(catalogKey(bucket))
		s.catalogs = append(s.catalogs, bucket)
	}
	return nil
}

func hasSnapshots() *Result {
	return failf(object.KindNotEmpty, "the bucket has snapshots: delete them first, with \"bucketdb snapshot rm\"")
}

// dropWithMirror is dropCatalog for a bucket whose mirror ends with it, and so do that one's snapshots.
func (s *state) dropWithMirror(bucket object.InodeID) *Result {
	var list []SnapshotRec
	s.fail(eachRecord(s.txn, snapshotKey(bucket, ""), func(_ []byte, rec *SnapshotRec) bool {
		list = append(list, *rec)
		return true
	}))
	if slices.ContainsFunc(list, func(rec SnapshotRec) bool { return !rec.Mirror }) {
		return hasSnapshots()
	}
	for _, rec := range list {
		s.drop(snapshotKey(bucket, rec.Name))
	}
	s.drop(catalogKey(bucket))
	s.drop(mirrorKey(mirrorRecords, bucket))
	s.catalogs, s.mirrored = append(s.catalogs, bucket), true
	return nil
}

// Catalog returns the header of a bucket's snapshots. It is zero if there is none.
func (v *View) Catalog(bucket object.InodeID) (cat Catalog, err error) {
	_, err = v.load(catalogKey(bucket), &cat)
	cat.Bucket = bucket
	return cat, err
}

// Catalogs returns the headers of all buckets that have one.
func (v *View) Catalogs() (list []Catalog, err error) {
	err = eachRecord(v.snap, []byte{keyCatalog}, func(key []byte, cat *Catalog) bool {
		cat.Bucket = object.InodeID(binary.BigEndian.Uint64(key[1:]))
		list = append(list, *cat)
		return true
	})
	return list, err
}

// SnapshotNamed returns a snapshot's record, or KindNotFound.
func (v *View) SnapshotNamed(bucket object.InodeID, name string) (rec SnapshotRec, err error) {
	found, err := v.load(snapshotKey(bucket, name), &rec)
	if err == nil && !found {
		err = object.Errorf(object.KindNotFound, "the bucket has no snapshot named %s", name)
	}
	return rec, err
}

// Snapshots returns a bucket's snapshots, oldest first.
func (v *View) Snapshots(bucket object.InodeID) (list []SnapshotRec, err error) {
	err = eachRecord(v.snap, snapshotKey(bucket, ""), func(_ []byte, rec *SnapshotRec) bool {
		list = append(list, *rec)
		return true
	})
	slices.SortFunc(list, func(a, b SnapshotRec) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Created, b.Created)) })
	return list, err
}
