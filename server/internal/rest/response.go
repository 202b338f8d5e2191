package rest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/era"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/cborpage"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// WriteJSON responds with a value. It must be the last thing a handler does.
func (x *IO) WriteJSON(c *gin.Context, status int, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return &object.Error{Kind: object.KindInternal, Err: fmt.Errorf("answer: %w", err)}
	}
	return x.SendJSON(c, status, raw)
}

// WriteRecords is WriteJSON for a listing or another document of api.Record. It sends CBOR if that comes
// first in Accept.
func (x *IO) WriteRecords(c *gin.Context, status int, v any) error {
	c.Writer.Header().Add("Vary", "Accept")
	if first, _, _ := strings.Cut(c.GetHeader("Accept"), ","); first != cborpage.MediaType {
		return x.WriteJSON(c, status, v)
	}
	raw, err := cborpage.Marshal(v)
	if err != nil {
		return &object.Error{Kind: object.KindInternal, Err: fmt.Errorf("cannot encode the response: %w", err)}
	}
	return x.SendDocument(c, status, cborpage.MediaType, raw)
}

// SendJSON responds with an encoded document.
func (x *IO) SendJSON(c *gin.Context, status int, raw []byte) error {
	return x.SendDocument(c, status, "application/json", append(raw, '\n'))
}

// SendDocument responds with an encoded document of any media type.
func (x *IO) SendDocument(c *gin.Context, status int, mediaType string, raw []byte) error {
	if err := admit.Of(c.Request.Context()).SendDocument(len(raw)); err != nil {
		return err
	}
	h := c.Writer.Header()
	h["Content-Type"] = []string{mediaType}
	h["Content-Length"] = []string{strconv.Itoa(len(raw))}
	h["X-Content-Type-Options"] = []string{"nosniff"}
	x.BoundDrain(c)
	c.Status(status)
	c.Writer.WriteHeaderNow()
	_, err := c.Writer.Write(raw)
	return Disconnected(err)
}

// NoContent responds with 204 if err is nil, and otherwise returns err.
func (x *IO) NoContent(c *gin.Context, err error) error {
	if err != nil {
		return err
	}
	x.BoundDrain(c)
	c.Status(http.StatusNoContent)
	c.Writer.WriteHeaderNow()
	return nil
}

// Disconnected gives the error of a write to the client its kind.
func Disconnected(err error) error {
	if err == nil {
		return nil
	}
	return &object.Error{Kind: object.KindCanceled, Err: fmt.Errorf("the client disconnected: %w", err)}
}

// drainTimeout is how long net/http may wait for the rest of a body that no handler reads.
const drainTimeout = time.Second

// BoundDrain bounds the wait for the rest of the request's body. A body that was read to its end
// gets no deadline: net/http is watching the connection by then, takes an expired deadline for a
// disconnect, and cancels the contexts of all later requests on the connection.
func (x *IO) BoundDrain(c *gin.Context) {
	if b, ours := c.Request.Body.(*body); c.Request.ContentLength != 0 && !(ours && b.ended) {
		_ = http.NewResponseController(c.Writer).SetReadDeadline(time.Now().Add(min(drainTimeout, x.IdleTimeout/2))) // as in body.Read
	}
}

// ClientWriter gives the errors of writes to a client their kind.
type ClientWriter struct{ W io.Writer }

func (r ClientWriter) Write(b []byte) (int, error) {
	n, err := r.W.Write(b)
	return n, Disconnected(err)
}

// Begin sets status and length. They are written with the first byte of the body, so that an
// earlier failure still gets an error response.
func Begin(c *gin.Context, status int, length int64) {
	c.Writer.Header()["Content-Length"] = []string{strconv.FormatInt(length, 10)}
	c.Status(status)
	if length == 0 || c.Request.Method == http.MethodHead {
		c.Writer.WriteHeaderNow()
	}
}

// WriteBytes responds with binary data.
func WriteBytes(c *gin.Context, body []byte) error {
	if err := admit.Of(c.Request.Context()).SendData(len(body)); err != nil {
		return err
	}
	h := c.Writer.Header()
	h["Content-Type"] = []string{"application/octet-stream"}
	h["X-Content-Type-Options"] = []string{"nosniff"}
	Begin(c, http.StatusOK, int64(len(body)))
	_, err := c.Writer.Write(body)
	return Disconnected(err)
}

// SetStreamHeaders announces lines of JSON, which proxies must pass on at once.
func SetStreamHeaders(h http.Header) {
	h["Content-Type"] = []string{"application/x-ndjson"}
	h["Cache-Control"] = []string{"no-store, no-transform"} // a proxy that compresses also buffers
	h["X-Accel-Buffering"] = []string{"no"}                 // for nginx
	h["X-Content-Type-Options"] = []string{"nosniff"}
}

// WriteError writes an error response. It returns false if a response has already begun.
func (x *IO) WriteError(c *gin.Context, err error, id string) bool {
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
	if errors.Is(err, api.ErrTokenTime) || errors.Is(err, auth.ErrExpired) {
		header.Set(api.HeaderRejected, "true")
	}
	if refusal, ok := errors.AsType[*era.Refusal](err); ok {
		header.Set(api.HeaderTokenDate, refusal.Offer.String())
	}
	if kind == object.KindUnavailable || kind == object.KindOverload {
		header["Retry-After"] = []string{"1"}
	}
	return x.WriteJSON(c, statusOf(err), ProblemOf(err, id)) == nil
}

// statusOf returns the status of an error response.
func statusOf(err error) int {
	if admit.IsThrottled(err) {
		return http.StatusTooManyRequests
	}
	return api.Status(object.KindOf(err))
}

// ProblemOf returns the body of an error response.
func ProblemOf(err error, requestID string) api.Problem {
	kind := object.KindOf(err)
	p := api.Problem{Kind: kind.String(), Message: err.Error(), Hint: api.Hint(kind), RequestID: requestID}
	if errors.Is(err, replication.ErrSnapshotLimit) { // the hint of its kind would not help
		p.Hint = "delete snapshots that you no longer need, or let the bucket's schedule keep fewer"
	}
	if errors.Is(err, replication.ErrBucketLimit) {
		p.Hint = "'bucketdb user limits' shows your limits, and 'bucketdb usage' the buckets with their owners"
	}
	if admit.IsThrottled(err) {
		p.Hint = "slow down, or ask the administrator to raise the limit"
	}
	if h, ok := errors.AsType[hinted](err); ok {
		p.Hint = h.hint
	}
	return p
}

type hinted struct {
	error
	hint string
}

func (h hinted) Unwrap() error { return h.error }

// WithHint gives an error's response another hint than that of its kind.
func WithHint(err error, hint string) error { return hinted{err, hint} }

// challenges returns the authentication schemes to offer. Basic makes a browser open a dialog,
// which is useless for what a page loads.
func challenges(r *http.Request) []string {
	if mode := r.Header.Get("Sec-Fetch-Mode"); r.Header.Get(api.HeaderCSRF) != "" || mode != "" && mode != "navigate" {
		return []string{"Bearer"}
	}
	return []string{`Basic realm="bucketdb", charset="UTF-8"`, "Bearer"}
}

// Severity returns the level at which an error is logged, and the panic that it is, if any.
func Severity(err error) (level slog.Level, p *PanicError) {
	switch {
	case errors.As(err, &p), object.IsKind(err, object.KindInternal), object.IsKind(err, object.KindCorrupt):
		return slog.LevelError, p
	case statusOf(err) >= 500:
		return slog.LevelWarn, nil
	}
	return slog.LevelDebug, nil
}

// PanicError is a handler's panic on its way to the log.
type PanicError struct {
	value any
	Stack []byte
}

func (p *PanicError) Error() string {
	return fmt.Sprintf("the server failed unexpectedly: %v", p.value)
}

// RecoverInto turns a handler's panic into a PanicError. Defer it.
func RecoverInto(err *error) {
	if v := recover(); v != nil {
		if v == http.ErrAbortHandler {
			panic(v)
		}
		*err = &PanicError{v, debug.Stack()}
	}
}
