package events

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// hiddenFor is how long a stream remembers that a directory is not its user's, so
	// that other users' changes cost it few reads.
	hiddenFor = time.Second
	// filterTimeout bounds the reads for one batch of events.
	filterTimeout = 2 * time.Second
)

// streamFilter selects the events of a user who may read only some buckets, by the bucket that each
// names. While the labels of one of those buckets are not trusted, events of inodes may be missing:
// the stream is then behind, and ends that with a gap.
type streamFilter struct {
	Node    Node
	scope   *scope.Guard
	request *gin.Context

	marks      replication.LabelMarks
	marked     bool // marks cover one of the user's buckets
	incomplete bool // they have since the last gap

	hidden      map[object.InodeID]bool // directories whose events name no bucket
	hiddenSince time.Time
}

// apply filters a batch in place. An event that it cannot authorize in time becomes a gap.
func (f *streamFilter) apply(ctx context.Context, events []*replication.SharedEvent) []*replication.SharedEvent {
	ctx, cancel := context.WithTimeout(ctx, filterTimeout)
	defer cancel()
	if time.Since(f.hiddenSince) > hiddenFor {
		f.hidden, f.hiddenSince = map[object.InodeID]bool{}, time.Now()
	}
	f.checkMarks()
	kept, verdicts := events[:0], map[object.InodeID]error{}
	for _, e := range events {
		subject := cmp.Or(e.Bucket, e.Dir, e.Inode)
		err, known := verdicts[subject]
		if !known && (e.Kind != replication.EventGap || e.Bucket != 0) {
			err = f.authorize(ctx, e)
			verdicts[subject] = err
		}
		switch {
		case err == nil:
			kept = append(kept, e)
		case !scope.IsForbidden(err):
			kept = append(kept, newGap(e.Partition, e.Index))
		}
	}
	return kept
}

// authorize fails unless the user may see an event.
func (f *streamFilter) authorize(ctx context.Context, e *replication.SharedEvent) error {
	switch {
	case e.Bucket != 0:
		return f.mayRead(e.Bucket)
	case e.Dir != 0:
		return f.authorizeDir(ctx, e.Dir)
	case f.marks.All || !f.marks.Started:
		return scope.StaleError(e.Inode)
	}
	found, err := f.Node.Labels(ctx, e.Inode)
	if l, ok := found[e.Inode]; ok {
		for _, root := range l.Inode.Labels() {
			if !l.Marks.Covers(root) && f.mayRead(root) == nil {
				return nil
			}
		}
	}
	return cmp.Or(err, scope.StaleError(e.Inode))
}

// authorizeDir fails unless the user may read a directory where it is now.
func (f *streamFilter) authorizeDir(ctx context.Context, dir object.InodeID) error {
	if f.hidden[dir] {
		return scope.StaleError(dir)
	}
	roots, err := f.Node.DirHomes(ctx, dir)
	for _, root := range roots {
		err = cmp.Or(err, f.mayRead(root))
	}
	f.hidden[dir] = scope.IsForbidden(err)
	return err
}

func (f *streamFilter) mayRead(root object.InodeID) error {
	if root == object.RootInode {
		return scope.StaleError(root)
	}
	return f.scope.AllowBucket(f.request, root, auth.InodeRequest{Action: auth.Read, Root: root, Cached: true})
}

// checkMarks notes whether a bucket of the user is marked.
func (f *streamFilter) checkMarks() {
	f.marks = f.Node.LabelMarks()
	f.marked = f.marks.All || !f.marks.Started ||
		slices.ContainsFunc(f.marks.Buckets, func(root object.InodeID) bool { return !scope.IsForbidden(f.mayRead(root)) })
	f.incomplete = f.incomplete || f.marked
}

// complete reports whether the stream is behind, and adds the gap that ends such a time.
func (f *streamFilter) complete(events []*replication.SharedEvent) (_ []*replication.SharedEvent, behind bool) {
	if f.checkMarks(); f.incomplete && !f.marked {
		f.incomplete, events = false, append(events, newGap(0, 0))
	}
	return events, f.marked
}

func newGap(p object.PartitionID, index uint64) *replication.SharedEvent {
	return &replication.SharedEvent{Event: replication.Event{Kind: replication.EventGap, Partition: p, Index: index, Time: time.Now()}}
}
