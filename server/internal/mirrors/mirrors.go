// Package mirrors serves remotes, the mirrors of buckets, and the messages of other clusters' mirrors.
package mirrors

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	siteNode
	DemoteMirror(ctx context.Context, bucket string) (api.Mirror, error)
	LimitMirror(ctx context.Context, bucket string, l api.MirrorLimits) (api.Mirror, error)
	Mirror(ctx context.Context, bucket string) (api.Mirror, error)
	Mirrors(ctx context.Context) ([]api.Mirror, error)
	PreviewMirrorDemotion(ctx context.Context, bucket string) (api.MirrorDemotion, error)
	PromoteMirror(ctx context.Context, bucket string) (api.Mirror, error)
	ReceiveMirrorMessage(ctx context.Context, bucket string, message []byte) ([]byte, error)
	Remotes(ctx context.Context) ([]api.Remote, error)
	RemoveMirror(ctx context.Context, bucket string) error
	RemoveRemote(ctx context.Context, name string) error
	SetMirror(ctx context.Context, bucket string, s api.MirrorSettings) (api.Mirror, error)
	SetRemote(ctx context.Context, name string, r api.NewRemote) error
	VerifyMirrorFrom(ctx context.Context, bucket, from string, report func(api.MirrorCheck)) (api.MirrorCheck, error)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node    Node
	IO      *rest.IO
	Guard   *guard.Guard
	Closing context.Context // ends when the shutdown begins
	Log     *slog.Logger
}

const mirrorRoute = "/buckets/:bucket/mirror"

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/cluster/remotes", rest.Counted, rest.Own, s.remotes)
	handle("PUT", "/cluster/remotes/:remote", rest.Counted, rest.Own, rest.With(remoteParam, s.setRemote))
	handle("DELETE", "/cluster/remotes/:remote", rest.Counted, rest.Own, rest.With(remoteParam, s.removeRemote))
	handle("GET", "/cluster/mirrors", rest.Counted, rest.Read, s.list)
	handle("GET", mirrorRoute, rest.Counted, rest.Read, rest.With(rest.Bucket, s.get))
	handle("PUT", mirrorRoute, rest.Counted, rest.Own, rest.With(rest.Bucket, s.set))
	handle("PATCH", mirrorRoute, rest.Counted, rest.Own, rest.With(rest.Bucket, s.limit))
	handle("DELETE", mirrorRoute, rest.Counted, rest.Own, rest.With(rest.Bucket, s.remove))
	handle("POST", mirrorRoute+"/promote", rest.Counted, rest.Own, rest.With(rest.Bucket, s.promote))
	handle("POST", mirrorRoute+"/demote", rest.Counted, rest.Own, rest.With(rest.Bucket, s.demote))
	handle("GET", mirrorRoute+"/demotion", rest.Counted, rest.Own, rest.With(rest.Bucket, s.previewDemotion))
	handle("POST", mirrorRoute+"/verify", rest.Counted, rest.Own, rest.With(rest.Bucket, s.verify))
	handle("POST", mirrorRoute+"/messages", rest.Data, rest.AnyUser, rest.With(rest.Bucket, s.receive))
	s.registerSite(handle)
}

func remoteParam(c *gin.Context) (string, error) {
	return httpx.DecodeName("remote's name", c.Param("remote"))
}

// remotes is GET /cluster/remotes.
func (s *Service) remotes(c *gin.Context) error {
	list, err := s.Node.Remotes(c.Request.Context())
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.RemoteList{Remotes: append([]api.Remote{}, list...)})
}

// setRemote is PUT /cluster/remotes/:remote.
func (s *Service) setRemote(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.NewRemote](c, s.IO)
	if err == nil {
		err = s.Node.SetRemote(ctx, name, in)
	}
	return s.IO.NoContent(c, err)
}

// removeRemote is DELETE /cluster/remotes/:remote.
func (s *Service) removeRemote(c *gin.Context, name string) error {
	ctx, err := rest.Unconditional(c)
	if err == nil {
		err = s.Node.RemoveRemote(ctx, name)
	}
	return s.IO.NoContent(c, err)
}

// list is GET /cluster/mirrors.
func (s *Service) list(c *gin.Context) error {
	list, err := s.Node.Mirrors(c.Request.Context())
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.MirrorList{Mirrors: append([]api.Mirror{}, list...)})
}

// describe responds with the mirror that a call of the node returns.
func (s *Service) describe(c *gin.Context, status int, bucket string, call func(context.Context, string) (api.Mirror, error)) error {
	m, err := call(c.Request.Context(), bucket)
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, status, m)
}

// get is GET /buckets/:bucket/mirror.
func (s *Service) get(c *gin.Context, bucket string) error {
	return s.describe(c, http.StatusOK, bucket, s.Node.Mirror)
}

// set is PUT /buckets/:bucket/mirror. It uses a remote's credentials, so only an administrator may.
func (s *Service) set(c *gin.Context, bucket string) error {
	if err := s.Guard.Allow(c, auth.Own, auth.Everything); err != nil {
		return err
	}
	_, in, err := rest.JSONMutation[api.MirrorSettings](c, s.IO)
	if err != nil {
		return err
	}
	return s.describe(c, http.StatusOK, bucket, func(ctx context.Context, bucket string) (api.Mirror, error) {
		return s.Node.SetMirror(ctx, bucket, in)
	})
}

// limit is PATCH /buckets/:bucket/mirror. Locks can keep the cluster's space from its administrator, so
// only that may.
func (s *Service) limit(c *gin.Context, bucket string) error {
	if err := s.Guard.Allow(c, auth.Own, auth.Everything); err != nil {
		return err
	}
	_, in, err := rest.JSONMutation[api.MirrorLimits](c, s.IO)
	if err != nil {
		return err
	}
	return s.describe(c, http.StatusOK, bucket, func(ctx context.Context, bucket string) (api.Mirror, error) {
		return s.Node.LimitMirror(ctx, bucket, in)
	})
}

// remove is DELETE /buckets/:bucket/mirror.
func (s *Service) remove(c *gin.Context, bucket string) error {
	return s.IO.NoContent(c, s.Node.RemoveMirror(c.Request.Context(), bucket))
}

// promote is POST /buckets/:bucket/mirror/promote.
func (s *Service) promote(c *gin.Context, bucket string) error {
	return s.describe(c, http.StatusAccepted, bucket, s.Node.PromoteMirror)
}

// demote is POST /buckets/:bucket/mirror/demote.
func (s *Service) demote(c *gin.Context, bucket string) error {
	return s.describe(c, http.StatusAccepted, bucket, s.Node.DemoteMirror)
}

// previewDemotion is GET /buckets/:bucket/mirror/demotion.
func (s *Service) previewDemotion(c *gin.Context, bucket string) error {
	d, err := s.Node.PreviewMirrorDemotion(c.Request.Context(), bucket)
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, d)
}

// receive is POST /buckets/:bucket/mirror/messages.
func (s *Service) receive(c *gin.Context, bucket string) error {
	accepted, err := s.isAccepted(c, bucket)
	if err == nil && !accepted {
		err = cmp.Or(s.Guard.PermitRoute(c, c.FullPath(), auth.Read), s.Guard.AllowMirror(c, bucket))
	}
	if err != nil {
		return err
	}
	return s.answer(c, func(ctx context.Context, message []byte) ([]byte, error) {
		return s.Node.ReceiveMirrorMessage(ctx, bucket, message)
	})
}

// answer passes the message in a request to the node, and responds with its answer.
func (s *Service) answer(c *gin.Context, receive func(context.Context, []byte) ([]byte, error)) error {
	message, err := s.IO.ReadVerified(c, replication.MaxMirrorMessage)
	if err != nil {
		return err
	}
	s.IO.CountReceived(int64(len(message)))
	answer, err := receive(c.Request.Context(), message)
	if err != nil {
		return err
	}
	return s.IO.SendDocument(c, http.StatusOK, "application/octet-stream", answer)
}

// verify is POST /buckets/:bucket/mirror/verify. It responds with lines of progress, so that nothing on the
// way takes it for a stall. The last line has the outcome.
func (s *Service) verify(c *gin.Context, bucket string) error {
	ctx, cancel := context.WithCancel(c.Request.Context())
	defer cancel()
	defer context.AfterFunc(s.Closing, cancel)()
	var last api.MirrorCheck
	var failed error
	from, reports := rest.Query(c).Get("from"), make(chan api.MirrorCheck)
	go func() {
		defer close(reports)
		defer rest.RecoverInto(&failed)
		last, failed = s.Node.VerifyMirrorFrom(ctx, bucket, from, func(line api.MirrorCheck) { reports <- line })
	}()
	heartbeat := time.NewTicker(api.HeartbeatEvery)
	defer heartbeat.Stop()
	for progress, running := (api.MirrorCheck{}), true; running; {
		line := progress
		select {
		case line, running = <-reports:
			if progress = line; line.Difference == nil {
				continue
			}
			progress.Difference = nil
		case <-heartbeat.C:
		}
		if writeLine(c, line) != nil {
			cancel()
		}
	}
	if failed != nil && s.Closing.Err() != nil {
		failed = object.Errorf(object.KindUnavailable, "the node is shutting down: verify again")
	}
	if failed != nil && !c.Writer.Written() {
		return failed
	}
	if last.Done = failed == nil; !last.Done {
		last.Error = new(rest.ProblemOf(failed, c.Writer.Header().Get(api.HeaderRequestID)))
		rest.SetRefused(c, failed)
		level, _ := rest.Severity(failed)
		s.Log.Log(ctx, level, "verifying a mirror failed", "request_id", last.Error.RequestID, "error", failed)
	}
	return writeLine(c, last)
}

func writeLine(c *gin.Context, line api.MirrorCheck) error {
	if !c.Writer.Written() {
		rest.SetStreamHeaders(c.Writer.Header())
	}
	if err := json.NewEncoder(c.Writer).Encode(line); err != nil {
		return rest.Disconnected(err)
	}
	c.Writer.Flush()
	return nil
}
