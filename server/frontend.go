package server

import (
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/tracing"
)

// Door lets another protocol, such as S3, at the same node. It brings its own operations and its own errors, and
// shares REST's limits, deadlines, request ids, counters, log and end.
type Door struct {
	s       *Server
	o       DoorOptions
	engine  *gin.Engine
	metrics map[string]*routeMetrics
}

// DoorOptions are what a protocol brings with it.
type DoorOptions struct {
	Name       string   // in metrics, in the place of the method
	Operations []string // in the place of the route
	IDHeader   string   // that carries the request's id in answers
	// Pick names the operation that a request asks for, one of Operations, and what serves it. An error after the
	// answer has begun cuts the connection.
	Pick func(r *http.Request) (operation string, serve func(*gin.Context) error)
	// Refuse answers with an error, before anything else was written.
	Refuse func(c *gin.Context, err error, requestID string) error
}

// NewDoor opens a door to the server's node. The server asks nobody for credentials there: Pick does.
func (s *Server) NewDoor(o DoorOptions) *Door {
	d := &Door{s: s, o: o, engine: newEngine(), metrics: map[string]*routeMetrics{}}
	for _, name := range o.Operations {
		d.metrics[name] = s.metrics.route(o.Name, name)
	}
	d.engine.NoRoute(d.serve)
	return d
}

// Serve is Server.Serve for the door: it ends with the server's Shutdown.
func (d *Door) Serve(l net.Listener) error { return d.s.accept(l, continuing(d.engine)) }

// continuing answers "100 Continue" also where no byte of a body is to come, as Amazon does and net/http does not: boto3 asks for it with empty
// bodies, too, and without one it takes the next answer of the connection wrongly, and waits for its end.
func continuing(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength == 0 && r.ProtoAtLeast(1, 1) && strings.EqualFold(r.Header.Get("Expect"), "100-continue") {
			w.WriteHeader(http.StatusContinue)
		}
		h.ServeHTTP(w, r)
	})
}

// Node is the node; there is one while a request is served.
func (d *Door) Node() *replication.Node { return d.s.node }

// Authority knows who may do what; there is one while a request is served.
func (d *Door) Authority() *auth.Authority { return d.s.authority }

// MaxObjectSize bounds one body.
func (d *Door) MaxObjectSize() int64 { return d.s.opts.MaxObjectSize }

// Bound lets no more than limit bytes of the request's body come, and no pause longer than the idle time.
func (d *Door) Bound(c *gin.Context, limit int64) { d.s.bodyOf(c, limit) }

// BoundStranger is Bound for a body that begins with its sender's credentials; call known when those have come. KindOverload: too many such.
func (d *Door) BoundStranger(c *gin.Context, limit int64) (known func(), err error) {
	return d.s.strangersBody(c, limit)
}

// Audit adds what the path does not tell to the request's line in the audit log; a name may come several times. Not for concurrent use.
func (d *Door) Audit(c *gin.Context, name, value string) { d.s.auditDetail(c, name, value) }

// Answer has to come before an answer that ends the request: it sets its deadlines.
func (d *Door) Answer(c *gin.Context) { d.s.armAnswer(c) }

// Writer takes a long answer, while its reader makes progress.
func (d *Door) Writer(c *gin.Context) io.Writer { return responseWriter{c.Writer} }

// Received counts the bytes of a body that was stored.
func (d *Door) Received(bytes int64) { d.s.metrics.received.Add(float64(bytes)) }

// Enter notes who sent a request, once that is proved, for the audit log and the rate of their key. KindOverload:
// the key has had its share.
func (d *Door) Enter(c *gin.Context, who auth.Identity) error { return d.s.enter(c, who) }

func (d *Door) serve(c *gin.Context) {
	start, id := time.Now(), d.s.ids.of(c.Request)
	c.Writer.Header()["Server"], c.Writer.Header()[d.o.IDHeader] = d.s.header, id
	operation, h := d.o.Pick(c.Request)
	var span tracing.Span
	if tracing.On() {
		span = d.s.trace(c, d.o.Name+"."+operation, "", id[0])
	}
	d.s.metrics.inFlight.Inc()
	err := d.admit(c, h)
	d.s.metrics.inFlight.Dec()
	aborted := err != nil && (c.Writer.Written() || d.o.Refuse(c, err, id[0]) != nil)
	took := time.Since(start)
	d.metrics[operation].observe(c.Writer.Status(), took, c.Writer.Size())
	d.s.logRequest(c, id[0], err, took, span)
	endTrace(c, span, err, aborted)
	d.Audit(c, "operation", operation)
	d.s.audit(c, id[0], err)
	if aborted {
		panic(http.ErrAbortHandler)
	}
}

func (d *Door) admit(c *gin.Context, h func(*gin.Context) error) error {
	defer d.s.inFlight.Add(-1)
	if limit := d.s.opts.MaxInFlight; d.s.inFlight.Add(1) > int64(limit) {
		return object.Errorf(object.KindOverload, "the server has reached its limit of %d requests in flight", limit)
	}
	if err := d.s.starting(); err != nil {
		return err
	}
	return d.s.run(c, h)
}

// OneRange resolves a Range header that requests one range of an object of size bytes. If asked is
// false, the header must be ignored; length 0 means that the range is not satisfiable.
func OneRange(header string, size int64) (offset, length int64, asked bool) {
	return httpx.OneRange(header, size)
}

// JudgeRead evaluates the conditions of a read on n: KindPrecondition, KindNotModified or nil.
func JudgeRead(c replication.Conditions, n *object.Inode) error { return httpx.EvaluateRead(c, n) }

// IfRangeHolds reports whether an If-Range header lets the request's Range apply to n.
func IfRangeHolds(header string, n *object.Inode) bool { return httpx.IfRangeHolds(header, n) }
