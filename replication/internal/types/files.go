package types

import (
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NewNode describes an inode to be made.
type NewNode struct {
	Type     object.FileType
	Mode     uint32 // 07777
	UID, GID uint32
	Rdev     uint32
	Target   string // of a symlink
	// Xattrs and ETag (of the content that comes with it) are what a file that comes back from a backup has from the start.
	Xattrs map[string][]byte
	ETag   string
	// Umasked are the permission bits that the maker's umask took from Mode. They
	// count in a directory with a default ACL.
	Umasked uint32
}

// SetAttr changes those attributes that are not nil. Times are ns since 1970.
type SetAttr struct {
	Mode  *uint32
	UID   *uint32
	GID   *uint32
	Size  *int64
	Atime *int64
	Mtime *int64
	// Ctime is set by the proposer's clock.
	ContentType *string
	Meta        map[string]string // nil: unchanged; else the whole new set
}

// Access is a read of an inode at a time; Was is the atime that was seen before.
// Both in ns since 1970.
type Access struct {
	Inode   object.InodeID
	Was, At int64
}

// WriteOptions go with a change of a file's content in place.
type WriteOptions struct {
	Size     int64 // of the body; -1: unknown
	Append   bool  // write at the end, wherever that is when it is applied; the offset is ignored
	Truncate bool  // the file ends where the write ends
	Cond     Conditions
	Attr     SetAttr // attributes that travel with the write (Size must be nil)
}

// RenameFlags as in renameat2.
type RenameFlags struct {
	NoReplace bool
	Exchange  bool
}

// DraftsProtocol is the version of the protocol that brought drafts.
const DraftsProtocol = 7
