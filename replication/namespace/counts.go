package namespace

import (
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file raises the counts that a recovery has left too low, and census.go finds them. See
// ../internal/protect/recount/DESIGN.md.

// RaiseCounts adds to link counts and to the reference counts of chunks. Since formats.Recounts.
type RaiseCounts struct {
	// Since is the View.CountsChanged under which the deficits were measured. If that has changed, the
	// entry fails with KindPrecondition. Otherwise it becomes the entry's index.
	Since  uint64         `cbor:"1,keyasint,omitempty"`
	Links  []LinkDeficit  `cbor:"2,keyasint,omitempty"`
	Chunks []ChunkDeficit `cbor:"3,keyasint,omitempty"`
}

// LinkDeficit is how many links a file lacks.
type LinkDeficit struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	Links uint32         `cbor:"2,keyasint"`
	// In is the Entry.In of one of its names, or 0.
	In object.InodeID `cbor:"3,keyasint,omitempty"`
}

// bucketFor returns the bucket in which the file's next link counts. 0 is its own.
func (d LinkDeficit) bucketFor(file *object.Inode) object.InodeID {
	if file.IsIn(d.In) {
		return 0
	}
	return d.In
}

// ChunkDeficit is how many references a chunk lacks.
type ChunkDeficit struct {
	Chunk ChunkRef `cbor:"1,keyasint"`
	Refs  uint32   `cbor:"2,keyasint"`
}

func (s *state) raiseCounts(c *RaiseCounts) *Result {
	if b, _ := s.loadRaw([]byte{keyCounts}); indexIn(b) != c.Since {
		return failf(object.KindPrecondition, "a count has changed since it was measured")
	}
	for _, d := range c.Chunks {
		if d.Chunk.ID.Owner != s.part || d.Refs == 0 {
			return failf(object.KindInvalid, "partition %d cannot add %d references to chunk %s", s.part, d.Refs, d.Chunk.ID)
		}
		if bad := checkRef(d.Chunk); bad != nil {
			return bad
		}
	}
	for _, d := range c.Links {
		s.raiseLinks(d)
	}
	for _, d := range c.Chunks {
		rec := chunkRec{Length: d.Chunk.Length, SHA256: d.Chunk.SHA256, Scheme: d.Chunk.Scheme}
		s.loadChunkToStore(d.Chunk.ID, &rec)
		rec.Refs += d.Refs
		s.store(chunkTail(keyChunk, d.Chunk.ID), &rec)
		s.drop(chunkTail(keyRelease, d.Chunk.ID))
	}
	s.noteCountsChanged()
	return &Result{}
}

// raiseLinks leaves a revived file's garbage record, which reclaimInode drops without the file.
func (s *state) raiseLinks(d LinkDeficit) {
	r := s.inode(d.Inode)
	if r == nil || r.I.IsDir() || d.Links == 0 {
		return
	}
	revived := r.I.Nlink == 0
	for range d.Links {
		r.addLink(false, d.bucketFor(&r.I))
	}
	if revived {
		r.Linkable, r.Unlinked, r.MayBeOpen, r.Uncharged = false, false, false, 0
		// The cuts that were made meanwhile have its name, and only a record with links is preserved.
		s.store(inodeKey(r.I.ID), r)
	}
	s.linksChanged(r)
}

// noteCountsChanged outdates the deficits that were measured in this partition. Besides a raise, that
// is for a count that should fall below zero.
func (s *state) noteCountsChanged() {
	if formats.Recounts.In(s.protocol) {
		s.storeRaw([]byte{keyCounts}, be64(nil, s.index))
	}
}

// CountsChanged returns the index of the last entry that changed a deficit in this partition, or 0.
func (v *View) CountsChanged() (uint64, error) {
	b, _, err := v.snap.Get([]byte{keyCounts})
	return indexIn(b), err
}

func indexIn(record []byte) uint64 {
	if len(record) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(record)
}
