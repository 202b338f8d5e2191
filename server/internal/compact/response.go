package compact

import (
	"net/http"
	"strconv"
	"sync"

	"github.com/skshohagmiah/bucketdb/server/internal/frames"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// coalesced is the longest body that is copied so as to share a write with its head.
const coalesced = 16 << 10

type responseBuffer [coalesced + 2<<10]byte

var responseBuffers = sync.Pool{New: func() any { return new(responseBuffer) }}

// forBrowsers are the headers that responses omit, since only browsers and caches need them.
var forBrowsers = []string{"Server", "X-Content-Type-Options", "Content-Security-Policy", "Cache-Control", "Vary", "Accept-Ranges"}

// responseWriter is the http.ResponseWriter of an upgraded connection. A response with a body must declare
// its length. But for a range, a short one is sent once the handler has returned, and so after its audit record.
type responseWriter struct {
	conn   *conn
	header http.Header
	status int

	buffer *responseBuffer // nil until the response has begun
	unsent []byte
	left   int64 // bytes of the body
	err    error
}

var errBrokenResponse = object.Errorf(object.KindInternal, "the response does not have its declared length, or cannot be encoded")

// serve responds to one request. After an error the connection is unusable.
func (w *responseWriter) serve(h http.Handler, r *http.Request) (err error) {
	clear(w.header)
	w.status = http.StatusOK
	defer func() {
		if recover() != nil { // http.ErrAbortHandler; the middleware recovers and logs the others
			err = http.ErrAbortHandler
		}
		if w.buffer != nil {
			responseBuffers.Put(w.buffer)
		}
		w.buffer, w.unsent = nil, nil
	}()
	h.ServeHTTP(w, r)
	if w.buffer == nil && w.header["Content-Length"] == nil {
		w.header["Content-Length"] = []string{"0"}
	}
	if w.begin(); w.left != 0 {
		w.err = errBrokenResponse
	}
	w.Flush()
	return w.err
}

func (w *responseWriter) Header() http.Header    { return w.header }
func (w *responseWriter) WriteHeader(status int) { w.status = status }

// begin encodes the head, once.
func (w *responseWriter) begin() {
	if w.buffer != nil {
		return
	}
	for _, name := range forBrowsers {
		delete(w.header, name)
	}
	length, err := strconv.ParseInt(rest.First(w.header["Content-Length"]), 10, 64)
	w.buffer, w.left = responseBuffers.Get().(*responseBuffer), length
	var ok bool
	if w.unsent, ok = (frames.Response{Status: w.status, Length: length, Header: w.header}).Append(w.buffer[:0]); err != nil || !ok {
		w.err = errBrokenResponse
		w.conn.cancel()
	}
}

func (w *responseWriter) Write(b []byte) (int, error) {
	w.begin()
	if w.left -= int64(len(b)); w.left < 0 {
		w.err = errBrokenResponse
	}
	if len(b) <= cap(w.unsent)-len(w.unsent) {
		w.unsent = append(w.unsent, b...)
	} else if w.Flush(); w.err == nil {
		_, w.err = w.conn.Write(b)
	}
	if w.left == 0 && w.status == http.StatusPartialContent {
		w.Flush() // the client need not wait until the file is closed
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(b), nil
}

// Flush implements http.Flusher.
func (w *responseWriter) Flush() {
	if w.begin(); w.err == nil && len(w.unsent) > 0 {
		_, w.err = w.conn.Write(w.unsent)
	}
	w.unsent = w.unsent[:0]
}
