package types

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Bucket is one bucket.
type Bucket struct {
	Name        string
	Root        object.InodeID // the bucket's root directory
	Owner       string
	Scheme      object.Scheme // how its data is kept
	Compression string        // "zstd", "snappy" or "none"; "": as each node does
	Created     time.Time
	Quota       Quota             // as this node knows it
	Xattrs      map[string][]byte // of its root directory, where doors keep what they know of it; not to be changed
}

// Quota bounds what a bucket holds; 0 bounds nothing.
type Quota struct {
	Bytes  int64 // allocated, each file's once, whatever the copies or shards
	Inodes int64 // files, directories and everything else
}

// BucketOptions are the settings of a bucket.
type BucketOptions struct {
	Owner       string
	Scheme      object.Scheme // how its data is kept; zero: the default
	Compression string        // as SetCompression takes it; "": the default
}

// Retention is for how long new objects of a bucket are locked.
type Retention = control.Retention

// The entry that changes what a key leads to notes what the bucket's webhook is to be told, and the partition's leader tells it
// (package outbox).

// Webhook is who is told of changes in a bucket.
type Webhook = control.Webhook
