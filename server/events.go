package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// eventsApart is the pause between two batches of a stream. Under load it saves two wake-ups for
// each change, and lets a change's response arrive before its event.
const eventsApart = 10 * time.Millisecond

// events is GET /events?since=: one JSON object a line, a heartbeat first and
// whenever nothing else was sent for a while.
func (s adminAPI) events(c *gin.Context) error {
	q, err := query(c)
	if err != nil {
		return err
	}
	since, err := api.ParseSince(q.Get("since"))
	if err != nil {
		return err
	}
	var filter *eventFilter
	if readsSome(c) {
		if len(since) > 0 { // a directory may have been in another bucket then
			return object.Errorf(object.KindPermission, "past events need a role on all buckets: omit since")
		}
		defer s.filtered.Add(-1)
		if err := s.countRestricted(&s.filtered, "event streams"); err != nil {
			return err
		}
		filter = &eventFilter{server: s.Server, request: c}
	}
	sub := s.clusterAdmin.Subscribe(since)
	defer sub.Close()
	ctx, cancel := context.WithCancel(c.Request.Context())
	defer cancel()
	defer context.AfterFunc(s.closing, cancel)()
	setStreamHeaders(c.Writer.Header())
	c.Status(http.StatusOK)
	// The subscription exists, so every later change will be reported.
	_, behind := s.completeEvents(filter, nil)
	if err := s.writeEvents(c, nil, true, behind); err != nil {
		return err
	}
	for {
		events, err := nextEvents(ctx, sub, filter)
		if ctx.Err() != nil {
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
			_ = wait.Sleep(ctx, eventsApart) // the next read reports the end of ctx
		}
	}
}

// completeEvents reports whether a stream, whose filter may be nil, is behind. It may add a gap.
func (s adminAPI) completeEvents(filter *eventFilter, events []replication.Event) (_ []replication.Event, behind bool) {
	if filter != nil {
		events, behind = filter.complete(events)
	}
	return events, behind || s.clusterAdmin.Behind()
}

// setStreamHeaders announces lines of JSON, which proxies must pass on at once.
func setStreamHeaders(h http.Header) {
	h["Content-Type"] = []string{"application/x-ndjson"}
	h["Cache-Control"] = []string{"no-store, no-transform"} // a proxy that compresses also buffers
	h["X-Accel-Buffering"] = []string{"no"}                 // for nginx
	h["X-Content-Type-Options"] = []string{"nosniff"}
}

// reauthorizeStream fails once the caller's key is removed, or the role for an unfiltered stream.
func (s adminAPI) reauthorizeStream(c *gin.Context) error {
	if !s.opts.RequireAuth {
		return nil
	}
	if _, err := s.authority.Key(c.Request.Context(), s.caller(c).AccessKey); err != nil || readsSome(c) {
		return err
	}
	return s.allow(c, auth.Read, auth.Everything)
}

// nextEvents waits for events that pass the filter, if there is one, or until a heartbeat is due.
func nextEvents(ctx context.Context, sub *replication.Subscription, filter *eventFilter) ([]replication.Event, error) {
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
		_ = wait.Sleep(due, eventsApart) // the loop checks due
	}
	return nil, nil
}

// writeEvents sends a batch, after a heartbeat if that is wanted.
func (s adminAPI) writeEvents(c *gin.Context, events []replication.Event, heartbeat, behind bool) error {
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
		return gone(err)
	}
	c.Writer.Flush()
	return nil
}
