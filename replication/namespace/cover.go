package namespace

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides which buckets' cuts preserve an inode.

// coverRec is what every change needs to know of a bucket's cuts. It exists while the bucket has a
// cut or a freeze in the partition.
type coverRec struct {
	Latest cutRef `cbor:"1,keyasint,omitzero"`
	Wide   int    `cbor:"2,keyasint,omitempty"` // the number of wide cuts
	Frozen Frozen `cbor:"3,keyasint,omitzero"`
	// Crossed is the last entry that may have given an inode of another bucket a name in this one.
	Crossed uint64 `cbor:"4,keyasint,omitempty"`
	// Tracked means that new names are listed under the latest cut.
	Tracked bool `cbor:"5,keyasint,omitempty"`
}

// coverage has all coverRecs of a partition, and its fences. It is immutable, so a discarded batch leaves
// no trace.
type coverage struct {
	of     map[object.InodeID]coverRec
	wide   []object.InodeID // the buckets with wide cuts, in order
	frozen []Frozen         // by bucket
	fences fences
}

// newCoverage takes some buckets, among which are all that are wide or frozen.
func newCoverage(of map[object.InodeID]coverRec, candidates []object.InodeID, f fences) *coverage {
	c := &coverage{of: of, fences: f}
	slices.Sort(candidates)
	for _, bucket := range slices.Compact(candidates) {
		if of[bucket].Wide > 0 {
			c.wide = append(c.wide, bucket)
		}
		if f := of[bucket].Frozen; f.Index != 0 {
			c.frozen = append(c.frozen, f)
		}
	}
	return c
}

func (s *state) loadCoverage() *coverage {
	of := map[object.InodeID]coverRec{}
	s.fail(eachRecord(s.txn, []byte{keyCover}, func(k []byte, rec *coverRec) bool {
		of[object.InodeID(binary.BigEndian.Uint64(k[1:]))] = *rec
		return true
	}))
	return newCoverage(of, slices.Collect(maps.Keys(of)), s.loadFences())
}

func (s *state) setCover(bucket object.InodeID, rec coverRec) {
	of := maps.Clone(s.covers.of)
	if rec.Latest.ID == 0 && rec.Frozen.Index == 0 {
		delete(of, bucket)
		s.drop(bucketPrefix(keyCover, bucket))
	} else {
		of[bucket] = rec
		s.store(bucketPrefix(keyCover, bucket), &rec)
	}
	candidates := append([]object.InodeID{bucket}, s.covers.wide...)
	for _, f := range s.covers.frozen {
		candidates = append(candidates, f.Snapshot.Bucket)
	}
	s.covers = newCoverage(of, candidates, s.covers.fences)
}

func (r *inodeRec) belongsTo(bucket object.InodeID) bool {
	return r.I.IsIn(bucket) || slices.Contains(r.Also, bucket)
}

// noteLabels remembers the labels that the stored record has.
func (r *inodeRec) noteLabels() {
	if r.home, r.others = r.I.Home(), nil; r.I.Buckets != nil {
		r.others = r.I.Labels()[1:]
	}
}

// preserving returns the buckets that have a cut which may contain an inode.
func (c *coverage) preserving(r *inodeRec) (buckets []object.InodeID) {
	if len(c.of) == 0 || r == nil || r.I.DraftOf != 0 {
		return nil
	}
	for _, candidates := range [...][]object.InodeID{r.I.Labels(), {r.home}, r.others, r.Also, c.wide} {
		for _, bucket := range candidates {
			if c.of[bucket].Latest.ID != 0 && !slices.Contains(buckets, bucket) {
				buckets = append(buckets, bucket)
			}
		}
	}
	return buckets
}

// trackBuckets keeps an inode that has left a bucket preserved for it, as long as that has cuts.
// It also tells that bucket's mounts.
func (s *state) trackBuckets(r *inodeRec) {
	covered := func(bucket object.InodeID) bool { _, ok := s.covers.of[bucket]; return ok }
	for _, left := range append([]object.InodeID{r.home}, r.others...) {
		if !r.belongsTo(left) && covered(left) {
			r.Also = append(r.Also, left)
		}
		if left != 0 && !r.I.IsIn(left) && r.I.DraftOf == 0 && r.I.Fragment == nil {
			s.event(Event{Inode: r.I.ID, Bucket: left, Left: true})
		}
	}
	if r.home != r.I.Home() && r.I.IsDir() {
		s.cross(r.home) // if it has a name there after all, its new entries will not say so
	}
	r.noteLabels()
	r.Also = slices.DeleteFunc(r.Also, func(bucket object.InodeID) bool { return !covered(bucket) })
}

// arrive notes that an inode whose record or old name is in the bucket from gets a name in dir.
// from is 0 if that is not known.
func (s *state) arrive(from object.InodeID, dir *inodeRec) {
	if from != dir.I.Home() {
		s.cross(dir.I.Home())
	}
}

// cross makes the bucket's next snapshot a wide one.
func (s *state) cross(bucket object.InodeID) {
	if cover, ok := s.covers.of[bucket]; ok && cover.Crossed <= cover.Latest.Index {
		cover.Crossed = s.index
		s.setCover(bucket, cover)
	}
}
