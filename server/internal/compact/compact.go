// Package compact serves connections that were upgraded to the compact reads of package readwire.
//
// Each message is served as the REST request that it stands for, with its own credentials, so
// authorization, limits, metrics and the audit log are those of that route. Nothing watches the
// connection meanwhile: a read whose client has left ends at its first write, or at the node's own
// timeouts.
package compact

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/conns"
	"github.com/skshohagmiah/bucketdb/server/internal/readwire"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Server serves the upgraded connections, which net/http does not track. It is safe for concurrent
// use.
type Server struct {
	Handler http.Handler    // serves the REST request of each message
	Closing context.Context // ends when the shutdown begins
	Log     *slog.Logger

	serving sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	all    map[*readConn]struct{}
	closed bool
}

// readConn is one upgraded connection.
type readConn struct {
	net.Conn
	in      *bufio.Reader
	upgrade *http.Request // what its requests have in common
	cancel  context.CancelFunc
}

// Upgrade is GET /fs/reads.
func (s *Server) Upgrade(c *gin.Context) error {
	r := c.Request
	if r.Header.Get("Upgrade") != readwire.Protocol || r.ContentLength != 0 {
		return object.Errorf(object.KindInvalid, "this request needs the header Upgrade: %s, and takes no body", readwire.Protocol)
	}
	if !rest.MayUpgrade(r) {
		return object.Errorf(object.KindNotSupported, "compact reads need a direct connection to the node; use GET /fs/inodes/INODE/content")
	}
	c.Status(http.StatusSwitchingProtocols)
	conn, buffered, err := c.Writer.Hijack()
	if err != nil {
		return object.WithOp(err, "upgrade", "", "")
	}
	ctx, cancel := context.WithCancel(conns.Of(r.Context()).Context())
	common := &http.Request{Method: http.MethodGet, Proto: r.Proto, ProtoMajor: r.ProtoMajor, ProtoMinor: r.ProtoMinor,
		Host: r.Host, RemoteAddr: r.RemoteAddr, TLS: r.TLS, Body: http.NoBody, Header: http.Header{"User-Agent": r.Header["User-Agent"]}}
	rc := &readConn{Conn: conn, in: buffered.Reader, upgrade: common.WithContext(ctx), cancel: cancel}
	if !s.add(rc) {
		rc.cut()
		return nil
	}
	go func() {
		defer s.remove(rc)
		defer rc.cut()
		s.serveReads(rc)
	}()
	return nil
}

// serveReads confirms the upgrade, and serves requests until the connection or the server ends.
func (s *Server) serveReads(rc *readConn) {
	_, err := io.WriteString(rc, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+readwire.Protocol+"\r\n\r\n")
	w, place := &compactWriter{conn: rc, header: http.Header{}}, conns.Of(rc.upgrade.Context())
	// The deadline is set first, so that it cannot replace the one of a shutdown.
	for err == nil && rc.SetReadDeadline(time.Now().Add(rest.KeepAliveTimeout)) == nil && s.Closing.Err() == nil {
		var r readwire.Request
		place.SetState(http.StateIdle)
		if r, err = readwire.ReadRequest(rc.in); err == nil {
			place.SetState(http.StateActive)
			err = w.serve(s.Handler, rc.restRequest(r))
		}
	}
	if object.IsKind(err, object.KindInvalid) {
		s.Log.Debug("closing a connection", "remote", rc.upgrade.RemoteAddr, "error", err)
	}
}

// restRequest returns the request that a message stands for.
func (rc *readConn) restRequest(m readwire.Request) *http.Request {
	r := *rc.upgrade
	r.URL = &url.URL{Path: "/fs/inodes/" + m.Inode.String() + "/content"}
	if m.Version != 0 {
		r.URL.RawQuery = "version=" + strconv.FormatUint(m.Version, 10)
	}
	r.Header = m.Header
	r.Header["User-Agent"] = rc.upgrade.Header["User-Agent"]
	r.Header["Range"] = []string{"bytes=" + strconv.FormatInt(m.Offset, 10) + "-" + strconv.FormatInt(m.Offset+m.Length-1, 10)}
	return &r
}

// cut ends the connection and its request.
func (rc *readConn) cut() {
	rc.cancel()
	_ = rc.Close() // nothing is buffered
}

// add tracks a connection, unless the server is shutting down.
func (s *Server) add(rc *readConn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if s.all == nil {
		s.all = map[*readConn]struct{}{}
	}
	s.all[rc] = struct{}{}
	s.serving.Add(1)
	return true
}

func (s *Server) remove(rc *readConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, rc)
	s.serving.Done()
}

// CloseIdle refuses further connections, and ends the waits for requests.
func (s *Server) CloseIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for rc := range s.all {
		_ = rc.SetReadDeadline(time.Now()) // it fails only on a closed connection
	}
}

// Wait follows CloseIdle, and waits for the requests in flight. It cuts their connections if ctx
// ends first.
func (s *Server) Wait(ctx context.Context) error {
	done := make(chan struct{})
	go func() { s.serving.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	for rc := range s.all {
		go rc.cut() // closing TLS is a write, which may block
		err = object.WithOp(ctx.Err(), "shutdown", "", "")
	}
	return err
}

// coalesced is the longest body that is copied so as to share a write with its head.
const coalesced = 16 << 10

var responseBuffers = sync.Pool{New: func() any { return new([coalesced + 512]byte) }}

// compactWriter is the http.ResponseWriter of an upgraded connection. Responses must declare their
// length.
type compactWriter struct {
	conn     io.Writer
	header   http.Header
	status   int
	begun    bool
	onCredit bool
	left     int64 // bytes of the body
	err      error
}

var errBrokenResponse = object.Errorf(object.KindInternal, "the response does not have its declared length, or cannot be encoded")

// serve responds to one request. After an error the connection is unusable.
func (w *compactWriter) serve(h http.Handler, r *http.Request) (err error) {
	clear(w.header)
	w.status, w.begun, w.onCredit = http.StatusOK, false, admit.AsksForCredit(r)
	defer func() {
		if recover() != nil { // http.ErrAbortHandler; the middleware recovers and logs the others
			err = http.ErrAbortHandler
		}
	}()
	h.ServeHTTP(w, r)
	if !w.begun {
		_, _ = w.Write(nil) // w.err has the error
	}
	if w.err == nil && w.left != 0 {
		return errBrokenResponse
	}
	return w.err
}

func (w *compactWriter) Header() http.Header    { return w.header }
func (w *compactWriter) WriteHeader(status int) { w.status = status }

func (w *compactWriter) Write(b []byte) (int, error) {
	var head []byte
	if !w.begun {
		buf := responseBuffers.Get().(*[coalesced + 512]byte)
		defer responseBuffers.Put(buf)
		length, err := strconv.ParseInt(rest.First(w.header["Content-Length"]), 10, 64)
		if !w.onCredit {
			delete(w.header, credit.Header)
		}
		var ok bool
		if head, ok = (readwire.Response{Status: w.status, Length: length, Header: w.header}).Append(buf[:0]); err != nil || !ok {
			w.err = errBrokenResponse
		}
		w.begun, w.left = true, length
	}
	if w.left -= int64(len(b)); w.left < 0 {
		w.err = errBrokenResponse
	}
	tail := b
	if head != nil && len(b) <= coalesced {
		head, tail = append(head, b...), nil
	}
	for _, part := range [][]byte{head, tail} {
		if w.err == nil && len(part) > 0 {
			_, w.err = w.conn.Write(part)
		}
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(b), nil
}
