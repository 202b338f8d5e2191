package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// The operations on staged content, uploads and garbage.

// CompactExtents replaces the extents of a range by others that hold the same
// bytes: those that a reader saw who pinned the inode at Pin. Refused when a
// byte of the range was changed since.
type CompactExtents struct {
	Inode   object.InodeID   `cbor:"1,keyasint"`
	Content object.ContentID `cbor:"2,keyasint"`
	Pin     uint64           `cbor:"3,keyasint"`
	Offset  int64            `cbor:"4,keyasint"`
	Length  int64            `cbor:"5,keyasint"`
	Extents []object.Extent  `cbor:"6,keyasint"` // offsets relative to Offset, in order
}

// Stage adds extents to a content that belongs to no inode yet.
type Stage struct {
	Owner object.IncarnationID `cbor:"1,keyasint"` // the coordinator's incarnation
	Body  Body                 `cbor:"2,keyasint"`
}

// Unstage gives a staged content up.
type Unstage struct {
	Content object.ContentID `cbor:"1,keyasint"`
}

// Reclaim works on pieces of garbage, a bounded amount of them. Partial in its
// result: an inode among them was spared.
type Reclaim struct {
	Items []Garbage `cbor:"1,keyasint"`
	// Seen is the index of the state that the items were found in: an inode that
	// was kept later is spared. 0, in entries of earlier releases: none is.
	Seen uint64 `cbor:"2,keyasint,omitempty"`
}

// Keep spares inodes that have lost their last name from every Reclaim whose
// proposer had not seen this entry. Those that are gone are passed over.
type Keep struct {
	Inodes []object.InodeID `cbor:"1,keyasint"`
}

// Released reports that all holders dropped the files of these chunks.
type Released struct {
	Chunks []object.ChunkID `cbor:"1,keyasint"`
}

// RefuseUpload ends an upload for ever: none of its chunks that is not
// committed yet can be committed any more.
type RefuseUpload struct {
	Upload object.UploadID `cbor:"1,keyasint"`
}

// NewUpload begins a multipart upload; PutPart adds a part; EndUpload forgets
// it and gives its parts up.
type NewUpload struct {
	ID   object.UploadID    `cbor:"1,keyasint"`
	Rec  UploadRec          `cbor:"2,keyasint"`
	Part object.PartitionID `cbor:"3,keyasint,omitempty"` // where it lives, for the kept result
}

// PutPart adds or replaces a part.
type PutPart struct {
	Upload object.UploadID `cbor:"1,keyasint"`
	Part   PartRec         `cbor:"2,keyasint"`
	Body   Body            `cbor:"3,keyasint"`
}

// EndUpload forgets a multipart upload.
type EndUpload struct {
	Upload object.UploadID `cbor:"1,keyasint"`
}
