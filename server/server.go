// Package server serves the REST API of server/api for one replication.Node. It holds the
// listeners, the middleware and the wiring; the packages under internal serve the routes.
package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/internal/diagnose"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/compact"
	"github.com/skshohagmiah/bucketdb/server/internal/conns"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/monitor"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/signin"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// AnyHost in Options.AllowHosts stands for all names.
const AnyHost = "*"

// Defaults of Options.
const (
	DefaultMaxObjectSize  = 5 << 30
	DefaultMaxInFlight    = 1024
	DefaultMaxStreams     = 1024
	DefaultMaxConnections = 16384
	DefaultIdleTimeout    = 30 * time.Second

	readHeaderTimeout = 10 * time.Second
	maxHeaderBytes    = 160 << 10 // user metadata of up to object.MaxXattrTotal travels in headers
	maxHeaders        = 4096
)

// Options configure a Server; the zero value is good.
type Options struct {
	// MaxObjectSize bounds one body, in bytes; 0: DefaultMaxObjectSize.
	MaxObjectSize int64
	// MaxInFlight bounds the concurrent requests. More wait for a few seconds, and then get
	// KindOverload. A slow transfer counts as a third, and users with few requests can exceed the
	// limit by a quarter. Event streams and long polls count against MaxStreams instead, each route by itself.
	MaxInFlight int
	MaxStreams  int
	// MaxConnections bounds the open connections of all frontends. At the limit, a new one displaces
	// one of the user who has most.
	MaxConnections int
	// IdleTimeout ends a request whose body, or whose reader, makes no progress.
	// There is no limit on the whole time of a transfer that goes on.
	IdleTimeout time.Duration
	// RequireAuth requires credentials, except for health and the OpenAPI document. Without it,
	// the process's own user and root may do everything, and all others need credentials, as do all
	// where the system cannot tell the user of a connection. auth.EnsureRoot creates the first key.
	RequireAuth bool
	// Rates bound the requests of each access key, across all frontends; nil: no limit.
	Rates *auth.Rates
	// TLS has Serve speak TLS; nil: it does not.
	TLS *tls.Config
	// CertificateExpiry, if not nil, is shown in the health, the status and the metrics; see
	// auth.Certificate.Expiry.
	CertificateExpiry func() api.CertificateExpiry
	// NodeSecrets returns what a machine that joins with a token gets from this node. If it is nil, the
	// node neither creates nor accepts such tokens.
	NodeSecrets func() (api.NodeSecrets, error)
	// S3Address is the HOST:PORT on which this node listens for S3, for clients that connect with a token.
	S3Address string
	// AllowAnonymous serves every user, addresses off loopback, and requests that a proxy forwards,
	// without credentials. It does not admit the pages of other sites.
	AllowAnonymous bool
	// AllowHosts are the host names that clients may use, besides IP addresses and loopback's
	// names. Without RequireAuth others get KindPermission, against DNS rebinding. A port is
	// ignored. AnyHost allows all names, and browsers must then be kept away by other means.
	AllowHosts []string
	// Logger receives one line for each failed request, and at debug level one
	// for each other; nil: nothing is logged.
	Logger *slog.Logger
	// Audit, if set, receives a record of every change and refusal, with its caller.
	Audit slog.Handler
	// Lifecycle is s3.Lifecycle(); with the zero value REST has no lifecycle rules.
	Lifecycle Lifecycle
	// Log and Settings go into the diagnosis: the end of the node's log, and its settings as text.
	Log      *diagnose.Log
	Settings string
	// Version is shown in the Server header.
	Version string
	// Waiting says what a node that is not attached yet waits for, in words for people; "" or
	// nil: nothing that it knows of. Safe for concurrent use.
	Waiting func() string

	// Env is for BucketDB's own tests.
	Env inject.Env
}

func (o Options) complete() (Options, error) {
	if o.MaxObjectSize < 0 || o.MaxInFlight < 0 || o.MaxStreams < 0 || o.MaxConnections < 0 || o.IdleTimeout < 0 {
		return o, object.Errorf(object.KindInvalid, "a server limit is negative; use 0 for the default")
	}
	o.MaxObjectSize = cmp.Or(o.MaxObjectSize, DefaultMaxObjectSize)
	o.MaxInFlight = cmp.Or(o.MaxInFlight, DefaultMaxInFlight)
	o.MaxStreams = cmp.Or(o.MaxStreams, DefaultMaxStreams)
	o.MaxConnections = cmp.Or(o.MaxConnections, DefaultMaxConnections)
	o.IdleTimeout = cmp.Or(o.IdleTimeout, DefaultIdleTimeout)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o, nil
}

// Server serves one node. It is safe for concurrent use. It does not own the
// node: close that after Shutdown.
type Server struct {
	opts      Options
	log       *slog.Logger
	engine    *gin.Engine
	io        *rest.IO
	admission *admit.Controller
	monitor   *monitor.Monitor
	compact   *compact.Server
	ids       requestIDs
	origins   *http.CrossOriginProtection
	header    []string        // value of the Server header
	names     map[string]bool // host names that clients may use

	parameters map[string][]parameter // of queries, by operation

	serving atomic.Bool // Attach has been called

	attached  atomic.Bool // the fields of this group are set
	node      *replication.Node
	authority *auth.Authority
	guard     *guard.Guard
	scope     *scope.Guard
	signIn    *signin.Service
	families  families
	clusterID []string // value of the header that names the cluster
	nodeTag   []string // value of the header by which chunk hints name this node

	refusalLog  rate.Sometimes // limits the warnings about too many connections
	connections *conns.Table

	closing context.Context // ends when Shutdown begins
	close   context.CancelFunc

	mu   sync.Mutex // guards http
	http []*http.Server
}

// New returns a server for node. If node is nil, it responds with KindUnavailable and the reason
// for the wait until Attach, so that a slow start can be told from a hang.
func New(node *replication.Node, opts Options) (*Server, error) {
	opts, err := opts.complete()
	if err != nil {
		return nil, err
	}
	s := &Server{opts: opts, log: opts.Logger.With("component", "server"), engine: newEngine(), origins: http.NewCrossOriginProtection(),
		header: []string{strings.TrimSuffix("bucketdb/"+opts.Version, "/")}, names: map[string]bool{}}
	for _, name := range opts.AllowHosts {
		if name = hostOf(name); name != "" {
			s.names[name] = true
		}
	}
	s.ids.prefix = rest.RandomHex(6) + "-"
	if s.parameters, err = queryParameters(); err != nil {
		return nil, err
	}
	s.closing, s.close = context.WithCancel(context.Background())
	s.refusalLog.Interval = time.Minute
	s.monitor = monitor.New(s.monitoredNode, opts.Log, opts.Settings)
	s.io = &rest.IO{IdleTimeout: opts.IdleTimeout, MaxObjectSize: opts.MaxObjectSize, MaxInFlight: opts.MaxInFlight,
		Received: s.monitor.Received, Audit: opts.Audit}
	s.connections = conns.NewTable(opts.MaxConnections)
	s.compact = &compact.Server{Handler: s.engine, Closing: s.closing, Log: s.log}
	s.admission = admit.New(opts.MaxInFlight)
	s.routes()
	s.registerAdmission()
	s.registerCertificateMetrics()
	if node != nil {
		s.Attach(node)
	}
	return s, nil
}

// starting returns an error if the node cannot serve a request yet.
func (s *Server) starting(c *gin.Context) error {
	if s.serving.Load() || s.attached.Load() && slices.Contains(upgradeRoutes, c.Request.Method+" "+c.FullPath()) {
		return nil
	}
	if s.opts.Waiting != nil {
		if what := s.opts.Waiting(); what != "" {
			return object.Errorf(object.KindUnavailable, "the node is starting: %s", what)
		}
	}
	return object.Errorf(object.KindUnavailable, "the node is starting")
}

// newEngine is a gin engine that hands every path over exactly as it arrived.
func newEngine() *gin.Engine {
	gin.SetMode(gin.ReleaseMode)
	e := gin.New()
	e.UseEscapedPath = true      // %2F is not a separator of ours
	e.UnescapePathValues = false // gin would read '+' as a space; see pathParam
	e.RedirectTrailingSlash = false
	e.RedirectFixedPath = false
	e.RemoveExtraSlash = false
	e.HandleMethodNotAllowed = true
	e.ContextWithFallback = false
	return e
}

// Handler serves all routes. Requests through it have no connection timeouts;
// Serve adds those. Without RequireAuth or AllowAnonymous, it looks up the user of each request
// that came over a network, which Serve does once for each connection.
func (s *Server) Handler() http.Handler { return s.engine }

// Serve serves on l until Shutdown, after which it returns nil, or until the
// listener fails. l is closed. It refuses an address off loopback as CheckListen does.
func (s *Server) Serve(l net.Listener) error {
	if err := CheckListen(l.Addr().String(), s.opts.AllowAnonymous || s.opts.RequireAuth); err != nil {
		return errors.Join(err, l.Close())
	}
	return s.accept(l, s.engine)
}

// accept serves a handler on l until Shutdown.
func (s *Server) accept(l net.Listener, routes http.Handler) error {
	h := &http.Server{
		Handler:           routes,
		ConnContext:       connContext,
		ConnState:         noteConnState,
		ReadHeaderTimeout: readHeaderTimeout,
		IdleTimeout:       rest.KeepAliveTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		// In effect no limit: run enforces maxHeaders, with an error that names it.
		MaxHeaderValueCount: maxHeaderBytes,
	}
	s.mu.Lock()
	if s.closing.Err() != nil {
		s.mu.Unlock()
		return errors.Join(object.Errorf(object.KindUnavailable, "the server was shut down"), l.Close())
	}
	s.http = append(s.http, h)
	s.mu.Unlock()
	l = progressListener{l, s}
	if s.opts.TLS != nil {
		l = tls.NewListener(l, s.opts.TLS)
	}
	if err := h.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return object.WithOp(err, "serve "+l.Addr().String(), "", "")
	}
	return nil
}

// Shutdown stops accepting, ends event streams, and waits for the requests in
// flight. When ctx ends first, their connections are cut and its error returned.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.close()
	servers := s.http
	s.mu.Unlock()
	s.compact.CloseIdle()
	var errs []error
	for _, h := range servers {
		if err := h.Shutdown(ctx); err != nil {
			errs = append(errs, object.WithOp(err, "shutdown", "", ""), h.Close())
		}
	}
	return errors.Join(append(errs, s.compact.Wait(ctx))...)
}

// CheckListen refuses an address that is not on loopback unless that is safe, or was
// allowed; "" or ":port" are all addresses, and so off loopback.
func CheckListen(addr string, safe bool) error {
	local, err := OnLoopback(addr)
	if err != nil || safe || local {
		return err
	}
	return object.Errorf(object.KindPermission,
		"%s is reachable from other machines, so anyone could read and change everything: require credentials "+
			"(--require-auth), or pass --allow-anonymous if that is what you want; 127.0.0.1:PORT needs neither", addr)
}

// OnLoopback reports whether only this machine reaches an address to listen on.
func OnLoopback(addr string) (bool, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false, object.Errorf(object.KindInvalid, "%q is not an address to listen on; write HOST:PORT, such as 127.0.0.1:9080", addr)
	}
	return isLoopback(host), nil
}

// isLoopback reports whether a host name or address means this machine alone.
func isLoopback(host string) bool {
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip := net.ParseIP(strings.Trim(host, "[]"))
	return ip != nil && ip.IsLoopback()
}

// Metrics is where more metrics for GET /metrics are registered.
func (s *Server) Metrics() prometheus.Registerer { return s.monitor.Registry }

// Lifecycle converts lifecycle rules to and from the document that a bucket stores. Package s3 has
// the only implementation.
type Lifecycle struct {
	Attribute string // of the bucket's root directory, which holds the document
	Write     func([]api.LifecycleRule) ([]byte, error)
	Read      func([]byte) ([]api.LifecycleRule, error)
}
