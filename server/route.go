package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/chunkhint"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/tracing"
)

// handler answers one request, or returns the error that answers it. An error
// after the answer has begun cuts the connection: a client must never take a
// part for the whole.
type handler func(c *gin.Context) error

// traffic says how a route counts against the limits.
type traffic int

const (
	counted   traffic = iota // against MaxInFlight
	streaming                // against MaxStreams: what waits for news
	exempt                   // never refused for load: health and metrics
)

// routes declares every route there is. openapi.yaml documents each of them.
func (s *Server) routes() {
	s.handle("GET", "/objects/:bucket/*key", counted, reading, objectAPI{s}.getObject)
	s.handle("HEAD", "/objects/:bucket/*key", counted, reading, objectAPI{s}.headObject)
	s.handle("PUT", "/objects/:bucket/*key", counted, changing, objectAPI{s}.putObject)
	s.handle("POST", "/objects/:bucket/*key", counted, reading, objectAPI{s}.postObject)
	s.handle("PATCH", "/objects/:bucket/*key", counted, changing, objectAPI{s}.patchObject)
	s.handle("DELETE", "/objects/:bucket/*key", counted, changing, objectAPI{s}.deleteObject)

	s.handle("GET", "/buckets", counted, aUser, bucketAPI{s}.listBuckets)
	s.handle("POST", "/buckets", counted, aUser, bucketAPI{s}.createBucket)
	s.handle("GET", "/buckets/:bucket", counted, reading, bucketAPI{s}.getBucket)
	s.handle("PATCH", "/buckets/:bucket", counted, owning, bucketAPI{s}.patchBucket)
	s.handle("DELETE", "/buckets/:bucket", counted, aUser, bucketAPI{s}.deleteBucket)
	s.handle("GET", "/buckets/:bucket/objects", counted, reading, bucketAPI{s}.listObjects)
	s.handle("GET", policyRoute, counted, owning, bucketAPI{s}.getPolicy)
	s.handle("PUT", policyRoute, counted, owning, bucketAPI{s}.putPolicy)
	s.handle("DELETE", policyRoute, counted, owning, bucketAPI{s}.deletePolicy)
	s.handle("GET", "/buckets/:bucket/uploads", counted, reading, bucketAPI{s}.listUploads)
	s.handle("GET", "/buckets/:bucket/versions", counted, reading, objectAPI{s}.listVersions)
	s.handle("GET", zipRoute, counted, reading, objectAPI{s}.getZip)
	s.handle("GET", snapshotsRoute, counted, reading, snapshotAPI{s}.list)
	s.handle("POST", snapshotsRoute, counted, owning, snapshotAPI{s}.create)
	s.handle("PATCH", snapshotsRoute, counted, owning, snapshotAPI{s}.configure)
	s.handle("GET", snapshotRoute, counted, reading, snapshotAPI{s}.get)
	s.handle("DELETE", snapshotRoute, counted, owning, snapshotAPI{s}.delete)
	s.handle("GET", snapshotRoute+"/diff", counted, reading, snapshotAPI{s}.diff)
	s.handle("POST", snapshotRoute+"/restore", counted, owning, snapshotAPI{s}.restore)
	s.handle("GET", snapshotRoute+"/inode", counted, reading, snapshotAPI{s}.getInode)
	s.handle("GET", snapshotRoute+"/entries", counted, reading, snapshotAPI{s}.readDir)
	s.handle("GET", snapshotRoute+"/content", counted, reading, snapshotAPI{s}.readContent)
	s.handle("GET", snapshotRoute+"/seek", counted, reading, snapshotAPI{s}.seek)

	s.handle("GET", "/fs/resolve", counted, reading, fileAPI{s}.resolve)
	s.handle("GET", "/fs/inodes/:inode", counted, reading|judged|atTop, fileAPI{s}.getAttr)
	s.handle("PATCH", "/fs/inodes/:inode", counted, changing|judged, fileAPI{s}.setAttr)
	s.handle("GET", "/fs/inodes/:inode/content", counted, reading|judged, fileAPI{s}.readContent)
	s.handle("PUT", "/fs/inodes/:inode/content", counted, changing|judged, fileAPI{s}.writeContent)
	s.handle("PATCH", "/fs/inodes/:inode/content", counted, changing|judged, fileAPI{s}.changeRanges)
	s.handle("DELETE", "/fs/inodes/:inode/content", counted, changing|judged, fileAPI{s}.punch)
	s.handle("POST", "/fs/inodes/:inode/copy", counted, changing|judged, fileAPI{s}.copyRange)
	s.handle("POST", "/fs/inodes/:inode/draft", counted, changing|judged, fileAPI{s}.draft)
	s.handle("POST", "/fs/inodes/:inode/publish", counted, changing|judged, fileAPI{s}.publish)
	s.handle("GET", "/fs/inodes/:inode/seek", counted, reading|judged, fileAPI{s}.seek)
	s.handle("PUT", "/fs/inodes/:inode/xattr", counted, changing|judged, fileAPI{s}.setXattr)
	s.handle("DELETE", "/fs/inodes/:inode/xattr", counted, changing|judged, fileAPI{s}.removeXattr)
	s.handle("GET", "/fs/dirs/:inode/entries", counted, reading|judged|atTop, fileAPI{s}.readDir)
	s.handle("GET", "/fs/dirs/:inode/versions", counted, reading|judged, objectAPI{s}.earlierVersions)
	s.handle("GET", "/fs/dirs/:inode/entry", counted, reading|judged|atTop, fileAPI{s}.lookup)
	s.handle("POST", "/fs/dirs/:inode/entry", counted, changing|judged, fileAPI{s}.create)
	s.handle("PUT", "/fs/dirs/:inode/entry", counted, changing|judged, fileAPI{s}.createWith)
	s.handle("DELETE", "/fs/dirs/:inode/entry", counted, changing|judged, fileAPI{s}.unlink)
	s.handle("POST", "/fs/dirs/:inode/tmpfile", counted, changing|judged, fileAPI{s}.tmpfile)
	s.handle("POST", "/fs/dirs/:inode/link", counted, changing|judged, fileAPI{s}.link)
	s.handle("POST", "/fs/dirs/:inode/snap", counted, changing|judged, fileAPI{s}.snap)
	s.handle("POST", "/fs/dirs/:inode/rename", counted, changing|judged, fileAPI{s}.rename)
	s.handle("POST", "/fs/inodes/:inode/locks", counted, reading|judged, lockAPI{s}.lock)
	s.handle("POST", "/fs/inodes/:inode/locks/wait", streaming, reading|judged, lockAPI{s}.waitForLock)
	s.handle("POST", "/fs/inodes/:inode/locks/cancel", counted, reading|judged, lockAPI{s}.cancelLock)
	s.handle("GET", "/fs/inodes/:inode/locks", counted, reading|judged, lockAPI{s}.testLock)
	s.handle("DELETE", "/fs/inodes/:inode/locks", counted, reading|judged, lockAPI{s}.unlock)
	s.handle("POST", "/fs/sessions/:session", counted, member, lockAPI{s}.openLease)
	s.handle("PUT", "/fs/sessions/:session", counted, member, lockAPI{s}.renewLease)
	s.handle("DELETE", "/fs/sessions/:session", counted, member, lockAPI{s}.closeLease)
	s.handle("GET", "/fs/sessions/:session/recalls", streaming, reading|judged, lockAPI{s}.recalls)
	s.handle("POST", "/fs/hold", counted, reading|judged, fileAPI{s}.hold)
	s.handle("POST", "/fs/release", counted, reading|judged, fileAPI{s}.release)
	s.handle("POST", "/fs/accessed", counted, reading|judged, fileAPI{s}.accessed)
	s.handle("POST", "/fs/dirs/:inode/room", counted, changing|judged, fileAPI{s}.reserve)
	s.handle("GET", "/fs/reads", counted, member, fileAPI{s}.upgradeReads)
	s.handle("GET", "/fs/contents", counted, reading|judged, fileAPI{s}.smallFiles)
	s.handle("GET", "/fs/dirs/:inode/delegation", counted, reading|judged, delegationAPI{fileAPI{s}}.delegate)
	s.handle("PUT", "/fs/dirs/:inode/delegation", counted, changing|judged, delegationAPI{fileAPI{s}}.create)
	s.handle("POST", renewPath, streaming, reading|judged, delegationAPI{fileAPI{s}}.renew)
	s.handle("POST", "/fs/delegations/batch", counted, changing|judged, delegationAPI{fileAPI{s}}.batch)
	s.handle("POST", "/fs/delegations/unclaim", counted, changing|judged, delegationAPI{fileAPI{s}}.unclaim)
	s.handle("GET", "/fs/usage", counted, reading|judged, adminAPI{s}.usage)

	s.handle("GET", "/events", streaming, reading|judged, adminAPI{s}.events)
	s.handle("GET", "/cluster", counted, reading, adminAPI{s}.cluster)
	s.handle("GET", "/cluster/check", counted, owning, adminAPI{s}.check)
	s.handle("GET", "/cluster/clients", counted, owning, adminAPI{s}.listClients)
	s.handle("DELETE", "/cluster/clients/:session", counted, owning, adminAPI{s}.evictClient)
	s.handle("GET", "/cluster/load", counted, reading, adminAPI{s}.load)
	s.handle("GET", "/cluster/nodes", counted, reading, adminAPI{s}.clusterNodes)
	s.handle("PATCH", "/cluster/nodes/:node", counted, owning, adminAPI{s}.changeNode)
	s.handle("DELETE", "/cluster/nodes/:node", counted, owning, adminAPI{s}.removeNode)
	s.handle("POST", "/cluster/nodes/:node/drain", counted, owning, adminAPI{s}.drain)
	s.handle("DELETE", "/cluster/nodes/:node/drain", counted, owning, adminAPI{s}.undrain)
	s.handle("GET", "/cluster/partitions", counted, reading, adminAPI{s}.clusterPartitions)
	s.handle("POST", "/cluster/partitions/:partition/transfer", counted, owning, adminAPI{s}.transfer)
	s.handle("GET", "/cluster/settings", counted, reading, adminAPI{s}.settings)
	s.handle("PATCH", "/cluster/settings", counted, owning, adminAPI{s}.configure)
	s.handle("GET", "/users", counted, owning, adminAPI{s}.listUsers)
	s.handle("POST", "/users", counted, owning, adminAPI{s}.addUser)
	s.handle("DELETE", "/users/:user", counted, owning, adminAPI{s}.removeUser)
	s.handle("POST", "/users/:user/keys", counted, owning, adminAPI{s}.addKey)
	s.handle("DELETE", "/users/:user/keys/:key", counted, owning, adminAPI{s}.removeKey)
	s.handle("PUT", "/users/:user/grants", counted, owning, adminAPI{s}.grant)
	s.handle("GET", "/login", counted, nothing, loginAPI{s}.whoAmI)
	s.handle("POST", "/login", counted, nothing, loginAPI{s}.login)
	s.handle("DELETE", "/login", counted, nothing, loginAPI{s}.logout)
	s.handle("GET", "/", exempt, nothing, loginAPI{s}.dashboard)
	s.handle("GET", "/dashboard/*file", exempt, nothing, loginAPI{s}.dashboard)
	s.handle("GET", "/healthz", exempt, nothing, adminAPI{s}.healthz)
	s.handle("GET", "/readyz", exempt, nothing, adminAPI{s}.readyz)
	s.handle("GET", "/metrics", exempt, reading, s.metricsPage())
	s.handle("GET", "/diagnosis", exempt, owning, adminAPI{s}.diagnosis)
	s.handle("GET", "/openapi.json", exempt, nothing, s.openapi)

	s.engine.NoRoute(s.wrap(s.metrics.route("", "none"), exempt, s.noRoute))
	s.engine.NoMethod(s.wrap(s.metrics.route("", "method"), exempt, s.noMethod))
}

func (s *Server) handle(method, path string, t traffic, n need, h handler) {
	if t != exempt { // probes and browsers add parameters of their own
		h = s.strict(method, path, h)
	}
	s.engine.Handle(method, path, s.wrap(s.metrics.route(method, path), t, s.guarded(path, n, h)))
}

// noRoute answers 404, but not with KindNotFound, which would say that an object is missing.
func (s *Server) noRoute(c *gin.Context) error {
	return s.unsupported(c, http.StatusNotFound, "there is nothing at "+c.Request.URL.EscapedPath())
}

// noMethod answers 405; gin has set Allow.
func (s *Server) noMethod(c *gin.Context) error {
	return s.unsupported(c, http.StatusMethodNotAllowed,
		fmt.Sprintf("%s is not allowed on %s; use %s", c.Request.Method, c.Request.URL.EscapedPath(), c.Writer.Header().Get("Allow")))
}

func (s *Server) unsupported(c *gin.Context, status int, message string) error {
	kind := object.KindNotSupported
	c.Header(api.HeaderError, kind.String())
	c.Header("Cache-Control", "no-store")
	return s.writeJSON(c, status, api.Problem{Kind: kind.String(), Message: message, Hint: api.Hint(kind), RequestID: c.Writer.Header().Get(api.HeaderRequestID)})
}

// wrap is what happens around every handler: limits, request id, the error
// answer, counters and the log line.
func (s *Server) wrap(m *routeMetrics, t traffic, h handler) gin.HandlerFunc {
	return func(c *gin.Context) {
		start := time.Now()
		id := s.ids.of(c.Request)
		header := c.Writer.Header()
		header[api.HeaderRequestID] = id
		header["Server"] = s.header
		if s.attached.Load() {
			header[api.HeaderCluster] = s.clusterID
			if slices.Contains(c.Request.Header["Prefer"], api.PreferLeads) {
				header[api.HeaderLeads] = []string{api.FormatLeads(s.clusterAdmin.LedPartitions())}
				header[chunkhint.HeaderNode] = s.nodeTag
			}
		}
		var span tracing.Span
		if t == counted && tracing.On() { // the others last for ever, or are asked all the time
			span = s.trace(c, c.Request.Method+" "+c.FullPath(), c.FullPath(), id[0])
		}
		s.metrics.inFlight.Inc()
		err := s.admit(c, t, h)
		s.metrics.inFlight.Dec()
		aborted := err != nil && !s.answerError(c, err, id[0])
		took := time.Since(start)
		m.observe(c.Writer.Status(), took, c.Writer.Size())
		if isLoad(c.FullPath(), t) {
			s.recordLoad(c, start, took)
		}
		s.logRequest(c, id[0], err, took, span)
		endTrace(c, span, err, aborted)
		s.audit(c, id[0], err)
		if aborted {
			panic(http.ErrAbortHandler) // net/http cuts the connection and logs nothing
		}
	}
}

// admit runs the handler if the limits and the origin allow it.
func (s *Server) admit(c *gin.Context, t traffic, h handler) error {
	load, limit := &s.inFlight, s.opts.MaxInFlight
	if t == streaming {
		load, limit = &s.streams, s.opts.MaxStreams
	}
	if t != exempt {
		defer load.Add(-1)
		if load.Add(1) > int64(limit) {
			return object.Errorf(object.KindOverload, "the server has reached its limit of %d requests in flight", limit)
		}
	}
	if err := cmp.Or(s.checkForwarded(c.Request), s.checkOrigin(c.Request), checkPath(c.Request)); err != nil {
		return err
	}
	if t != exempt {
		if err := s.starting(); err != nil {
			return err
		}
	}
	if v := c.Request.Header[api.HeaderCluster]; s.attached.Load() && len(v) > 0 && v[0] != s.clusterID[0] {
		return object.Errorf(object.KindUnavailable, "this node belongs to cluster %s, but the client's other nodes belong to %s: give it the endpoints of one cluster", s.clusterID[0], v[0])
	}
	return s.run(c, h)
}

// run is the end of admit that all doors share.
func (s *Server) run(c *gin.Context, h handler) (err error) {
	lines := 0
	for _, values := range c.Request.Header {
		lines += len(values)
	}
	if lines > maxHeaders {
		return object.Errorf(object.KindInvalid, "the request has %d headers: up to %d are allowed", lines, maxHeaders)
	}
	if isRead(c.Request) {
		s.armAnswer(c) // nobody wants its body: net/http would wait for one that was declared without end
	}
	defer recoverInto(&err)
	return h(c)
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// panicError is a handler's panic on its way to the log.
type panicError struct {
	value any
	stack []byte
}

func (p *panicError) Error() string {
	return fmt.Sprintf("the server failed unexpectedly: %v", p.value)
}

func recoverInto(err *error) {
	if v := recover(); v != nil {
		if v == http.ErrAbortHandler {
			panic(v)
		}
		*err = &panicError{v, debug.Stack()}
	}
}

// checkOrigin keeps a web page in somebody's browser from using a server that asks for no
// credentials: by a form or a script of another site (CSRF), or through a name of the
// page's own that resolves to the server (DNS rebinding). Where credentials are asked for, a rebound page has none:
// browsers keep them to the name that they were given for.
func (s *Server) checkOrigin(r *http.Request) error {
	if err := s.origins.Check(r); err != nil {
		return object.Errorf(object.KindPermission, "cross-site requests cannot make changes: %w", err)
	}
	host := hostOf(r.Host)
	if s.opts.RequireAuth || s.names[AnyHost] || s.names[host] || knownHost(host) {
		return nil
	}
	return object.Errorf(object.KindPermission, "the host name %q is not allowed, as a protection against DNS rebinding: "+
		"use an IP address or localhost, or start the server with --allow-host %s if the name is yours", host, host)
}

// hostOf is the name in a Host header, without port, brackets and the root's dot.
func hostOf(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

// knownHost reports whether nobody else can own a name: IP addresses, and loopback's
// (RFC 6761, section 6.3, has resolvers and browsers keep all below "localhost" to the machine). A browser
// always sends a name; HTTP/1.0 sends none.
func knownHost(host string) bool {
	return host == "" || net.ParseIP(host) != nil || host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// answerError writes the error answer; false: an answer has begun already.
func (s *Server) answerError(c *gin.Context, err error, id string) bool {
	if c.Writer.Written() {
		return false
	}
	kind := object.KindOf(err)
	header := c.Writer.Header()
	header[api.HeaderError] = []string{kind.String()}
	if kind == object.KindNotModified {
		c.Status(http.StatusNotModified)
		c.Writer.WriteHeaderNow()
		return true
	}
	for _, name := range []string{"Content-Length", "Content-Range", "Etag", "Last-Modified", "Accept-Ranges"} {
		if name != "Content-Range" || kind != object.KindRange {
			delete(header, name)
		}
	}
	header["Cache-Control"] = []string{"no-store"}
	if kind == object.KindUnauthenticated {
		header["Www-Authenticate"] = challenges(c.Request)
	}
	if kind == object.KindUnavailable || kind == object.KindOverload {
		header["Retry-After"] = []string{"1"}
	}
	p := api.Problem{Kind: kind.String(), Message: err.Error(), Hint: hintFor(err), RequestID: id}
	return s.writeJSON(c, api.Status(kind), p) == nil
}

// hintFor returns the advice of an error's kind, unless that would not help.
func hintFor(err error) string {
	if errors.Is(err, replication.ErrSnapshotLimit) {
		return "delete snapshots that you no longer need, or let the bucket's schedule keep fewer"
	}
	return api.Hint(object.KindOf(err))
}

// challenges are the ways to prove who one is. Basic has a browser ask by a window of its own, which is of no use to what a page loads.
func challenges(r *http.Request) []string {
	if mode := r.Header.Get("Sec-Fetch-Mode"); r.Header.Get(api.HeaderCSRF) != "" || mode != "" && mode != "navigate" {
		return []string{"Bearer"}
	}
	return []string{`Basic realm="bucketdb", charset="UTF-8"`, "Bearer"}
}

// logRequest writes the request's line: errors of ours as errors, refusals as
// warnings where they tell of trouble, everything else at debug level. That a node is not ready is
// the answer that a probe asks for, again and again.
func (s *Server) logRequest(c *gin.Context, id string, err error, took time.Duration, span tracing.Span) {
	level, p := slog.LevelDebug, (*panicError)(nil)
	if err != nil {
		level, p = severity(err)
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
		attrs = append(attrs, slog.String("stack", string(p.stack)))
	}
	s.log.LogAttrs(context.Background(), level, "request", attrs...)
}

// severity is the level at which an error is logged, and the panic that it is, if any.
func severity(err error) (level slog.Level, p *panicError) {
	switch {
	case errors.As(err, &p), object.IsKind(err, object.KindInternal), object.IsKind(err, object.KindCorrupt):
		return slog.LevelError, p
	case api.Status(object.KindOf(err)) >= 500:
		return slog.LevelWarn, nil
	}
	return slog.LevelDebug, nil
}

// requestIDs makes request ids: the server's random start and a count.
type requestIDs struct {
	prefix string
	next   *atomic.Uint64
}

func newRequestIDs() (requestIDs, error) {
	var b [6]byte
	if _, err := rand.Read(b[:]); err != nil {
		return requestIDs{}, object.WithOp(err, "request ids", "", "")
	}
	return requestIDs{hex.EncodeToString(b[:]) + "-", new(atomic.Uint64)}, nil
}

// of is the id of a request, as the value of its header: the client's where it
// is fit to print, else a new one.
func (i requestIDs) of(r *http.Request) []string {
	if v := r.Header[api.HeaderRequestID]; len(v) == 1 && fitID(v[0]) {
		return v
	}
	return []string{i.prefix + strconv.FormatUint(i.next.Add(1), 16)}
}

func fitID(s string) bool {
	if s == "" || len(s) > 128 {
		return false
	}
	for i := 0; i < len(s); i++ {
		c := s[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' && c != '_' && c != '.' {
			return false
		}
	}
	return true
}
