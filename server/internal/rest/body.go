package rest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// IO reads request bodies and writes responses within the server's limits. It is safe for
// concurrent use.
type IO struct {
	IdleTimeout   time.Duration
	MaxObjectSize int64
	MaxInFlight   int
	Received      interface{ Add(bytes float64) } // counts object and file data
	Audit         slog.Handler                    // may be nil

	unauthenticated atomic.Int64 // bodies whose credentials are still to come
}

const maxJSONBody = 4 << 20

// CountReceived counts the bytes of a stored body.
func (x *IO) CountReceived(bytes int64) { x.Received.Add(float64(bytes)) }

// OnBodyEnd sets a function, or nil, that authorizes the request again once its body has arrived.
func OnBodyEnd(c *gin.Context, authorize func() error) { c.Set(bodyEndKey, authorize) }

// ReceivedBytes returns how much of a request's body has been read.
func ReceivedBytes(r *http.Request) int64 {
	if b, ok := r.Body.(*body); ok {
		return b.received.Load()
	}
	return 0
}

// body is a request's body, bounded in size and idle time, whose errors have kinds.
// No "100 Continue" is sent before the first Read.
type body struct {
	r       io.Reader
	request *admit.Request // may be nil
	rc      *http.ResponseController
	idle    time.Duration
	limit   int64 // bytes that may still come
	max     int64
	armed   time.Time
	ended   bool
	fixed   bool // its deadline is not renewed

	left int64 // of the declared length; < 0: that is unknown
	// authorize, if set, runs before Read returns the last bytes, which the client can delay.
	authorize func() error
	refused   error

	received atomic.Int64 // bytes
}

// Close leaves the rest of the body to net/http.
func (b *body) Close() error { return nil }

// BoundBody limits the request's body to limit bytes, and applies the idle timeout.
func (x *IO) BoundBody(c *gin.Context, limit int64) { x.newBody(c, limit) }

// newBody replaces the request's body, so that BoundDrain finds it.
func (x *IO) newBody(c *gin.Context, limit int64) *body {
	b := &body{r: c.Request.Body, request: admit.Of(c.Request.Context()),
		rc: http.NewResponseController(c.Writer), idle: x.IdleTimeout, limit: limit, max: limit, left: c.Request.ContentLength}
	if v, ok := c.Get(bodyEndKey); ok && b.left != 0 {
		b.authorize = v.(func() error)
	}
	c.Request.Body = b
	return b
}

// unauthenticatedShare is the inverse of the part of MaxInFlight that such bodies may use.
const unauthenticatedShare = 4

// BoundUnauthenticated is BoundBody for a body that contains the credentials. Until authenticated
// is called, the whole body has one IdleTimeout, and few such bodies are read at a time
// (KindOverload): otherwise anyone could occupy all requests by sending slowly.
func (x *IO) BoundUnauthenticated(c *gin.Context, limit int64) (authenticated func(), err error) {
	if most := max(1, x.MaxInFlight/unauthenticatedShare); x.unauthenticated.Add(1) > int64(most) {
		x.unauthenticated.Add(-1)
		return nil, object.Errorf(object.KindOverload, "the server has reached its limit of %d concurrent logins and forms", most)
	}
	b := x.newBody(c, limit)
	b.fixed = true
	_ = b.rc.SetReadDeadline(time.Now().Add(b.idle)) // as in body.Read
	return func() { b.fixed = false; x.unauthenticated.Add(-1) }, nil
}

// OpenBody returns the body and its length, or -1 if that is unknown.
func (x *IO) OpenBody(c *gin.Context) (io.Reader, int64, error) {
	r := c.Request
	if err := refuseCoding(r.Header); err != nil {
		return nil, 0, err
	}
	if r.ContentLength > x.MaxObjectSize {
		return nil, 0, TooLarge(x.MaxObjectSize)
	}
	return x.newBody(c, x.MaxObjectSize), r.ContentLength, nil
}

// OpenWhole is OpenBody where the body is the whole of what is stored.
func (x *IO) OpenWhole(c *gin.Context) (io.Reader, int64, error) {
	if err := RefuseFragment(c.Request.Header); err != nil {
		return nil, 0, err
	}
	return x.OpenBody(c)
}

// OpenFile is OpenWhole for a body that can be as large as a file, which a copy cannot send in parts.
func (x *IO) OpenFile(c *gin.Context) (io.Reader, error) {
	if err := cmp.Or(RefuseFragment(c.Request.Header), refuseCoding(c.Request.Header)); err != nil {
		return nil, err
	}
	return x.newBody(c, 2*object.MaxFileSize), nil // the file's description precedes it
}

// refuseCoding refuses a body that would have to be decoded, now or by its readers.
func refuseCoding(h http.Header) error {
	if e := strings.Join(h["Content-Encoding"], ", "); e != "" && e != "identity" {
		return object.Errorf(object.KindNotSupported, "Content-Encoding %q is not supported; send the bytes as they should be stored", e)
	}
	return nil
}

// RefuseFragment refuses a partial body where the whole is replaced (RFC 9110 section 14.5).
func RefuseFragment(h http.Header) error {
	if len(h["Content-Range"]) > 0 {
		return object.Errorf(object.KindInvalid, "Content-Range describes a partial body, but this request replaces the whole object; PATCH /objects/BUCKET/KEY writes a range")
	}
	return nil
}

// TooLarge returns the error for a body that exceeds a limit.
func TooLarge(limit int64) error {
	return object.Errorf(object.KindTooLarge, "the body is larger than %d bytes, the limit of one request", limit)
}

func (b *body) Read(p []byte) (int, error) {
	if b.refused != nil {
		return 0, b.refused
	}
	if now := time.Now(); !b.ended && !b.fixed && now.Sub(b.armed) > b.idle/8 {
		b.armed = now
		_ = b.rc.SetReadDeadline(now.Add(b.idle)) // a handler without a connection (a test's) has no deadline to set
	}
	n, err := b.r.Read(p[:b.request.BeforeRead(len(p))])
	b.received.Add(int64(n))
	if b.limit -= int64(n); b.limit < 0 {
		err = TooLarge(b.max)
		n = 0
	}
	if err == io.EOF {
		// net/http goes on reading, to notice a client that leaves: without an
		// end of the deadline it would take a slow commit for one.
		b.ended = true
		_ = b.rc.SetReadDeadline(time.Time{})
	} else if b.fixed && errors.Is(err, os.ErrDeadlineExceeded) {
		err = object.Errorf(object.KindIncomplete, "the credentials in the body did not arrive within %v", b.idle)
	} else if err != nil {
		err = bodyError(err, b.idle)
	}
	if b.request.Moved(n); b.left > 0 {
		b.left -= int64(n)
	}
	if b.authorize != nil && (err == io.EOF || err == nil && b.left == 0) {
		if b.refused = b.authorize(); b.refused != nil {
			return 0, b.refused
		}
		b.authorize = nil
	}
	return n, err
}

// bodyError gives the error of a read its kind.
func bodyError(err error, idle time.Duration) error {
	var own *object.Error
	switch {
	case err == io.EOF, errors.As(err, &own):
		return err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return &object.Error{Kind: object.KindIncomplete, Err: fmt.Errorf("no body data arrived for %v", idle)}
	case errors.Is(err, io.ErrUnexpectedEOF):
		return &object.Error{Kind: object.KindIncomplete, Err: errors.New("the body ended before its declared length")}
	}
	return &object.Error{Kind: object.KindIncomplete, Err: fmt.Errorf("the body was cut off: %w", err)}
}

// ReadVerified reads a body of up to limit bytes, and checks the digests that the client declares.
func (x *IO) ReadVerified(c *gin.Context, limit int64) ([]byte, error) {
	if err := refuseCoding(c.Request.Header); err != nil {
		return nil, err
	}
	digests, err := httpx.DeclaredDigests(c.Request.Header)
	if err != nil {
		return nil, err
	}
	if c.Request.ContentLength > limit {
		return nil, TooLarge(limit)
	}
	value, err := admit.Of(c.Request.Context()).ReadDocument(x.newBody(c, limit), limit)
	if err != nil {
		return nil, err
	}
	if len(digests) == 0 {
		return value, nil
	}
	checked, err := httpx.Verify(bytes.NewReader(value), int64(len(value)), digests)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(checked)
}

// ReadJSON reads a small JSON body.
func (x *IO) ReadJSON(c *gin.Context, out any) error {
	admit.Of(c.Request.Context()).Unmetered()
	raw, err := x.ReadVerified(c, maxJSONBody)
	if err != nil {
		return err
	}
	defer x.auditFields(c, out)
	return DecodeJSON("body", raw, out)
}

// DecodeJSON decodes raw strictly. what names it in the error.
func DecodeJSON(what string, raw []byte, out any) error {
	if err := unmarshal.JSON(raw, out); err != nil {
		return object.Errorf(object.KindInvalid, "the %s is not the expected JSON: %w", what, err)
	}
	return nil
}

// VerifyWhole is httpx.VerifyWhole with the digests that the request declares.
func VerifyWhole(c *gin.Context, r io.Reader, size int64) (io.Reader, error) {
	digests, err := httpx.DeclaredDigests(c.Request.Header)
	if err != nil {
		return nil, err
	}
	return httpx.VerifyWhole(r, size, digests)
}

// ReadUnauthenticated reads a JSON body of up to limit bytes that contains the credentials.
func ReadUnauthenticated[T any](c *gin.Context, x *IO, limit int64) (in T, _ error) {
	done, err := x.BoundUnauthenticated(c, limit)
	if err != nil {
		return in, err
	}
	defer done()
	raw, err := io.ReadAll(c.Request.Body)
	if err == nil {
		err = DecodeJSON("body", raw, &in)
	}
	return in, err
}
