// Package events streams changes to clients, filtered by what each may read.
package events

import (
	"context"
	"net/http"

	"github.com/gin-gonic/gin"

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
	SubscribeBucket(root object.InodeID) *replication.Subscription
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node    Node
	Guard   *guard.Guard
	Scope   *scope.Guard
	Closing context.Context // ends when the shutdown begins
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/events", rest.Streaming, rest.Read|rest.Scoped, s.events)
}

// events is GET /events?since=: one JSON object a line, a heartbeat first and
// whenever nothing else was sent for a while.
func (s *Service) events(c *gin.Context) error {
	since, bucket, err := parseRequest(c)
	if err != nil {
		return err
	}
	st := &stream{Service: s, request: c}
	if scope.ReadsSome(c) {
		if len(since) > 0 { // a directory may have been in another bucket then
			return object.Errorf(object.KindPermission, "past events need a role on all buckets: omit since")
		}
		st.filter = &streamFilter{Node: s.Node, scope: s.Scope, request: c}
	}
	if bucket == 0 {
		st.sub = s.Node.Subscribe(since)
	} else {
		st.sub = s.Node.SubscribeBucket(bucket)
		c.Header(api.HeaderEventsOf, bucket.String())
	}
	defer st.sub.Close()
	ctx, cancel := context.WithCancel(c.Request.Context())
	defer cancel()
	defer context.AfterFunc(s.Closing, cancel)()
	rest.SetStreamHeaders(c.Writer.Header())
	if c.Request.ProtoMajor == 1 { // net/http takes three system calls for a large chunk, and a stream has no end to mark
		c.Header("Transfer-Encoding", "identity")
	}
	c.Status(http.StatusOK)
	return st.run(ctx)
}

// parseRequest returns the positions of a request, or else its bucket if it names one.
func parseRequest(c *gin.Context) (since map[object.PartitionID]uint64, bucket object.InodeID, err error) {
	text := c.GetHeader(api.HeaderEventsOf)
	if since, err = api.ParseSince(rest.Query(c).Get("since")); err != nil || text == "" {
		return since, 0, err
	}
	if len(since) > 0 {
		return nil, 0, object.Errorf(object.KindInvalid, "the stream of one bucket has no past events: omit since or %s", api.HeaderEventsOf)
	}
	if bucket, err = object.ParseInodeID(text); err != nil || bucket <= object.RootInode {
		return nil, 0, object.Errorf(object.KindInvalid, "%s is %q: give the inode ID of a bucket's root", api.HeaderEventsOf, text)
	}
	return nil, bucket, nil
}

// reauthorizeStream fails once the caller's key is removed, or the role for an unfiltered stream.
func (s *Service) reauthorizeStream(c *gin.Context) error {
	if !s.Guard.Required(c) {
		return nil
	}
	if _, err := s.Guard.CallerKey(c); err != nil || scope.ReadsSome(c) {
		return err
	}
	return s.Guard.Allow(c, auth.Read, auth.Everything)
}
