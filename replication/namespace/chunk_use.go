package namespace

import (
	"bytes"
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ChunkUse is how much of a chunk the current extents of one content use.
type ChunkUse struct {
	Content object.ContentID
	Chunk   object.ChunkID
	Length  int64 // of the chunk
	Used    int64 // the sum of the extents' lengths
	Extents int64
}

// PartlyUsedChunks scans the extents from a cursor on (nil: the first), and lists the chunks of
// which a content uses less than the whole. It stops at the end of a content once it has read limit
// extents; next is the cursor to go on from, or nil at the end.
func (v *View) PartlyUsedChunks(cursor []byte, limit int) (list []ChunkUse, next []byte, err error) {
	var content object.ContentID
	uses := map[object.ChunkID]ChunkUse{}
	endContent := func() {
		for _, u := range uses {
			if u.Used < u.Length {
				list = append(list, u)
			}
		}
		clear(uses)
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
			endContent()
			content = id
		}
		read++
		var e object.Extent
		if err := codec.dec.Unmarshal(value, &e); err != nil {
			return false, object.Errorf(object.KindCorrupt, "extent record %x cannot be read: %w", key, err)
		}
		if e.Data == nil {
			u := uses[e.Chunk]
			uses[e.Chunk] = ChunkUse{Content: content, Chunk: e.Chunk, Length: e.ChunkLength, Used: u.Used + e.Length, Extents: u.Extents + 1}
		}
		return true, nil
	})
	endContent()
	return list, next, err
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
