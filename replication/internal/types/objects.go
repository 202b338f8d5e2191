package types

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Conditions are those of HTTP, judged where the log is applied. ETags stand
// without quotes; "*" means any existing object.
type Conditions struct {
	IfMatch           []string
	IfNoneMatch       []string
	IfUnmodifiedSince time.Time
	IfModifiedSince   time.Time // reads only
	// Version, of writes only, is that of the content which has to be there; 0: any.
	Version uint64
}

// PutOptions go with a whole-object write.
type PutOptions struct {
	// Size is the declared length of the body; -1: unknown. A body that ends
	// before it is KindIncomplete, one that goes on KindTooLarge.
	Size        int64
	ContentType string
	ETag        string            // a given entity tag (an S3 MD5); "" for our own
	Meta        map[string]string // user metadata
	Mode        uint32            // permission bits; 0: the default (0644)
	UID, GID    uint32            // both 0: inherited
	RawKey      bool              // a new key need not be UTF-8
	Mtime       time.Time         // zero: now
	Cond        Conditions
	Encryption  *Encryption // nil: as the bucket says
	// Seal, where given, completes the record of the object to be with what only its whole body tells, once
	// that was read; that of an upload is sealed when it is begun.
	Seal func(*object.Inode)
	// HasMode, HasUID and HasGID mark Mode, UID and GID as given even if they are 0. If only one of
	// UID and GID is marked, the other is inherited.
	HasMode, HasUID, HasGID bool
}

// Object is one object by its path.
type Object struct {
	Bucket string
	Key    string
	Inode  *object.Inode
}

// ListOptions select a page of a bucket's keys.
type ListOptions struct {
	Prefix    string
	Delimiter string // "" or one that groups keys into common prefixes
	After     string // only keys and prefixes that sort behind it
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
	Checksum string // what PartOptions.Seal kept with it
	Modified time.Time
}

// PartOptions go with StorePart.
type PartOptions struct {
	Size int64 // as in PutOptions
	// Key is the client's own, where the upload was begun with one.
	Key []byte
	// Seal, where given, sets the part's ETag and Checksum once its whole body was read.
	Seal func(*Part)
}

// Upload is a multipart upload under way.
type Upload struct {
	ID          string
	Bucket, Key string
	Started     time.Time
	Inode       *object.Inode // the record of the object to be, where an upload was begun or looked up
}

// Bodies are encrypted where they are cut into chunks, and decrypted where extents are read; what lies between knows
// ciphertext alone. See ../content/DESIGN.md, "Encryption".

// Encryption is what a request asks of a content that it stores.
type Encryption struct {
	// Key is the client's own, of sse.KeySize bytes, which is needed again whenever the content is read; nil: the cluster's.
	Key []byte
}

// CopyOptions go with Copy.
type CopyOptions struct {
	Version     string     // of the source; "": what its key leads to
	SourceCond  Conditions // on the source, as it is when it is opened
	Cond        Conditions // on what newKey leads to
	Replace     bool       // take ContentType and Meta from here instead of the source
	ContentType string
	Meta        map[string]string
	Encryption  *Encryption // of the copy; nil: as its bucket says
	RawKey      bool        // as in PutOptions
	Reencrypt   bool        // with the cluster's current key, if the source has an older one
	// Unlock, where given, is asked for the key of a source, which may be one that the client keeps; nil: it takes none.
	Unlock func(*object.Inode) ([]byte, error)
	Seal   func(*object.Inode) // changes the record of the copy to be, where given
}

func LogConditions(c Conditions) namespace.Cond {
	out := namespace.Cond{Match: c.IfMatch, NoneMatch: c.IfNoneMatch, Version: c.Version}
	if !c.IfUnmodifiedSince.IsZero() {
		out.NotAfter = c.IfUnmodifiedSince.UnixNano()
	}
	return out
}
