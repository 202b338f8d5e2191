package bucketdb

import (
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Bucket describes a bucket.
type Bucket struct {
	Name      string
	Owner     string
	CreatedAt time.Time
	Storage   string // its storage scheme; see BucketOptions
}

// BucketOptions are the settings of a bucket.
type BucketOptions struct {
	Owner string
	// Storage is the storage scheme. "replicated:3", the default, stores three copies. "rs:4+2"
	// stores four data and two parity shards (Reed-Solomon), of which any four restore the data.
	// Each copy or shard needs its own node, but up to three copies also work in a smaller cluster.
	// The cluster setting "scheme" can change the default.
	Storage string
}

func (o *BucketOptions) node() (out replication.BucketOptions, err error) {
	if o != nil {
		out.Owner, out.HasScheme = o.Owner, o.Storage != ""
		if out.HasScheme {
			out.Scheme, err = object.ParseScheme(o.Storage)
		}
	}
	return out, err
}

// Object describes one object. A directory is listed as an empty object whose
// key ends in "/".
type Object struct {
	Bucket      string
	Key         string
	Size        int64
	ContentType string
	ETag        string // opaque, without quotes; different for different contents
	SHA256      []byte // of the whole content; nil if unknown
	Metadata    map[string]string
	CreatedAt   time.Time
	UpdatedAt   time.Time // the POSIX mtime, which clients can set; see LastModified
	Mode        uint32    // permission bits, as the mount shows them
	UID, GID    uint32
	Target      string // of a symlink, which is also its content; "" for other objects
	// LastModified is when the content under the key last changed, as HTTP and S3 report it.
	LastModified time.Time
}

// IsDir reports whether it is a directory.
func (o *Object) IsDir() bool { return strings.HasSuffix(o.Key, "/") }

func newObject(o replication.Object) *Object {
	i := o.Inode
	return &Object{
		Bucket: o.Bucket, Key: o.Key, Size: i.Size, ContentType: i.ContentTypeAt(o.Key), Target: i.Target, ETag: i.ETag(),
		SHA256: i.SHA256, Metadata: i.Meta, Mode: i.Mode, UID: i.UID, GID: i.GID,
		CreatedAt: time.Unix(0, i.Btime).UTC(), UpdatedAt: time.Unix(0, i.Mtime).UTC(),
		LastModified: time.Unix(0, i.LastModified()).UTC(),
	}
}

// PutObjectOptions are the options of a write. nil means the zero value.
type PutObjectOptions struct {
	ContentType string
	Metadata    map[string]string // names are stored in lower case
	// IfMatch allows the write only if the current object has this ETag. "*" matches any object.
	IfMatch string
	// IfNoneMatch allows the write only if no object with this ETag is there. "*" requires that the
	// key is unused. A write whose condition fails returns KindPrecondition.
	IfNoneMatch string
}

func (o *PutObjectOptions) put(size int64) replication.PutOptions {
	if o == nil {
		return replication.PutOptions{Size: size}
	}
	return replication.PutOptions{
		Size: size, ContentType: o.ContentType, Meta: lowerNames(o.Metadata),
		Cond: replication.Conditions{IfMatch: one(o.IfMatch), IfNoneMatch: one(o.IfNoneMatch)},
	}
}

func one(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

func lowerNames(m map[string]string) map[string]string {
	if len(m) == 0 {
		return nil
	}
	out := make(map[string]string, len(m))
	for k, v := range m {
		out[strings.ToLower(k)] = v
	}
	return out
}

// GetObjectOptions select a range of an object. nil, like the zero value, selects all of it.
type GetObjectOptions struct {
	RangeStart int64 // offset of the first byte; if negative, relative to the end
	RangeEnd   int64 // offset after the last byte; 0 means the end
	// IfMatch makes the read fail with KindPrecondition unless the object has this ETag.
	IfMatch string
}

// slice cuts a content of size bytes: offset and length. A range none of whose
// bytes exist is KindRange; the whole of an empty object is no error.
func (o *GetObjectOptions) slice(size int64) (off, n int64, err error) {
	if o == nil || o.RangeStart == 0 && o.RangeEnd == 0 {
		return 0, size, nil
	}
	if o.RangeEnd < 0 || o.RangeEnd > 0 && (o.RangeStart < 0 || o.RangeEnd <= o.RangeStart) {
		return 0, 0, object.Errorf(object.KindInvalid,
			"the range [%d, %d) is invalid: RangeEnd must be greater than RangeStart, or 0 for the end", o.RangeStart, o.RangeEnd)
	}
	off, end := o.RangeStart, o.RangeEnd
	if off < 0 {
		off = max(0, size+off)
	}
	if end == 0 || end > size {
		end = size
	}
	if off >= end {
		return 0, 0, object.Errorf(object.KindRange, "the range starts at %d; the object has %d bytes", off, size)
	}
	return off, end - off, nil
}

// ListObjectsOptions select a page of a bucket's keys. nil means the zero value.
type ListObjectsOptions struct {
	Prefix    string
	Delimiter string // "/" lists one level, and groups deeper keys into Prefixes
	After     string // lists only keys that sort after it; pass the previous NextMarker
	Limit     int    // the page size, up to 10,000; 0 means 1,000
}

func (o *ListObjectsOptions) node() replication.ListOptions {
	if o == nil {
		return replication.ListOptions{}
	}
	return replication.ListOptions{Prefix: o.Prefix, Delimiter: o.Delimiter, After: o.After, Limit: o.Limit}
}

// ListObjectsResult is a page of keys in byte order.
type ListObjectsResult struct {
	Objects     []*Object
	Prefixes    []string // what Delimiter grouped, in order
	IsTruncated bool     // more keys follow
	NextMarker  string   // After for the next page; "" on the last
}
