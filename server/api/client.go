package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/dial"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/tracing"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Defaults of ClientOptions.
const (
	DefaultRetries        = 8
	DefaultRetryFor       = 30 * time.Second
	DefaultAnswerTimeout  = 30 * time.Second
	DefaultIdleTimeout    = 30 * time.Second
	DefaultConnectTimeout = 3 * time.Second

	// maxAnswerTimeout is the longest default with several nodes: a node that
	// hangs must leave time to ask the others.
	maxAnswerTimeout = 5 * time.Second
	// balancedNodes is how many nodes a load balancer is taken to have.
	balancedNodes = 3
	// minBalancedTimeout outlasts a mount's polls, since a timeout there closes all idle connections.
	minBalancedTimeout = 2 * time.Second
	// slowAnswer takes its place for calls whose work grows with an object's size, and that
	// begin anew when they are broken off.
	slowAnswer = 2 * time.Minute
	// bodyRate is the slowest rate, in bytes a second, at which a node has to make durable
	// what it was sent: a large body gives its answer so much more time.
	bodyRate = 2 << 20
)

// ClientOptions configure a Client. The zero value is valid.
type ClientOptions struct {
	// HTTPClient, if not nil, replaces the HTTP client that the timeouts below configure. The
	// Client uses a copy of it that follows no redirects.
	HTTPClient *http.Client
	// Session identifies this client in its idempotency tokens. The default is random.
	Session object.ClientID
	// RootCAs are the certificate authorities that are trusted for https. The default is the
	// system's.
	RootCAs *x509.CertPool
	// CurrentRootCAs, if not nil, replaces RootCAs for each new connection, so that a client can outlive
	// an authority. It must not block. RootCAs still apply if it returns nil.
	CurrentRootCAs func() *x509.CertPool
	// Authorize, if not nil, adds credentials to each attempt of each request; see
	// Credentials.Authorize. An error of KindUnavailable is retried like an outage, and any other
	// becomes KindUnauthenticated.
	Authorize func(*http.Request) error
	// Reauthorize is called when a node refuses the credentials of an attempt that began at sent,
	// after some request of this client has succeeded. If it reports that another attempt may succeed,
	// the request is sent again, to the next endpoint. It may be nil.
	Reauthorize func(ctx context.Context, sent time.Time) bool
	// Logger, if not nil, receives retries at debug level, and warnings about endpoints.
	Logger *slog.Logger
	// UserAgent is sent with each request.
	UserAgent string
	// NoLeaderHints sends every request to the current endpoint, even if another leads its partition
	// or stores its chunk.
	NoLeaderHints bool
	// LoadBalancer says that the only endpoint passes each connection to one of several nodes. The
	// client then gets the timeouts of several endpoints, and leaves a node by connecting again.
	LoadBalancer bool

	Retries        int           // attempts after the first; 0 means DefaultRetries for each node, and a negative value none
	RetryFor       time.Duration // ends retries after so much time in total without progress, which is a response or sent bytes
	ConnectTimeout time.Duration // does not include the lookup of a name
	// AnswerTimeout bounds the time from the end of a request to the first byte of its response.
	// The default is DefaultAnswerTimeout for one endpoint. For several it is a share of RetryFor
	// that lets each be tried, and at most 5 s. The default is extended by the time that the
	// request's body takes at 2 MiB/s.
	AnswerTimeout time.Duration
	// IdleTimeout bounds the time in which a request's or a response's body makes no progress. The
	// default is DefaultIdleTimeout or, with several endpoints, twice AnswerTimeout if that is
	// less.
	IdleTimeout time.Duration

	// Env is for BucketDB's own tests.
	Env inject.Env

	quick   *http.Client // of calls that send little, and whose answer is read at once
	slow    *http.Client // of calls that take long
	upload  *http.Client // of large bodies; if patient, only watchWrite times their answers
	patient bool         // slow waits longer than HTTPClient
}

func (o ClientOptions) complete(nodes int) (ClientOptions, error) {
	for name, d := range map[string]time.Duration{"RetryFor": o.RetryFor, "ConnectTimeout": o.ConnectTimeout, "AnswerTimeout": o.AnswerTimeout, "IdleTimeout": o.IdleTimeout} {
		if d < 0 {
			return o, object.Errorf(object.KindInvalid, "the client's %s is %v: give a duration, or 0 for the default", name, d)
		}
	}
	if o.Session.IsZero() {
		if _, err := rand.Read(o.Session[:]); err != nil {
			return o, object.WithOp(err, "new client", "", "")
		}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	orElse := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	explicit := o.AnswerTimeout != 0
	orElse(&o.RetryFor, DefaultRetryFor)
	orElse(&o.ConnectTimeout, DefaultConnectTimeout)
	if o.LoadBalancer = o.LoadBalancer && nodes == 1; o.LoadBalancer {
		nodes = balancedNodes
		orElse(&o.AnswerTimeout, min(max(o.RetryFor/(2*balancedNodes), minBalancedTimeout), maxAnswerTimeout))
	}
	if nodes > 1 {
		orElse(&o.AnswerTimeout, min(o.RetryFor/time.Duration(2*nodes), maxAnswerTimeout))
		orElse(&o.IdleTimeout, min(2*o.AnswerTimeout, DefaultIdleTimeout)) // the next node has the rest
	}
	orElse(&o.AnswerTimeout, DefaultAnswerTimeout)
	orElse(&o.IdleTimeout, DefaultIdleTimeout)
	if o.Retries == 0 {
		o.Retries = DefaultRetries * nodes
	}
	if o.UserAgent == "" {
		o.UserAgent = "bucketdb"
	}
	if o.quick, o.slow = o.HTTPClient, o.HTTPClient; o.HTTPClient == nil {
		connect := dial.New(o.Env, &net.Dialer{Timeout: o.ConnectTimeout, KeepAlive: 15 * time.Second})
		transport := newTransport(o, connect)
		o.HTTPClient, o.quick = &http.Client{Transport: transport}, &http.Client{Transport: newInline(transport)}
		if o.slow = o.HTTPClient; !explicit {
			patient := o
			patient.AnswerTimeout = slowAnswer
			o.patient = true
			o.slow = &http.Client{Transport: newTransport(patient, connect)}
			patient.AnswerTimeout = 0
			o.upload = &http.Client{Transport: newTransport(patient, connect)}
		}
	}
	o.HTTPClient, o.quick, o.slow, o.upload = direct(o.HTTPClient), direct(o.quick), direct(o.slow), direct(cmp.Or(o.upload, o.slow))
	return o, nil
}

// direct is a copy of a client that follows no redirect: one makes a GET of a DELETE, whose
// success would then be reported.
func direct(c *http.Client) *http.Client {
	d := *c
	d.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &d
}

func newTransport(o ClientOptions, connect inject.DialFunc) *transport {
	t := &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           watchDial(connect),
		TLSHandshakeTimeout:   o.ConnectTimeout,
		TLSClientConfig:       &tls.Config{RootCAs: o.RootCAs, MinVersion: tls.VersionTLS12},
		MaxIdleConns:          512,
		MaxIdleConnsPerHost:   128,
		IdleConnTimeout:       60 * time.Second,
		ResponseHeaderTimeout: o.AnswerTimeout,
		ExpectContinueTimeout: time.Second,
		DisableCompression:    true, // bytes arrive as they are stored
		WriteBufferSize:       64 << 10,
		ReadBufferSize:        64 << 10,
	}
	t.DialTLSContext = dialTLS(t, o.CurrentRootCAs)
	return &transport{Transport: t, roots: o.CurrentRootCAs, trusted: o.RootCAs, tunnels: t}
}

// Client talks to a cluster through any of its nodes. It uses one endpoint for as long as that
// responds, and then fails over to the next. It avoids a failed endpoint for a while, at first for
// a second. It is safe for concurrent use.
//
// A small request about a file or directory goes first to the endpoint that leads its partition,
// and a large ReadRange to one that stores its chunk, if those are known; see
// ClientOptions.NoLeaderHints. The client contacts only the given endpoints.
//
// Every mutation carries an idempotency token, so a retry never applies it twice. The client
// retries connection errors and the kinds Unavailable, Overload and Timeout, with jittered backoff.
// It does not retry a request whose body is partly read and is no io.Seeker, or an append or an
// exchange after TokenLife. A request that the user's rate limit refuses is retried for as long as
// its context lasts, unless Retries is negative.
//
// Errors are *object.Error, and wrap a *Problem if the node sent one. Only a node's own response
// counts as a success or says anything about an object. A 200, 404 or redirect from a proxy or
// another server is KindUnavailable. The client also fails over from an endpoint whose certificate it
// cannot verify, whose proxy refuses the request, or that sets HeaderRejected. If that holds for all
// endpoints, the call fails at once; see ErrNoVerdict and OutlastRejections.
//
// If a call's context has an OpenTelemetry span, the request propagates it in a traceparent header.
type Client struct {
	streamWarning atomic.Int64 // when warnOfStreamLimit last logged, in Unix seconds

	opts    ClientOptions
	nodes   *endpoints
	dates   offeredDates
	leaders *leaders      // nil if hints are not followed
	compact *compactCalls // nil if all calls use HTTP
	session atomic.Pointer[session]

	accepted atomic.Bool // some request has succeeded
	outlasts atomic.Bool // see OutlastRejections
	upgraded atomic.Bool // see TokenLife
}

// NewClient returns a client of the nodes at the given URLs, such as "http://127.0.0.1:9080". An
// endpoint without a scheme uses http. NewClient does not connect.
func NewClient(endpoints []string, opts ClientOptions) (*Client, error) {
	if len(endpoints) == 0 {
		return nil, object.Errorf(object.KindInvalid, "no endpoint given; name at least one, such as http://127.0.0.1:9080")
	}
	opts, err := opts.complete(len(endpoints))
	if err != nil {
		return nil, err
	}
	urls := make([]*url.URL, len(endpoints))
	for i, e := range endpoints {
		if urls[i], err = parseEndpoint(e); err != nil {
			return nil, err
		}
	}
	c := &Client{opts: opts, nodes: newEndpoints(urls), compact: newCompactCalls(opts.quick, len(urls))}
	if len(urls) > 1 && !opts.NoLeaderHints {
		c.leaders = newLeaders(len(urls))
	}
	c.session.Store(newSession(opts.Session))
	return c, nil
}

func parseEndpoint(s string) (*url.URL, error) {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	u, err := url.Parse(s)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, object.Errorf(object.KindInvalid, "%q is not an endpoint; use a URL such as http://127.0.0.1:9080", s)
	}
	u.Path, u.RawPath = strings.TrimRight(u.Path, "/"), ""
	return u, nil
}

// Session returns the ID that this client's mutations, open-file references and locks currently
// carry.
func (c *Client) Session() object.ClientID { return c.session.Load().uid }

// SessionEnded reports whether the cluster has refused a mutation of the current session with
// KindSessionEnded. The caller then needs NewSession.
func (c *Client) SessionEnded() bool { return c.session.Load().ended.Load() }

// NewSession starts a new session, after the cluster has ended the old one (KindSessionEnded).
// Calls that began earlier, and their Kept and Locking values, stay with the old session, which can
// change nothing. Its locks are lost, and its open-file references expire with their lease, so call
// Hold again for the files that are open.
func (c *Client) NewSession() error {
	var id object.ClientID
	if _, err := rand.Read(id[:]); err != nil {
		return object.WithOp(err, "new session", "", "")
	}
	c.session.Store(newSession(id))
	return nil
}

// Close closes idle connections. It does not interrupt calls in progress.
func (c *Client) Close() {
	c.leaders.cancelProbes()
	c.closeIdle()
}

func (c *Client) closeIdle() {
	c.opts.HTTPClient.CloseIdleConnections()
	c.opts.quick.CloseIdleConnections()
	c.opts.slow.CloseIdleConnections()
	c.opts.upload.CloseIdleConnections()
}

// call is one operation, of one or several attempts.
type call struct {
	silences   int          // the attempts that have ended with errSilent
	rejectedBy map[int]bool // the endpoints that have rejected it

	op       string
	bucket   string
	key      string
	method   string
	path     string // escaped
	query    url.Values
	header   http.Header
	body     io.Reader
	size     int64 // of body, when > 0
	mutation bool
	slow     bool // its answer takes as long as an object is large; the body is in memory
	stream   bool // its answer has no end: the idle timeout is the caller's
	once     bool // it is not repeated
	anyState bool // a node answers it even before it knows its cluster

	cumulative bool        // it is an append or an exchange; see RetryLimit
	retryUntil time.Time   // the end of its token's life, from the first attempt that may have been applied
	unsent     atomic.Bool // its latest attempt has had no connection

	// consume reads the answer as a part of the attempt, so that one that breaks
	// off is asked again; nil: the body is the caller's.
	consume func(*http.Response) error
	// read is the range that a ReadRange asks for, or nil.
	read *fileRange

	// A call is best served by the leader of target's partition or, with byKey, of its key's
	// directory. With neither it goes to the current endpoint.
	target   object.InodeID
	byKey    bool
	affinity time.Duration // for which later mutations follow no hint
	prefer   string        // the hint that it asks for, if any
	hinted   bool          // this attempt follows a hint

	node int // that answered, once do has returned

	inodes []object.InodeID // that it names, but for directories that have names in it
}

func (k *call) set(name, value string) {
	if k.header == nil {
		k.header = http.Header{}
	}
	k.header.Set(name, value)
}

func (k *call) fail(err error) error { return object.WithOp(err, k.op, k.bucket, k.key) }

// request makes the HTTP request of one attempt at one node.
func (c *Client) request(ctx context.Context, k *call, node *url.URL, p *payload) (*http.Request, error) {
	u := *node
	decoded, err := url.PathUnescape(k.path)
	if err != nil {
		return nil, object.Errorf(object.KindInvalid, "path %q: %w", k.path, err)
	}
	u.Path, u.RawPath = node.Path+decoded, node.EscapedPath()+k.path
	u.RawQuery = k.query.Encode()
	ctx = c.dates.attach(ctx, node)
	req := (&http.Request{Method: k.method, URL: &u, Host: u.Host, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1}).WithContext(ctx)
	req.Header = k.header.Clone()
	if req.Header == nil {
		req.Header = http.Header{}
	}
	req.Header.Set("User-Agent", c.opts.UserAgent)
	if !strings.HasPrefix(k.path, "/fs/") { // those paths have only numbers in them
		req.Header.Set(HeaderPath, k.path)
	}
	if id := c.nodes.expected(); id != "" {
		req.Header.Set(HeaderCluster, id)
	}
	if body := p.open(); body != nil {
		req.Body, req.ContentLength = body, p.size
		if p.size < 0 || p.size > expectOver || p.rewind == nil && !p.memory {
			req.Header.Set("Expect", "100-continue")
		}
	}
	if k.prefer != "" {
		req.Header.Set("Prefer", k.prefer)
	}
	if account := credit.Of(ctx); account.IsUrged() {
		req.Header.Add("Prefer", credit.PreferOverdraft)
	} else if account != nil {
		req.Header.Add("Prefer", credit.Prefer)
	}
	setHolder(ctx, req.Header)
	setGrant(ctx, req.Header)
	k.setMount(ctx, req.Header)
	setPairs(ctx, req.Header)
	k.tellWays(ctx, req.Header.Add)
	k.addTickets(ctx, req.Header.Add)
	tracing.Inject(ctx, req.Header)
	if c.opts.Authorize != nil {
		if err := c.opts.Authorize(req); object.IsKind(err, object.KindUnavailable) {
			return nil, &object.Error{Kind: object.KindUnavailable, Err: &Problem{Message: err.Error()}} // no node has failed
		} else if err != nil {
			return nil, &object.Error{Kind: object.KindUnauthenticated, Err: err}
		}
	}
	return req, nil
}

// expectOver is the size from which a body waits for the server's word, so that
// a refusal costs no upload and leaves the body unread. So does one that cannot be read again.
const expectOver = 1 << 20
