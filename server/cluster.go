package server

import (
	"bytes"
	"cmp"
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

// adminAPI serves cluster and user administration.
type adminAPI struct{ *Server }

func usageOf(u replication.Usage) api.Usage {
	return api.Usage{TotalBytes: u.TotalBytes, FreeBytes: u.FreeBytes, TotalInodes: u.TotalInodes, FreeInodes: u.FreeInodes, Quota: u.Quota}
}

// boundless is the room in a bucket without a quota, for who may not know what others take.
const boundless = 1 << 50

// usage is GET /fs/usage[?inode=].
func (s adminAPI) usage(c *gin.Context) error {
	q, err := query(c)
	if err != nil {
		return err
	}
	var ino object.InodeID
	if q.Has("inode") {
		if ino, err = object.ParseInodeID(q.Get("inode")); err != nil {
			return err
		}
	}
	l := scopeOf(c)
	if l != nil && !l.readsAll && ino != 0 && ino != object.RootInode {
		if err := s.authorizeInode(c, ino, auth.Read); err != nil {
			return err
		}
		ino = l.buckets[ino][0] // what counts the file may be another bucket: its quota is not for them
	}
	u, err := s.bucketStore.UsageAt(c.Request.Context(), ino)
	if err != nil {
		return object.WithOp(err, "statfs", "", "")
	}
	if l != nil && !l.readsAll && !u.Quota { // how full the disks are tells of others
		u.TotalBytes, u.FreeBytes, u.TotalInodes, u.FreeInodes = boundless, boundless, boundless, boundless
	}
	return s.writeJSON(c, http.StatusOK, usageOf(u))
}

// withRoom is a record as who is about to write to the file gets it: with the room that is left, where that is little.
func (s fileAPI) withRoom(c *gin.Context, n *object.Inode) api.Inode {
	n = s.redact(c, n)
	if n == nil || n.Type != object.TypeRegular {
		return api.Inode{Inode: n}
	}
	left, few, in := int64(0), false, cmp.Or(n.Home(), object.RootInode)
	if l := scopeOf(c); l == nil || l.readsAll {
		left, few = s.bucketStore.Room(c.Request.Context(), n)
	} else if ino, err := inodeParam(c); err == nil && len(l.buckets[ino]) > 0 { // as in usage
		in = l.buckets[ino][0]
		left, few = s.bucketStore.QuotaRoom(c.Request.Context(), in)
	}
	if !few {
		return s.shown(c, n)
	}
	told := *n // the engine's record stays as it is
	told.Room, told.RoomIn, told.Keeps = &left, in, s.bucketStore.Keeps(n) || s.clusterAdmin.Watches(n)
	return api.Inode{Inode: &told}
}

// reserve is POST /fs/dirs/:inode/room.
func (s fileAPI) reserve(c *gin.Context) error {
	dir, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.ReserveRequest](c, s.Server)
	if err != nil {
		return err
	}
	o := replication.ReserveOptions{Least: in.Least, Most: in.Most}
	if l := scopeOf(c); l != nil { // as in usage
		dir, o.QuotaOnly = l.buckets[dir][0], !l.readsAll
	}
	r, err := s.bucketStore.Reserve(ctx, dir, o)
	if err != nil {
		return object.WithOp(err, "reserve", "", "")
	}
	return s.writeJSON(c, http.StatusOK, api.Reservation(r))
}

// healthz is GET /healthz: the process answers.
func (s adminAPI) healthz(c *gin.Context) error {
	return s.writeJSON(c, http.StatusOK, api.Health{Status: "ok"})
}

// readyz is GET /readyz: the node serves, reaches a majority, and is not about to stop.
func (s adminAPI) readyz(c *gin.Context) error {
	if s.closing.Err() != nil {
		return object.Errorf(object.KindUnavailable, "the server is shutting down")
	}
	if err := s.starting(); err != nil {
		return err
	}
	if err := s.clusterAdmin.Ready(); err != nil {
		return object.WithOp(err, "ready", "", "")
	}
	return s.writeJSON(c, http.StatusOK, api.Health{Status: "ok"})
}

// eventsApart is between two batches of a stream. Under load it saves a wake-up here and one at the client for each
// change; and who made a change has heard of it from its answer before.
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
	sub := s.clusterAdmin.Subscribe(since)
	defer sub.Close()
	ctx, cancel := context.WithCancel(c.Request.Context())
	defer cancel()
	defer context.AfterFunc(s.closing, cancel)()
	h := c.Writer.Header()
	h["Content-Type"] = []string{"application/x-ndjson"}
	h["Cache-Control"] = []string{"no-store, no-transform"} // a proxy that compresses also buffers
	h["X-Accel-Buffering"] = []string{"no"}                 // for nginx
	h["X-Content-Type-Options"] = []string{"nosniff"}
	c.Status(http.StatusOK)
	// The subscription stands: what changes from here on will be told.
	behind := s.clusterAdmin.Behind()
	if err := s.writeEvents(c, nil, true, behind); err != nil {
		return err
	}
	for {
		events, err := nextEvents(ctx, sub)
		if ctx.Err() != nil {
			return nil // the client left, or the server is stopping: a stream has no other end
		}
		if err != nil {
			return object.WithOp(err, "events", "", "")
		}
		if err := s.stillReading(c); err != nil {
			return err
		}
		was := behind
		behind = s.clusterAdmin.Behind()
		if err := s.writeEvents(c, events, len(events) == 0 || behind || was, behind); err != nil {
			return err
		}
		if len(events) > 0 {
			_ = wait.Sleep(ctx, eventsApart) // the next read reports the end of ctx
		}
	}
}

// nextEvents waits for events, or for the time of a heartbeat.
func nextEvents(ctx context.Context, sub *replication.Subscription) ([]replication.Event, error) {
	ctx, cancel := context.WithTimeout(ctx, api.HeartbeatEvery*4/5)
	defer cancel()
	events, err := sub.Next(ctx)
	if err != nil && (errors.Is(err, context.DeadlineExceeded) || object.IsKind(err, object.KindTimeout)) {
		return nil, nil
	}
	return events, err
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
