package types

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Bucket describes a bucket.
type Bucket struct {
	Name        string
	Root        object.InodeID // the bucket's root directory
	Owner       string
	Scheme      object.Scheme // replication or erasure coding
	Compression string        // "zstd", "snappy" or "none"; "": each node's default
	Created     time.Time
	Quota       Quota             // from this node's map
	Xattrs      map[string][]byte // of the root directory, where APIs store settings; read-only
	// Creator is a user other than Owner against whose Allowance the bucket counts, or "".
	Creator string
}

// Quota limits a bucket's usage. Zero means unlimited.
type Quota struct {
	Bytes  int64 // allocated bytes, once per file, before replication
	Inodes int64 // files, directories and everything else
	// SnapshotBytes is how much the bucket's snapshots may retain before new ones are refused.
	SnapshotBytes int64
}

// Limits reports whether the quota limits writes.
func (q Quota) Limits() bool { return q.Bytes > 0 || q.Inodes > 0 }

// BucketOptions are the settings of a bucket.
type BucketOptions struct {
	Owner       string
	Scheme      object.Scheme // replication or erasure coding; zero: the cluster's setting
	Compression string        // as SetCompression takes it; "": the default
	Allowance   Allowance
	// HasScheme makes a zero Scheme mean three copies, whatever the cluster's setting is.
	HasScheme bool
}

// Retention is the default object lock of a bucket's new objects.
type Retention = control.Retention

// Webhook is the receiver of a bucket's change events.
type Webhook = control.Webhook

// SettingsLease is how long a node may change objects after it has confirmed its bucket settings.
// A change of a bucket's settings waits that out for nodes that do not respond.
const SettingsLease = 500 * time.Millisecond
