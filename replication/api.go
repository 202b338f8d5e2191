// Package replication is the coordinator of a node: it runs the partitions'
// Raft groups, moves the data, and offers the namespace as one linearizable
// whole, by path (objects) and by inode (files).
package replication

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Token makes a mutation exactly-once: its result is kept under (Session, Seq)
// until the client acknowledges it (Ack: every sequence up to it is done with)
// or its session ends. A retry with the same token gets the first one's result.
type Token struct {
	Session object.UploadID // random, one per client process; zero: no token
	Seq     uint64          // counts from 1; one number, one mutation
	Ack     uint64          // results up to here are no longer needed
	Retry   bool            // this token may have been sent before

	fence object.UploadID // of this attempt, once the earlier ones are refused
}

type tokenKey struct{}

// WithToken attaches a token to the one mutation that is made with ctx.
func WithToken(ctx context.Context, t Token) context.Context {
	return context.WithValue(ctx, tokenKey{}, t)
}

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

// Event is one change as a partition's leader publishes it.
type Event struct {
	Partition object.PartitionID
	Index     uint64 // Raft index: the sequence number within the partition
	Kind      EventKind
	Dir       object.InodeID // of the entry, for EventEntry
	Name      string         // of the entry, for EventEntry
	Inode     object.InodeID // the inode that changed or that the entry names now (0: the entry is gone)
	Removed   object.InodeID // of an entry that is gone or replaced: what it led to, if that has no other name (0: it has, or that is not known)
	Unlinked  object.InodeID // in the place of Removed, where that is not known: it lives in another partition, which hears of it in a moment
	Version   uint64         // of the inode's content, where it changed
	Time      time.Time
}

// EventKind says what an event is about.
type EventKind string

// The kinds of events.
const (
	EventEntry EventKind = "entry" // a dentry was put, replaced or dropped
	EventInode EventKind = "inode" // attributes or content changed
	EventGap   EventKind = "gap"   // events of the partition before Index are lost: drop what was cached of it
)

// Usage is the capacity of a node's disks, or of the cluster.
type Usage struct {
	TotalBytes, FreeBytes   uint64
	TotalInodes, FreeInodes uint64
	Quota                   bool `json:",omitempty"` // of a bucket whose quota leaves less than the disks have

	held uint64 // of FreeBytes, which writes do not get
}

// LockStatus is what a node knows of locks on files.
type LockStatus struct {
	Sessions  int   // that may lock, as this node has it
	Waiting   int   // for locks in the partitions that this node leads
	Granted   int64 // by way of this node, since its start, as is what follows
	Deadlocks int64 // waits that it ended because they would have been for ever
	Expired   int64 // sessions that it ended because they were not renewed
}

// Status is what GET /cluster shows.
type Status struct {
	Node       string
	Version    string
	Started    time.Time
	Ready      bool
	Usage      Usage
	Partitions []PartitionStatus

	Chunks ChunkStatus // of this node
	// DeadChunkBytes estimates the bytes of live chunks that no file uses, before replication, in
	// the partitions that this node leads.
	DeadChunkBytes int64

	Locks LockStatus
	// Webhooks is what this node told, and has to tell.
	Webhooks WebhookStatus

	// What follows is of the map that this node has, perhaps not the newest; nodes that
	// are not given up count as there.
	Cluster  string // its id
	Epoch    uint64 // of the map
	Nodes    []NodeStatus
	Progress Progress
	Settings Settings
}

// NodeStatus is one node: what the control group has on record of it, how much is on
// it, and, in an Overview, what it tells of itself.
type NodeStatus struct {
	ID          string
	State       string // "joining", "up", "draining", "gone", "removed"
	API         string // where clients reach it, host:port; "" nowhere
	Peer        string // where other nodes reach it, host:port
	Zone        string
	Weight      uint32
	Incarnation string // of its process
	// It speaks these versions of the protocol between nodes.
	MinProtocol, MaxProtocol uint64

	Replicas        int // of partitions; of the control group only one with a vote counts
	PlannedReplicas int // that it shall have
	Groups          int // chunk groups that name it
	PlannedGroups   int
	Empty           bool   // it has nothing that others need: it can be removed
	Note            string // what stands in the way of what was asked for, and what to do; "" nothing

	Reachable bool   // it answered just now; what follows is of then
	Error     string // why it did not
	Ready     bool
	Full      bool // it takes nothing that grows: its disk is down to the reserve
	Version   string
	Started   time.Time
	Usage     Usage
	Leads     int // partitions
	Chunks    ChunkStatus
}

// PartitionStatus is one Raft group.
type PartitionStatus struct {
	ID      object.PartitionID
	Leader  string
	Term    uint64
	Applied uint64
	Durable uint64
}
