// Package events is the change stream: applied entries of all partitions, in a ring that
// subscribers read. Events of partitions without a local replica are fetched from another node
// while anybody subscribes.
package events

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
}

// Service is safe for concurrent use.
type Service struct {
	Deps
	*hub
}

// New returns a service with an empty ring.
func New(d Deps) *Service { return &Service{Deps: d, hub: newHub()} }

// ReplicasChanged makes the service choose the sources of remote events again.
func (svc *Service) ReplicasChanged() { svc.news.Notify() }

// Event is one change as a partition's leader publishes it.
type Event struct {
	Partition object.PartitionID
	Index     uint64 // Raft index: the sequence number within the partition
	Kind      Kind
	Dir       object.InodeID // of the entry, for EventEntry
	Name      string         // of the entry, for EventEntry
	Inode     object.InodeID // the inode that changed or that the entry names now (0: the entry is gone)
	Removed   object.InodeID // of an entry that is gone or replaced: what it led to, if that has no other name (0: it has, or that is not known)
	Unlinked  object.InodeID // in the place of Removed, where that is not known: it lives in another partition, which hears of it in a moment
	Version   uint64         // of the inode's content, where it changed
	Time      time.Time
}

// Kind says what an event is about.
type Kind string

// The kinds of events.
const (
	KindEntry Kind = "entry" // a dentry was put, replaced or dropped
	KindInode Kind = "inode" // attributes or content changed
	KindGap   Kind = "gap"   // events of the partition before Index are lost: drop what was cached of it
)
