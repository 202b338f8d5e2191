package types

import (
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NewNode describes an inode to create.
type NewNode struct {
	Type     object.FileType
	Mode     uint32 // 07777
	UID, GID uint32
	Rdev     uint32
	Target   string // of a symlink
	// Xattrs and ETag are the initial values for a file that is restored from a backup.
	Xattrs map[string][]byte
	ETag   string
	// Umasked holds the permission bits that the caller's umask removed from Mode. They apply after
	// all in a directory with a default ACL.
	Umasked uint32
	// Allowance applies to a directory in the root directory, which is a bucket.
	Allowance Allowance
}

// SetAttr changes the attributes that are not nil. Times are Unix nanoseconds. The proposer's clock
// sets the ctime.
type SetAttr struct {
	Mode  *uint32
	UID   *uint32
	GID   *uint32
	Size  *int64
	Atime *int64
	Mtime *int64
	// ContentType and Meta are the object's HTTP metadata.
	ContentType *string
	Meta        map[string]string // nil: unchanged; else the whole new set
}

// Access records a read of an inode at time At. Was is the atime that the reader saw. Both are Unix
// nanoseconds.
type Access struct {
	Inode   object.InodeID
	Was, At int64
}

// WriteOptions are the options of an in-place write.
type WriteOptions struct {
	Size     int64 // of the body; -1: unknown
	Append   bool  // write at the end of the file as of the commit; ignore the offset
	Truncate bool  // the file ends where the write ends
	Cond     Conditions
	Attr     SetAttr // set with the write; Attr.Size must be nil
}

// Range is the bytes [Offset, Offset+Length) of a file.
type Range struct{ Offset, Length int64 }

// RenameFlags are the flags of renameat2.
type RenameFlags struct {
	NoReplace bool
	Exchange  bool
	// Whiteout leaves a character device 0:0 with mode 0 at the old name. UID and GID own it.
	Whiteout bool
	UID, GID uint32
}

// ReservedAttr pads the name of an attribute of the root directory beyond the length that any release
// accepts from clients, so that none can set or remove it.
func ReservedAttr(name string) string {
	return name + strings.Repeat(".", max(object.MaxName+1-len(name), 0))
}
