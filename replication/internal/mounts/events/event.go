// Package events is the change stream: applied entries of all partitions, in a ring that
// subscribers read. The sequence number is the Raft index, and missed events are reported as a gap.
//
// While anybody subscribes, a feed long-polls another node, preferably the leader, for each
// partition without a local replica. Any replica can continue a feed, because its position is a
// Raft index. While events may be late, [Service.Behind] says so, and mounts then cache for at most
// a second. DESIGN.md describes the streams of single buckets.
package events

import (
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
}

// Service is a node's change stream. It is safe for concurrent use.
type Service struct {
	Deps
	*hub
}

// New returns a service with an empty ring.
func New(d Deps) *Service { return &Service{Deps: d, hub: newHub()} }

// ReplicasChanged makes the service choose the sources of remote events again.
func (svc *Service) ReplicasChanged() { svc.reassign.Notify() }

// Event is one change as a partition's leader publishes it.
type Event struct {
	Partition object.PartitionID
	Index     uint64 // Raft index: the sequence number within the partition
	Kind      Kind
	Dir       object.InodeID // the dentry's directory, for EventEntry
	Name      string         // the dentry's name, for EventEntry
	Inode     object.InodeID // the changed inode, or the dentry's new target; 0 if it was removed
	Removed   object.InodeID // the dentry's old target, if known to have no other link
	Unlinked  object.InodeID // replaces Removed if the old target is in another partition
	Bucket    object.InodeID // the root of the bucket that has Dir, or else Inode; 0 if that is not certain
	Version   uint64         // of the inode's content, if that changed
	Time      time.Time
}

// Kind says what an event is about.
type Kind string

// The kinds of events.
const (
	KindEntry Kind = "entry" // a dentry was put, replaced or dropped
	KindInode Kind = "inode" // attributes or content changed
	KindGap   Kind = "gap"   // the partition's events up to Index are lost: drop what is cached of it
	KindLeft  Kind = "left"  // Inode is no longer in Bucket; only that bucket's subscribers get it
)

// Shared is an event in the ring, which all subscribers share and none may modify.
type Shared struct {
	Event
	once    sync.Once
	encoded []byte
}

// Encoded returns what encode has made of the event for the first caller.
func (e *Shared) Encoded(encode func(*Event) []byte) []byte {
	e.once.Do(func() { e.encoded = encode(&e.Event) })
	return e.encoded
}
