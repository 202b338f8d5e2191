package server

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/tracing"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/chunkhint"
	"github.com/skshohagmiah/bucketdb/server/internal/monitor"
	"github.com/skshohagmiah/bucketdb/server/internal/records"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (s *Server) handle(method, path string, t rest.Traffic, n rest.Need, h rest.Handler) {
	if t == rest.Streaming {
		h = s.limitStreams(path, h)
	}
	if t != rest.Exempt { // probes and browsers add parameters of their own
		h = s.strict(method, path, h)
	}
	if strings.HasPrefix(path, "/fs/") {
		h = offeringUpgrade(rest.AsHolder(h))
	}
	parts := func() (records.Builder, *scope.Guard) { return records.Builder{Node: s.node, IO: s.io}, s.scope }
	h = records.Replaying(method, path, parts, s.guarded(path, t, n, h))
	s.engine.Handle(method, path, s.wrap(s.monitor.Route(method, path), t, h))
}

func offeringUpgrade(h rest.Handler) rest.Handler {
	return func(c *gin.Context) error {
		rest.OfferUpgrade(c)
		return h(c)
	}
}

// correctDate keeps net/http from sending a wrong system clock, by which S3 clients would sign.
func (s *Server) correctDate(h http.Header) {
	if !s.attached.Load() {
		return
	}
	if date := s.node.ReadClock(); !date.Best.Equal(date.System) {
		h.Set("Date", date.Best.UTC().Format(http.TimeFormat))
	}
}

// wrap surrounds every handler: request ID, trace, error response, metrics, log and audit.
func (s *Server) wrap(m *monitor.Route, t rest.Traffic, h rest.Handler) gin.HandlerFunc {
	return func(c *gin.Context) {
		start := time.Now()
		id := s.ids.of(c.Request)
		header := c.Writer.Header()
		header[api.HeaderRequestID] = id
		header["Server"] = s.header
		s.correctDate(header)
		if s.attached.Load() {
			header[api.HeaderCluster] = s.clusterID
			if s.namesAnotherCluster(c.Request) {
				header.Set(api.HeaderFormerClusters, strings.Join(s.node.FormerClusterIDs(), " "))
			}
			if s.node.Faulty() {
				header.Set(api.HeaderFaulty, "true")
			}
			if slices.Contains(c.Request.Header["Prefer"], api.PreferLeads) {
				header[api.HeaderLeads] = []string{api.FormatLeads(s.node.LedPartitions())}
				header[chunkhint.HeaderNode] = s.nodeTag
			}
		}
		var span tracing.Span
		if t.TakesSlot() && tracing.On() { // the others are endless, or polled
			span = s.trace(c, c.Request.Method+" "+c.FullPath(), c.FullPath(), id[0])
		}
		load := isLoad(c.FullPath(), t) && s.beginLoad()
		s.monitor.InFlight.Inc()
		err := s.admit(c, t, h)
		s.monitor.InFlight.Dec()
		aborted := err != nil && !s.io.WriteError(c, err, id[0])
		took := time.Since(start)
		m.Observe(c.Writer.Status(), took, c.Writer.Size())
		if load {
			s.endLoad(c, c.Writer.Status(), start, took)
		}
		s.logRequest(c, id[0], err, took, span)
		endTrace(c, span, err, aborted)
		s.audit(c, id[0], err)
		if aborted || simhook.Enabled && c.GetHeader(api.HeaderSession) != "" && simhook.Strikes(simhook.LoseResponse) {
			panic(http.ErrAbortHandler) // net/http cuts the connection and logs nothing
		}
	}
}

// admit runs the handler if the limits and the origin allow it.
func (s *Server) admit(c *gin.Context, t rest.Traffic, h rest.Handler) error {
	if t.TakesSlot() {
		r, err := s.admission.Begin(c, classOf(c.FullPath(), t))
		defer r.End()
		if err != nil {
			return err
		}
	}
	if err := cmp.Or(s.checkForwarded(c.Request), s.checkOrigin(c.Request), checkPath(c.Request)); err != nil {
		c.Header(api.HeaderRejected, "true")
		return err
	}
	if t != rest.Exempt {
		if err := s.starting(c); err != nil {
			return err
		}
	}
	if s.namesAnotherCluster(c.Request) {
		return object.Errorf(object.KindUnavailable, "this node belongs to cluster %s, but the client expects %s: give it the endpoints of one cluster", s.clusterID[0], c.GetHeader(api.HeaderCluster))
	}
	return s.run(c, h)
}

func (s *Server) namesAnotherCluster(r *http.Request) bool {
	named := r.Header[api.HeaderCluster]
	return s.attached.Load() && len(named) > 0 && named[0] != s.clusterID[0]
}

// run is the end of admit that all frontends share.
func (s *Server) run(c *gin.Context, h rest.Handler) (err error) {
	lines := 0
	for _, values := range c.Request.Header {
		lines += len(values)
	}
	if lines > maxHeaders {
		return object.Errorf(object.KindInvalid, "the request has %d headers: up to %d are allowed", lines, maxHeaders)
	}
	if rest.IsRead(c.Request) {
		s.io.BoundDrain(c) // net/http would wait indefinitely for a declared body
	}
	defer rest.RecoverInto(&err)
	return h(c)
}

// authorized authenticates and authorizes before a handler.
func (s *Server) authorized(path string, t rest.Traffic, n rest.Need, h rest.Handler) rest.Handler {
	if n == rest.Public {
		return h
	}
	inBucket := isInBucket(path, n)
	return func(c *gin.Context) error {
		if err := s.starting(c); err != nil {
			return err
		}
		who, err := s.authority.Authenticate(c.Request)
		unauthenticated := err
		if err != nil && !(inBucket && auth.IsAnonymous(c.Request)) {
			return err
		}
		if err := s.enter(c, who, t, true); err != nil {
			return err
		}
		switch {
		case inBucket:
			err = s.guard.PermitRoute(c, path, n.Action())
		case n == rest.Member:
			err = s.scope.AllowAnyBucket(c)
		case n&rest.Scoped != 0:
			err = s.scope.Admit(c, n)
		case n != rest.AnyUser:
			err = s.guard.Allow(c, n.Action(), auth.Everything)
		}
		if unauthenticated != nil && object.IsKind(err, object.KindPermission) {
			return unauthenticated // with credentials it may be allowed
		}
		if err != nil {
			return err
		}
		return h(c)
	}
}

// isInBucket reports whether a route is authorized by the bucket in its path.
func isInBucket(path string, n rest.Need) bool {
	return strings.Contains(path, "/:bucket") && n != rest.AnyUser
}

// logRequest logs the server's own failures as errors, other 5xx responses as warnings, and the
// rest at debug level. That includes a failed /readyz, which probes poll.
func (s *Server) logRequest(c *gin.Context, id string, err error, took time.Duration, span tracing.Span) {
	level, p := slog.LevelDebug, (*rest.PanicError)(nil)
	if err != nil {
		level, p = rest.Severity(err)
	}
	if level == slog.LevelWarn && c.FullPath() == "/readyz" {
		level = slog.LevelDebug
	}
	if !s.log.Enabled(context.Background(), level) {
		return
	}
	attrs := []slog.Attr{slog.String("request_id", id), slog.String("method", c.Request.Method), slog.String("path", c.Request.URL.EscapedPath()),
		slog.Int("status", c.Writer.Status()), slog.Int("bytes", max(c.Writer.Size(), 0)), slog.Duration("took", took),
		slog.String("remote", c.Request.RemoteAddr)}
	if trace := span.TraceID(); trace != "" {
		attrs = append(attrs, slog.String("trace_id", trace))
		span.Text("url.path", c.Request.URL.EscapedPath()) // names of objects go where the log has them
	}
	if err != nil {
		attrs = append(attrs, slog.String("kind", object.KindOf(err).String()), slog.String("error", err.Error()))
	}
	if p != nil {
		attrs = append(attrs, slog.String("stack", string(p.Stack)))
	}
	s.log.LogAttrs(context.Background(), level, "request", attrs...)
}

// requestIDs makes request IDs from a random prefix and a counter.
type requestIDs struct {
	prefix string
	next   atomic.Uint64
}

// of returns the header value of a request's ID: the client's if it is printable, or a new one.
func (i *requestIDs) of(r *http.Request) []string {
	if v := r.Header[api.HeaderRequestID]; len(v) == 1 && rest.IsToken(v[0]) {
		return v
	}
	return []string{i.prefix + strconv.FormatUint(i.next.Add(1), 16)}
}

func (s *Server) audit(c *gin.Context, id string, err error) {
	if err := s.io.WriteAudit(c, id, err); err != nil {
		s.log.Error("cannot write the audit log", "error", err, "request_id", id)
	}
}
