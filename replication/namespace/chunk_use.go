package namespace

import (
	"bytes"
	"encoding/binary"
	"maps"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ChunkUse is how much of a chunk the current extents of one content use.
type ChunkUse struct {
	Content object.ContentID
	Chunk   object.ChunkID
	Length  int64 // of the chunk
	Used    int64 // the sum of the extents' lengths
	Extents int64
	Retired int64 // the content's replaced extents in it, which await reclaiming
	Span    Piece // from the start of the first extent to the end of the last
	// ContentUsed is the sum of Used over all chunks of the content, also those that it uses whole.
	ContentUsed int64
}

// PartlyUsedChunks scans the extents from a cursor on (nil: the first), and lists the chunks of
// which a content uses less than the whole. It stops at the end of a content once it has read limit
// extents; next is the cursor to go on from, or nil at the end.
func (v *View) PartlyUsedChunks(cursor []byte, limit int) (list []ChunkUse, next []byte, err error) {
	var content object.ContentID
	var used int64
	uses := map[object.ChunkID]ChunkUse{}
	endContent := func() error {
		maps.DeleteFunc(uses, func(_ object.ChunkID, u ChunkUse) bool { return u.Used >= u.Length })
		err := v.countRetired(content, uses)
		for _, u := range uses {
			u.ContentUsed = used
			list = append(list, u)
		}
		clear(uses)
		used = 0
		return err
	}
	if cursor == nil {
		cursor = []byte{keyExtent}
	}
	read := 0
	err = v.snap.Ascend(cursor, []byte{keyExtent + 1}, func(key, value []byte) (bool, error) {
		if id := object.ContentID(key[1:17]); id != content {
			if read >= limit {
				next = bytes.Clone(key)
				return false, nil
			}
			if err := endContent(); err != nil {
				return false, err
			}
			content = id
		}
		read++
		var e object.Extent
		if err := codec.dec.Unmarshal(value, &e); err != nil {
			return false, object.Errorf(object.KindCorrupt, "extent record %x cannot be read: %w", key, err)
		}
		if e.Data == nil {
			u, seen := uses[e.Chunk]
			if !seen {
				u = ChunkUse{Content: content, Chunk: e.Chunk, Length: e.ChunkLength, Span: Piece{From: e.Offset}}
			}
			u.Used, u.Extents, u.Span.To = u.Used+e.Length, u.Extents+1, e.End()
			uses[e.Chunk], used = u, used+e.Length
		}
		return true, nil
	})
	if err == nil {
		err = endContent()
	}
	return list, next, err
}

// countRetired sets Retired in the uses of a content.
func (v *View) countRetired(content object.ContentID, uses map[object.ChunkID]ChunkUse) error {
	if len(uses) == 0 {
		return nil
	}
	prefix := retiredPrefix(content)
	return v.snap.Ascend(prefix, after(prefix), func(key, value []byte) (bool, error) {
		var e retiredRec
		if err := codec.dec.Unmarshal(value, &e); err != nil {
			return false, object.Errorf(object.KindCorrupt, "extent record %x cannot be read: %w", key, err)
		}
		if u, found := uses[e.Chunk]; found {
			u.Retired++
			uses[e.Chunk] = u
		}
		return true, nil
	})
}

// ChunkReferences counts the references to a chunk that this partition accounts for. At the owner
// that includes those held for other partitions; elsewhere it leaves them out, so the two add up.
func (v *View) ChunkReferences(id object.ChunkID) (int64, error) {
	if id.Owner == v.part {
		var r chunkRec
		_, err := v.load(chunkTail(keyChunk, id), &r)
		return int64(r.Refs), err
	}
	var r foreignRec
	_, err := v.load(foreignKey(id), &r)
	return int64(r.Refs) - int64(r.Held), err
}

// EachFileContent reads up to limit inodes from one on, and calls fn for the files among them that
// have extents, drafts excepted. next is the inode to go on from, or 0 at the end.
func (v *View) EachFileContent(from object.InodeID, limit int, fn func(object.InodeID, object.ContentID)) (next object.InodeID, err error) {
	err = v.snap.Ascend(inodeKey(from), []byte{keyInode + 1}, func(key, value []byte) (bool, error) {
		if limit--; limit < 0 {
			next = object.InodeID(binary.BigEndian.Uint64(key[1:]))
			return false, nil
		}
		var r inodeRec
		if err := codec.dec.Unmarshal(value, &r); err != nil {
			return false, object.Errorf(object.KindCorrupt, "inode record %x cannot be read: %w", key, err)
		}
		if !r.I.Content.IsZero() && r.I.DraftOf == 0 {
			fn(r.I.ID, r.I.Content)
		}
		return true, nil
	})
	return next, err
}

// EachChunkUse reads up to limit extents from a cursor on (nil: the first), and calls fn for those that
// are in chunks. next is the cursor to go on from, or nil at the end.
func (v *View) EachChunkUse(cursor []byte, limit int, fn func(object.ContentID, object.ChunkID)) (next []byte, err error) {
	if cursor == nil {
		cursor = []byte{keyExtent}
	}
	err = v.snap.Ascend(cursor, []byte{keyExtent + 1}, func(key, value []byte) (bool, error) {
		if limit--; limit < 0 {
			next = bytes.Clone(key)
			return false, nil
		}
		var e object.Extent
		err := codec.dec.Unmarshal(value, &e)
		if err == nil && e.Data == nil {
			fn(object.ContentID(key[1:17]), e.Chunk)
		}
		return true, err
	})
	return next, err
}
