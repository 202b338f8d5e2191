package server

import (
	"context"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// hiddenFor is how long a stream remembers that a directory or a bucket is not its user's, so
	// that other users' changes cost it few reads.
	hiddenFor = time.Second
	// filterTimeout bounds the reads for one batch of events.
	filterTimeout = 2 * time.Second
)

// eventFilter selects the events of a user who may read only some buckets: changes to the names in
// directories that are in those buckets when the event is sent. An event of an inode does not say
// where the inode is, so none passes.
type eventFilter struct {
	server  *Server
	request *gin.Context

	hidden      map[object.InodeID]bool // directories, including the roots of buckets
	hiddenSince time.Time
}

// apply filters a batch in place. An event that it cannot authorize in time becomes a gap.
func (f *eventFilter) apply(ctx context.Context, events []replication.Event) []replication.Event {
	ctx, cancel := context.WithTimeout(ctx, filterTimeout)
	defer cancel()
	if time.Since(f.hiddenSince) > hiddenFor {
		f.hidden, f.hiddenSince = map[object.InodeID]bool{}, time.Now()
	}
	kept, visible := events[:0], map[object.InodeID]bool{}
	for _, e := range events {
		if e.Kind == replication.EventEntry && !visible[e.Dir] && !f.hidden[e.Dir] {
			switch err := f.authorize(ctx, e.Dir); {
			case err == nil:
				visible[e.Dir] = true
			case isForbidden(err):
				f.hidden[e.Dir] = true
			default:
				e = replication.Event{Kind: replication.EventGap, Partition: e.Partition, Index: e.Index, Time: time.Now()}
			}
		}
		if e.Kind == replication.EventGap || e.Kind == replication.EventEntry && visible[e.Dir] {
			kept = append(kept, e)
		}
	}
	return kept
}

// authorize fails unless the user may read a directory.
func (f *eventFilter) authorize(ctx context.Context, dir object.InodeID) error {
	roots, err := f.server.fileStore.DirHomes(ctx, dir)
	if err != nil {
		return err
	}
	for _, root := range roots {
		if f.hidden[root] {
			return errStaleInode(dir)
		}
		err := f.server.allowBuckets(f.request, dir, auth.Read, []object.InodeID{root})
		if err != nil {
			f.hidden[root] = isForbidden(err)
			return err
		}
	}
	return nil
}
