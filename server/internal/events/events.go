// Package events streams changes to clients, filtered by what each may read.
package events

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	Behind() bool
	DirHomes(ctx context.Context, dir object.InodeID) (roots []object.InodeID, err error)
	LabelMarks() replication.LabelMarks
	Labels(ctx context.Context, inos ...object.InodeID) (map[object.InodeID]replication.Label, error)
	Subscribe(since map[object.PartitionID]uint64) *replication.Subscription
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node    Node
	Guard   *guard.Guard
	Scope   *scope.Guard
	Streams *scope.StreamLimit
	Closing context.Context // ends when the shutdown begins
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/events", rest.Streaming, rest.Read|rest.Scoped, s.events)
}

// batchInterval is the pause between two batches of a stream. Under load it saves two wake-ups for
// each change, and lets a change's response arrive before its event.
const batchInterval = 10 * time.Millisecond

// events is GET /events?since=: one JSON object a line, a heartbeat first and
// whenever nothing else was sent for a while.
func (s *Service) events(c *gin.Context) error {
	q := rest.Query(c)
	since, err := api.ParseSince(q.Get("since"))
	if err != nil {
		return err
	}
	var filter *streamFilter
	if scope.ReadsSome(c) {
		if len(since) > 0 { // a directory may have been in another bucket then
			return object.Errorf(object.KindPermission, "past events need a role on all buckets: omit since")
		}
		defer s.Streams.Leave()
		if err := s.Streams.Enter("event streams"); err != nil {
			return err
		}
		filter = &streamFilter{Node: s.Node, scope: s.Scope, request: c}
	}
	sub := s.Node.Subscribe(since)
	defer sub.Close()
	ctx, cancel := context.WithCancel(c.Request.Context())
	defer cancel()
	defer context.AfterFunc(s.Closing, cancel)()
	rest.SetStreamHeaders(c.Writer.Header())
	c.Status(http.StatusOK)
	// The subscription exists, so every later change will be reported.
	_, behind := s.completeEvents(filter, nil)
	if err := s.writeEvents(c, nil, true, behind); err != nil {
		return err
	}
	for {
		events, err := nextEvents(ctx, sub, filter)
		if ctx.Err() != nil || simhook.Strikes(simhook.DropEventStream) {
			return nil // the client left, or the server is stopping: a stream has no other end
		}
		if err != nil {
			return object.WithOp(err, "events", "", "")
		}
		if err := s.reauthorizeStream(c); err != nil {
			return err
		}
		was := behind
		events, behind = s.completeEvents(filter, events)
		if err := s.writeEvents(c, events, len(events) == 0 || behind || was, behind); err != nil {
			return err
		}
		if len(events) > 0 {
			_ = wait.Sleep(ctx, batchInterval) // the next read reports the end of ctx
		}
	}
}

// completeEvents reports whether a stream, whose filter may be nil, is behind. It may add a gap.
func (s *Service) completeEvents(filter *streamFilter, events []replication.Event) (_ []replication.Event, behind bool) {
	if filter != nil {
		events, behind = filter.complete(events)
	}
	return events, behind || s.Node.Behind()
}

// reauthorizeStream fails once the caller's key is removed, or the role for an unfiltered stream.
func (s *Service) reauthorizeStream(c *gin.Context) error {
	if !s.Guard.Required {
		return nil
	}
	if _, err := s.Guard.CallerKey(c); err != nil || scope.ReadsSome(c) {
		return err
	}
	return s.Guard.Allow(c, auth.Read, auth.Everything)
}

// nextEvents waits for events that pass the filter, if there is one, or until a heartbeat is due.
func nextEvents(ctx context.Context, sub *replication.Subscription, filter *streamFilter) ([]replication.Event, error) {
	due, cancel := context.WithTimeout(ctx, api.HeartbeatEvery*4/5)
	defer cancel()
	for due.Err() == nil {
		events, err := sub.Next(due)
		switch {
		case errors.Is(err, context.DeadlineExceeded), object.IsKind(err, object.KindTimeout):
			return nil, nil
		case err != nil || filter == nil:
			return events, err
		}
		if events = filter.apply(ctx, events); len(events) > 0 {
			return events, nil
		}
		_ = wait.Sleep(due, batchInterval) // the loop checks due
	}
	return nil, nil
}

// writeEvents sends a batch, after a heartbeat if that is wanted.
func (s *Service) writeEvents(c *gin.Context, events []replication.Event, heartbeat, behind bool) error {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	if heartbeat {
		if err := enc.Encode(api.Event{Kind: api.EventHeartbeat, Time: time.Now().UTC(), Behind: behind}); err != nil {
			return object.WithOp(err, "events", "", "")
		}
	}
	for _, e := range events {
		err := enc.Encode(api.Event{Kind: string(e.Kind), Partition: e.Partition, Index: e.Index, Dir: api.ID(e.Dir), Name: api.Name(e.Name),
			Inode: api.ID(e.Inode), Removed: api.ID(e.Removed), Unlinked: api.ID(e.Unlinked), Version: e.Version, Time: e.Time})
		if err != nil {
			return object.WithOp(err, "events", "", "")
		}
	}
	if _, err := c.Writer.Write(b.Bytes()); err != nil {
		return rest.Disconnected(err)
	}
	c.Writer.Flush()
	return nil
}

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
func (f *streamFilter) apply(ctx context.Context, events []replication.Event) []replication.Event {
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
			kept = append(kept, replication.Event{Kind: replication.EventGap, Partition: e.Partition, Index: e.Index, Time: time.Now()})
		}
	}
	return kept
}

// authorize fails unless the user may see an event.
func (f *streamFilter) authorize(ctx context.Context, e replication.Event) error {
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
func (f *streamFilter) complete(events []replication.Event) (_ []replication.Event, behind bool) {
	if f.checkMarks(); f.incomplete && !f.marked {
		f.incomplete, events = false, append(events, replication.Event{Kind: replication.EventGap, Time: time.Now()})
	}
	return events, f.marked
}
