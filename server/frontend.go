package server

import (
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/tracing"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/monitor"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/signin"
)

// Door serves another protocol, such as S3, from the same node. The protocol supplies operations
// and errors, and shares REST's limits, deadlines, request IDs, metrics, log and shutdown.
type Door struct {
	s       *Server
	o       DoorOptions
	engine  *gin.Engine
	metrics map[string]*monitor.Route
}

// DoorOptions describe a protocol.
type DoorOptions struct {
	Name       string   // the method label in metrics
	Operations []string // the route labels in metrics
	IDHeader   string   // the response header for the request ID
	// Pick returns a request's operation, one of Operations, and its handler. An error after the
	// response has begun aborts the connection.
	Pick func(r *http.Request) (operation string, serve func(*gin.Context) error)
	// Refuse writes an error response. Nothing has been written before.
	Refuse func(c *gin.Context, err error, requestID string) error
}

// NewDoor adds a frontend to the server. Pick, not the server, must authenticate its requests.
func (s *Server) NewDoor(o DoorOptions) *Door {
	d := &Door{s: s, o: o, engine: newEngine(), metrics: map[string]*monitor.Route{}}
	for _, name := range o.Operations {
		d.metrics[name] = s.monitor.Route(o.Name, name)
	}
	d.engine.NoRoute(d.serve)
	return d
}

// Serve is like Server.Serve. It returns when the server shuts down.
func (d *Door) Serve(l net.Listener) error { return d.s.accept(l, continueEmptyBody(d.engine)) }

// continueEmptyBody sends "100 Continue" even for an empty body, as Amazon does and net/http does
// not. Without it boto3 misreads the connection's next response and hangs.
func continueEmptyBody(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength == 0 && r.ProtoAtLeast(1, 1) && strings.EqualFold(r.Header.Get("Expect"), "100-continue") {
			w.WriteHeader(http.StatusContinue)
		}
		h.ServeHTTP(w, r)
	})
}

// Node returns the node. It is valid while a request is being served.
func (d *Door) Node() *replication.Node { return d.s.node }

// Authority returns the authorizer. It is valid while a request is being served.
func (d *Door) Authority() *auth.Authority { return d.s.authority }

// SignIn returns what verifies the tokens of identity providers. It is valid while a request is being served.
func (d *Door) SignIn() *signin.Service { return d.s.signIn }

// MaxObjectSize returns the size limit of one body.
func (d *Door) MaxObjectSize() int64 { return d.s.opts.MaxObjectSize }

// Bound limits the request body to limit bytes and applies the idle timeout.
func (d *Door) Bound(c *gin.Context, limit int64) { d.s.io.BoundBody(c, limit) }

// BoundStranger is Bound for a body that begins with the client's credentials; call known once they
// have arrived. It returns KindOverload if too many such requests are in flight.
func (d *Door) BoundStranger(c *gin.Context, limit int64) (known func(), err error) {
	return d.s.io.BoundUnauthenticated(c, limit)
}

// Audit adds a field to the request's audit record. Names may repeat. It is not safe for concurrent
// use.
func (d *Door) Audit(c *gin.Context, name, value string) { d.s.io.AuditDetail(c, name, value) }

// Answer sets the response deadlines. Call it before writing the final response.
func (d *Door) Answer(c *gin.Context) { d.s.io.BoundDrain(c) }

// Writer returns a writer for a long response, which may last while the client keeps reading.
func (d *Door) Writer(c *gin.Context) io.Writer { return rest.ClientWriter{W: c.Writer} }

// Received counts the bytes of a stored body.
func (d *Door) Received(bytes int64) { d.s.io.CountReceived(bytes) }

// Enter records the authenticated caller for the audit log and waits for its turn. It returns
// KindOverload if the access key or its user has exceeded a rate, or has too many requests.
func (d *Door) Enter(c *gin.Context, who auth.Identity) error {
	return d.s.enter(c, who, rest.Counted, false)
}

func (d *Door) serve(c *gin.Context) {
	start, id := time.Now(), d.s.ids.of(c.Request)
	c.Writer.Header()["Server"], c.Writer.Header()[d.o.IDHeader] = d.s.header, id
	d.s.correctDate(c.Writer.Header())
	operation, h := d.o.Pick(c.Request)
	var span tracing.Span
	if tracing.On() {
		span = d.s.trace(c, d.o.Name+"."+operation, "", id[0])
	}
	load := d.s.beginLoad()
	d.s.monitor.InFlight.Inc()
	err := d.admit(c, h)
	d.s.monitor.InFlight.Dec()
	aborted := err != nil && (c.Writer.Written() || d.o.Refuse(c, err, id[0]) != nil)
	elapsed, status := time.Since(start), c.Writer.Status()
	if admit.IsThrottled(err) {
		status = http.StatusTooManyRequests // S3 says 503, but the node has not failed
	}
	d.metrics[operation].Observe(status, elapsed, c.Writer.Size())
	if load {
		d.s.endLoad(c, status, start, elapsed)
	}
	d.s.logRequest(c, id[0], err, elapsed, span)
	endTrace(c, span, err, aborted)
	d.Audit(c, "operation", operation)
	d.s.audit(c, id[0], err)
	if aborted {
		panic(http.ErrAbortHandler)
	}
}

func (d *Door) admit(c *gin.Context, h func(*gin.Context) error) error {
	r, err := d.s.admission.Begin(c, admit.Ordinary)
	defer r.End()
	if err != nil {
		return err
	}
	if err := d.s.starting(c); err != nil {
		return err
	}
	return d.s.run(c, h)
}
