package object

import (
	"cmp"
	"maps"
	"mime"
	"path"
	"slices"
)

// FileType is the type of an inode.
type FileType uint8

// The file types.
const (
	TypeRegular FileType = iota + 1
	TypeDirectory
	TypeSymlink
	TypeFIFO
	TypeSocket
	TypeCharDevice
	TypeBlockDevice
)

// Limits of the namespace.
const (
	// MaxName is the longest component that a mount shows, in bytes.
	MaxName = 255
	// MaxKey is the longest object key, in bytes, as in S3.
	MaxKey = 1024
	// MaxPath is the longest key by which an existing file is found. A mount can create longer keys than MaxKey.
	MaxPath = 32 << 10
	// MaxInline is the largest content that is kept inside the metadata, in bytes.
	MaxInline = 16 << 10
	// MaxNlink is the largest link count.
	MaxNlink = 65000
	// MaxXattrValue is the longest value of an extended attribute, as in Linux.
	MaxXattrValue = 64 << 10
	// MaxXattrTotal bounds all extended attributes and user metadata of one inode.
	MaxXattrTotal = 128 << 10
	// MaxACL is the longest value of an access control list, 511 entries: ext4's fit a
	// block of that size. An inode inherits two at most, on top of what it is made with.
	MaxACL = 4 << 10
	// MaxSymlink is the longest symlink target.
	MaxSymlink = 4095
	// MaxFileSize is the largest file, in bytes.
	MaxFileSize = 1 << 50
)

// AttributeBytes is what MaxXattrTotal bounds: extended attributes and user metadata, with their names.
func AttributeBytes(xattrs map[string][]byte, meta map[string]string) (sum int) {
	for name, value := range xattrs {
		sum += len(name) + len(value)
	}
	for name, value := range meta {
		sum += len(name) + len(value)
	}
	return sum
}

// Inode is the record of one file, directory or other node. Times are
// nanoseconds since 1970 (UTC).
type Inode struct {
	ID    InodeID  `cbor:"1,keyasint"`
	Type  FileType `cbor:"2,keyasint"`
	Mode  uint32   `cbor:"3,keyasint"` // permission, setuid, setgid and sticky bits (07777)
	UID   uint32   `cbor:"4,keyasint,omitempty"`
	GID   uint32   `cbor:"5,keyasint,omitempty"`
	Nlink uint32   `cbor:"6,keyasint"` // of a directory: 2 + its subdirectories
	Size  int64    `cbor:"7,keyasint,omitempty"`
	Atime int64    `cbor:"8,keyasint"`
	Mtime int64    `cbor:"9,keyasint"`
	Ctime int64    `cbor:"10,keyasint"`
	Btime int64    `cbor:"11,keyasint"`

	// Version is the Raft index (in the inode's partition) of the last change
	// of its content; Change that of the last change of anything.
	Version uint64 `cbor:"12,keyasint"`
	Change  uint64 `cbor:"13,keyasint"`

	// Content names the extents of a regular file; zero when it is empty or inline.
	Content ContentID `cbor:"14,keyasint"`
	// Inline reports that the content (up to MaxInline bytes) is kept in the metadata.
	Inline bool `cbor:"15,keyasint,omitempty"`

	Target string `cbor:"16,keyasint,omitempty"` // of a symlink
	Rdev   uint32 `cbor:"17,keyasint,omitempty"` // of a device

	// Parent is a directory's parent; zero for the root and for other types.
	Parent InodeID `cbor:"18,keyasint,omitempty"`
	// Implicit directories were made for a key below them and vanish with their last entry.
	Implicit bool `cbor:"19,keyasint,omitempty"`

	ContentType string            `cbor:"20,keyasint,omitempty"`
	ETagValue   string            `cbor:"21,keyasint,omitempty"` // empty on inodes of protocol 7; see ETag
	SHA256      []byte            `cbor:"22,keyasint,omitempty"` // of the whole content, where known
	Meta        map[string]string `cbor:"23,keyasint,omitempty"` // user metadata, lower-case names
	Xattrs      map[string][]byte `cbor:"24,keyasint,omitempty"`
	Blocks      int64             `cbor:"25,keyasint,omitempty"` // allocated bytes: the sum of its extents' lengths

	// Scheme is how new chunks are kept: a file's own, and of a directory what is made
	// in it inherits. That of a bucket's root is the bucket's setting.
	Scheme Scheme `cbor:"26,keyasint,omitempty"`

	// Bucket is the root directory of the bucket that has its names, and whose usage it counts in.
	// A bucket's root itself counts in none. It lags while a directory moves between buckets.
	Bucket InodeID    `cbor:"27,keyasint,omitempty"`
	Retain *Retention `cbor:"28,keyasint,omitempty"`
	// Null: it was put while its bucket's versioning was suspended, and has no version of its own.
	Null bool `cbor:"29,keyasint,omitempty"`
	// CopyOf and CopyAt say of a version that it has the content that a file had at a Version: it is not shown beside that.
	CopyOf InodeID `cbor:"30,keyasint,omitempty"`
	CopyAt uint64  `cbor:"31,keyasint,omitempty"`
	// SSE: all that is written to the file is encrypted. nil: what its bucket said when it was written decides, piece by piece.
	SSE *SSE `cbor:"32,keyasint,omitempty"`
	// At is the name under which changes of the file's content are told to its bucket's webhook; nil: nobody is told.
	At *Spot `cbor:"33,keyasint,omitempty"`
	// DraftOf is the file whose changes this one gathers until they are published; 0: it is no draft.
	DraftOf InodeID `cbor:"34,keyasint,omitempty"`
	// Modified is when the content under its key last changed; see LastModified.
	Modified int64 `cbor:"35,keyasint,omitempty"`
	// Previous is the earlier version that shares bytes with it, or 0. Overwriting those frees nothing.
	Previous InodeID `cbor:"36,keyasint,omitempty"`
	// Moved is when a directory was last renamed, which gave all below it new keys; 0: not since protocol 7.
	Moved int64 `cbor:"37,keyasint,omitempty"`
	// VersionLinks is how many of its Nlink links are noncurrent versions that were saved since protocol 13.
	VersionLinks uint32 `cbor:"38,keyasint,omitempty"`
	// Buckets counts a file's links by bucket if they are in more than one. Bucket is the first.
	Buckets []BucketLinks `cbor:"39,keyasint,omitempty"`
	// Split is set if its names move or have moved to fragments, and Fragment if it is one. Where either
	// is, NameChanges counts the changes of the names that it has itself.
	Split       *Split    `cbor:"40,keyasint,omitempty"`
	Fragment    *Fragment `cbor:"41,keyasint,omitempty"`
	NameChanges uint64    `cbor:"42,keyasint,omitempty"`
	// FormerBucket is the bucket in which a file without names counts if it has no Bucket. It gives no access.
	FormerBucket InodeID `cbor:"43,keyasint,omitempty"`
	// Imported means that a copy has brought it with its Btime and Null. It has that version ID even if it is
	// older than its bucket's versioning.
	Imported bool `cbor:"44,keyasint,omitempty"`
	// Local marks a noncurrent version that only this side of a mirror has. No source can change or remove it.
	Local bool `cbor:"45,keyasint,omitempty"`
	// Ticket lets a user with only some buckets reach the file after it has lost its last name. It is never stored.
	Ticket uint64 `cbor:"-"`
	// Keeps: its bucket keeps versions, so who is about to change the file in place asks for one first. It is never stored.
	Keeps bool `cbor:"-"`
	// WriteThrough means that the quota of another link's bucket applies, so writes should not be buffered. It is never stored.
	WriteThrough bool `cbor:"-"`
	// BucketHidden keeps Bucket out of the record for a user who may not read that bucket. It is never stored.
	BucketHidden bool `cbor:"-"`
	// Queued means that it shows changes which a mount has queued. It is never stored.
	Queued bool `cbor:"-"`
	// Room is how many bytes more its bucket can take, where that is bounded and was asked for. It is never stored.
	Room *int64 `cbor:"-"`
	// RoomIn goes with Room: the directory at which some of it is reserved, as a rule the bucket's root.
	RoomIn InodeID `cbor:"-"`
}

// Names returns the link count that users see, which leaves out noncurrent versions.
func (i *Inode) Names() uint32 { return i.Nlink - min(i.VersionLinks, i.Nlink) }

// BucketLinks is how many links a file has in one bucket.
type BucketLinks struct {
	Bucket InodeID `cbor:"1,keyasint"`
	Links  uint32  `cbor:"2,keyasint"`
}

// Labels returns the roots of the buckets in which its record says that it has names.
func (i *Inode) Labels() []InodeID {
	labels := []InodeID{i.Home()}
	for _, b := range i.Buckets[min(1, len(i.Buckets)):] {
		labels = append(labels, b.Bucket)
	}
	return labels
}

// IsIn reports whether a bucket is among its Labels.
func (i *Inode) IsIn(bucket InodeID) bool {
	return i.Home() == bucket || slices.ContainsFunc(i.Buckets, func(b BucketLinks) bool { return b.Bucket == bucket })
}

// Spot is a name in a directory.
type Spot struct {
	Dir  InodeID `cbor:"1,keyasint"`
	Name string  `cbor:"2,keyasint"`
}

// Copies reports whether it is a copy of another file as that is now: of its content, type and metadata.
func (i *Inode) Copies(of *Inode) bool {
	return i.CopyOf == of.ID && i.CopyOf != 0 && i.CopyAt == of.Version && i.ContentType == of.ContentType && maps.Equal(i.Meta, of.Meta)
}

// CountsElsewhere reports whether it is to be moved to count in a bucket, where that is given.
func (i *Inode) CountsElsewhere(bucket InodeID) bool {
	return bucket != 0 && i.ID != bucket && i.Bucket != bucket
}

// Home is the bucket in which what is made in a directory counts; of anything else its own. RootInode: of a
// directory of before buckets were counted, which nobody has counted yet.
func (i *Inode) Home() InodeID {
	switch {
	case i.Parent == RootInode:
		return i.ID
	case i.Bucket == 0 && i.IsDir():
		return RootInode
	}
	return i.Bucket
}

// ChargedBucket returns the bucket whose quota limits the inode, and what is made in it.
func (i *Inode) ChargedBucket() InodeID { return cmp.Or(i.Home(), i.FormerBucket) }

// IsDir reports whether it is a directory.
func (i *Inode) IsDir() bool { return i.Type == TypeDirectory }

// ETag is the entity tag without quotes: opaque, and different for different contents.
func (i *Inode) ETag() string {
	if i.ETagValue != "" {
		return i.ETagValue
	}
	return i.ID.String() + "-" + InodeID(i.Version).String()
}

// LastModified is the Last-Modified of HTTP and S3. It is Mtime for an inode that has not changed
// since protocol 7.
func (i *Inode) LastModified() int64 {
	if i.Modified != 0 {
		return i.Modified
	}
	return i.Mtime
}

// ContentLength is the number of bytes that a GET returns. The content of a symlink is its target.
func (i *Inode) ContentLength() int64 {
	if i.Type != TypeRegular && i.Type != TypeSymlink {
		return 0
	}
	return i.Size
}

// ContentTypeAt is the media type of the object under a key: the one that it was given, or else that
// of its file type or of the key's extension. It is "" if there is none.
func (i *Inode) ContentTypeAt(key string) string {
	switch {
	case i.ContentType != "" || i.IsDir():
		return i.ContentType
	case i.Type == TypeRegular:
		return mime.TypeByExtension(path.Ext(key))
	}
	return map[FileType]string{ // as in the freedesktop.org MIME database
		TypeSymlink: "inode/symlink", TypeFIFO: "inode/fifo", TypeSocket: "inode/socket",
		TypeCharDevice: "inode/chardevice", TypeBlockDevice: "inode/blockdevice",
	}[i.Type]
}

// Extent maps bytes [Offset, Offset+Length) of a content to bytes
// [ChunkOffset, ChunkOffset+Length) of a chunk. Extents of one content do not
// overlap; what none covers is a hole and reads as zeros.
type Extent struct {
	Offset      int64    `cbor:"1,keyasint,omitempty"`
	Length      int64    `cbor:"2,keyasint"`
	Chunk       ChunkID  `cbor:"3,keyasint"`
	ChunkOffset int64    `cbor:"4,keyasint,omitempty"`
	ChunkLength int64    `cbor:"5,keyasint"`           // logical length of the whole chunk
	SHA256      [32]byte `cbor:"6,keyasint"`           // of the whole chunk
	Born        uint64   `cbor:"7,keyasint,omitempty"` // version (Raft index) that put it here
	// Data holds the bytes themselves where a small write travelled in the log
	// (then there is no chunk); its length is Length.
	Data []byte `cbor:"8,keyasint,omitempty"`
	// Scheme is how the chunk is kept, where there is one. (Extents from before
	// there were schemes have none, which is the default.)
	Scheme Scheme `cbor:"9,keyasint,omitempty"`
	// Cipher is how the bytes are encrypted, those of the chunk or of Data; nil: they are not.
	Cipher *Cipher `cbor:"10,keyasint,omitempty"`
	// Written, if not 0, is the Born of the extent of which this one is the rest. It is set only
	// while snapshots have to account for the bytes.
	Written uint64 `cbor:"11,keyasint,omitempty"`
}

// End is the first offset behind the extent.
func (e Extent) End() int64 { return e.Offset + e.Length }

// Piece is what an extent has of [from, to), which lies in it.
func (e Extent) Piece(from, to int64) Extent {
	skip := from - e.Offset
	if e.Data != nil {
		e.Data = e.Data[skip : skip+to-from]
	}
	if e.Data == nil || e.Cipher != nil { // of encrypted Data it is the place in the keystream
		e.ChunkOffset += skip
	}
	e.Offset, e.Length = from, to-from
	return e
}

// Dentry is one entry of a directory. Name has no trailing slash.
type Dentry struct {
	Name  string   `cbor:"1,keyasint"`
	Inode InodeID  `cbor:"2,keyasint"`
	Type  FileType `cbor:"3,keyasint"`
}

// DirEntry is a dentry with, where the caller asked and it was at hand, the
// inode it names.
type DirEntry struct {
	Dentry
	Attr *Inode
	// Plain: it has no extended attributes, which a listing leaves out of Attr. It is
	// set by api.Client only.
	Plain bool
}
