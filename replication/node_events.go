package replication

import (
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/events"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SharedEvent is an Event that all subscribers share, so that it is encoded once.
type SharedEvent = events.Shared

// EventLeft tells the subscribers of a bucket that an inode is no longer in it.
const EventLeft = events.KindLeft

// SubscribeBucket returns the stream of changes that may concern the bucket with a root directory.
// The caller closes it.
func (n *Node) SubscribeBucket(root object.InodeID) *Subscription {
	return n.events.SubscribeBucket(root)
}
