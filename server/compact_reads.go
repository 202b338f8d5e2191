package server

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/internal/readwire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A connection can be upgraded to the compact reads of package readwire. Each message is served as
// the REST request that it stands for, with its own credentials, so authorization, limits, metrics
// and the audit log are those of that route. Nothing watches the connection meanwhile: a read whose
// client has left ends at its first write, or at the node's own timeouts.

// readConns are the upgraded connections, which net/http does not track. It is safe for concurrent
// use.
type readConns struct {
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

// servedKey marks the contexts of connections that the Server accepted itself.
type servedKey struct{}

func servedContext(net.Listener) context.Context {
	return context.WithValue(context.Background(), servedKey{}, servedKey{})
}

// mayUpgrade reports whether a request came straight from its client. A proxy, or a program that
// wraps Handler, expects to see every request.
func mayUpgrade(r *http.Request) bool {
	return r.Context().Value(servedKey{}) != nil &&
		!slices.ContainsFunc(forwardingHeaders, func(name string) bool { return r.Header[name] != nil })
}

// offerUpgrade tells the client of a read that it may upgrade its connections.
func offerUpgrade(c *gin.Context) {
	if mayUpgrade(c.Request) {
		c.Writer.Header()[readwire.HeaderOffer] = []string{readwire.Protocol}
	}
}

// upgradeReads is GET /fs/reads.
func (s fileAPI) upgradeReads(c *gin.Context) error {
	r := c.Request
	if r.Header.Get("Upgrade") != readwire.Protocol || r.ContentLength != 0 {
		return object.Errorf(object.KindInvalid, "this request needs the header Upgrade: %s, and takes no body", readwire.Protocol)
	}
	if !mayUpgrade(r) {
		return object.Errorf(object.KindNotSupported, "compact reads need a direct connection to the node; use GET /fs/inodes/INODE/content")
	}
	c.Status(http.StatusSwitchingProtocols)
	conn, buffered, err := c.Writer.Hijack()
	if err != nil {
		return object.WithOp(err, "upgrade", "", "")
	}
	ctx, cancel := context.WithCancel(context.Background())
	common := &http.Request{Method: http.MethodGet, Proto: r.Proto, ProtoMajor: r.ProtoMajor, ProtoMinor: r.ProtoMinor,
		Host: r.Host, RemoteAddr: r.RemoteAddr, TLS: r.TLS, Body: http.NoBody, Header: http.Header{"User-Agent": r.Header["User-Agent"]}}
	rc := &readConn{Conn: conn, in: buffered.Reader, upgrade: common.WithContext(ctx), cancel: cancel}
	if !s.readConns.add(rc) {
		rc.cut()
		return nil
	}
	s.connections.Add(1) // net/http has stopped counting it
	go func() {
		defer s.readConns.remove(rc)
		defer s.connections.Add(-1)
		defer rc.cut()
		s.serveReads(rc)
	}()
	return nil
}

// serveReads confirms the upgrade, and serves requests until the connection or the server ends.
func (s *Server) serveReads(rc *readConn) {
	_, err := io.WriteString(rc, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+readwire.Protocol+"\r\n\r\n")
	w := &compactWriter{conn: rc, header: http.Header{}}
	// The deadline is set first, so that it cannot replace the one of a shutdown.
	for err == nil && rc.SetReadDeadline(time.Now().Add(keepAliveTimeout)) == nil && s.closing.Err() == nil {
		var r readwire.Request
		if r, err = readwire.ReadRequest(rc.in); err == nil {
			err = w.serve(s.engine, rc.restRequest(r))
		}
	}
	if object.IsKind(err, object.KindInvalid) {
		s.log.Debug("closing a connection", "remote", rc.upgrade.RemoteAddr, "error", err)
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
func (cs *readConns) add(rc *readConn) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.closed {
		return false
	}
	if cs.all == nil {
		cs.all = map[*readConn]struct{}{}
	}
	cs.all[rc] = struct{}{}
	cs.serving.Add(1)
	return true
}

func (cs *readConns) remove(rc *readConn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.all, rc)
	cs.serving.Done()
}

// closeIdle refuses further connections, and ends the waits for requests.
func (cs *readConns) closeIdle() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.closed = true
	for rc := range cs.all {
		_ = rc.SetReadDeadline(time.Now()) // it fails only on a closed connection
	}
}

// wait follows closeIdle, and waits for the requests in flight. It cuts their connections if ctx
// ends first.
func (cs *readConns) wait(ctx context.Context) error {
	done := make(chan struct{})
	go func() { cs.serving.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	var err error
	for rc := range cs.all {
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
	conn   io.Writer
	header http.Header
	status int
	begun  bool
	left   int64 // bytes of the body
	err    error
}

var errBrokenResponse = object.Errorf(object.KindInternal, "the response does not have its declared length, or cannot be encoded")

// serve responds to one request. After an error the connection is unusable.
func (w *compactWriter) serve(h http.Handler, r *http.Request) (err error) {
	clear(w.header)
	w.status, w.begun = http.StatusOK, false
	defer func() {
		if recover() != nil { // http.ErrAbortHandler; Server.run recovers and logs the others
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
		length, err := strconv.ParseInt(first(w.header["Content-Length"]), 10, 64)
		var ok bool
		if head, ok = (readwire.Response{Status: w.status, Length: length, Header: w.header}).Append(buf[:0]); err != nil || !ok {
			w.err = errBrokenResponse
		}
		w.begun, w.left = true, length
	}
	if w.left -= int64(len(b)); w.left < 0 {
		w.err = errBrokenResponse
	}
	rest := b
	if head != nil && len(b) <= coalesced {
		head, rest = append(head, b...), nil
	}
	for _, part := range [][]byte{head, rest} {
		if w.err == nil && len(part) > 0 {
			_, w.err = w.conn.Write(part)
		}
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(b), nil
}
