package types

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Conditions are HTTP preconditions, evaluated when the log entry is applied. ETags are unquoted;
// "*" matches any existing object.
type Conditions struct {
	IfMatch           []string
	IfNoneMatch       []string
	IfUnmodifiedSince time.Time
	IfModifiedSince   time.Time // reads only
	// Version is the content version that a write requires; 0: any.
	Version uint64
}

// PutOptions are the options of a whole-object write.
type PutOptions struct {
	// Size is the declared length of the body; -1: unknown. A shorter body is KindIncomplete, a
	// longer one KindTooLarge.
	Size        int64
	ContentType string
	ETag        string            // such as an S3 MD5; "": generated
	Meta        map[string]string // user metadata
	Mode        uint32            // permission bits; 0: the default (0644)
	UID, GID    uint32            // both 0: inherited
	RawKey      bool              // a new key need not be UTF-8
	Mtime       time.Time         // zero: now
	Cond        Conditions
	Encryption  *Encryption // nil: the bucket's setting
	// Seal, if set, completes the new inode after the whole body has been read. For a multipart
	// upload it is called when the upload is created.
	Seal func(*object.Inode)
	// HasMode, HasUID and HasGID mark Mode, UID and GID as given even if they are 0. If only one of
	// UID and GID is marked, the other is inherited.
	HasMode, HasUID, HasGID bool
	// Symlink makes Put store a symbolic link to this target, and ignore the body, Size and Encryption.
	Symlink string
}

// Object is an inode together with its bucket and key.
type Object struct {
	Bucket string
	Key    string
	Inode  *object.Inode
}

// ListOptions select a page of a bucket's keys.
type ListOptions struct {
	Prefix    string
	Delimiter string // "" or one that groups keys into common prefixes
	After     string // only keys and prefixes that sort after it
	Limit     int    // 1..MaxListLimit; 0: DefaultListLimit
}

// Limits of one page of a listing.
const (
	DefaultListLimit = 1000
	MaxListLimit     = 10000
)

// ListPage is a page of keys in byte order. Explicit directories are listed as
// empty objects whose keys end in "/".
type ListPage struct {
	Objects  []Object
	Prefixes []string // common prefixes, in order
	Next     string   // pass as After for the next page; "" on the last
}

// Part is one part of a multipart upload.
type Part struct {
	Number   int
	Size     int64
	ETag     string
	SHA256   []byte
	Checksum string // as set by PartOptions.Seal
	Modified time.Time
}

// PartOptions are the options of StorePart.
type PartOptions struct {
	Size int64 // as in PutOptions
	// Key is the customer key, if the upload was created with one.
	Key []byte
	// Seal, if set, sets the part's ETag and Checksum after its whole body has been read.
	Seal func(*Part)
}

// Upload is a multipart upload in progress.
type Upload struct {
	ID          string
	Bucket, Key string
	Started     time.Time
	Inode       *object.Inode // the future object's record, if known
}

// Cursor is the position from which a listing of uploads continues with the next upload, which may
// have the same key. No key contains NUL, so cursors sort by key and then by ID.
func (u Upload) Cursor() string { return u.Key + "\x00" + u.ID }

// Encryption asks for stored content to be encrypted.
type Encryption struct {
	// Key is a customer key of sse.KeySize bytes, which every read must supply again; nil: the
	// cluster key.
	Key []byte
}

// CopyOptions are the options of Copy.
type CopyOptions struct {
	Version     string     // of the source; "": the current one
	SourceCond  Conditions // on the source, as it is when it is opened
	Cond        Conditions // on the destination
	Replace     bool       // take ContentType and Meta from here instead of the source
	ContentType string
	Meta        map[string]string
	Encryption  *Encryption // of the copy; nil: its bucket's setting
	RawKey      bool        // as in PutOptions
	Reencrypt   bool        // with the cluster's current key, if the source has an older one
	// Unlock, if set, returns the customer key of the source, or nil if it needs none.
	Unlock func(*object.Inode) ([]byte, error)
	Seal   func(*object.Inode) // if set, edits the copy's inode before the commit
}

// LogConditions converts conditions to their form in a log entry.
func LogConditions(c Conditions) namespace.Cond {
	out := namespace.Cond{Match: c.IfMatch, NoneMatch: c.IfNoneMatch, Version: c.Version}
	if !c.IfUnmodifiedSince.IsZero() {
		out.NotAfter = c.IfUnmodifiedSince.UnixNano()
	}
	return out
}

// Listed is an object or a version, as a listing has shown it.
type Listed struct {
	Key   string
	Inode object.InodeID
	// Version is the ID of a noncurrent version or a delete marker, or "" for the current object.
	Version string
	// Change, unless it is 0, is the Inode.Change that the current object must still have.
	Change uint64
}

// KeyVersion names an object or, if Version is set, any of its versions.
type KeyVersion struct{ Key, Version string }

// BulkOutcome is what a deletion in bulk has done to one item. The zero value means that it was left.
type BulkOutcome struct {
	Deleted bool
	// Marker is the version ID of the delete marker that was stored or deleted.
	Marker string
	// Err is the failure of an entry that may have deleted the item, or may still do so.
	Err error
}
