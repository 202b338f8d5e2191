// Package compact serves connections that were upgraded to the encoding of package frames.
//
// Each message is served as the REST request that it stands for, with its own credentials, so
// authorization, limits, metrics and the audit log are those of that route.
package compact

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/internal/frames"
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
	all    map[*conn]struct{}
	closed bool
}

// Upgrade is GET /fs/reads.
func (s *Server) Upgrade(c *gin.Context) error {
	r := c.Request
	if r.Header.Get("Upgrade") != frames.Protocol || r.ContentLength != 0 {
		return object.Errorf(object.KindInvalid, "this request needs the header Upgrade: %s, and takes no body", frames.Protocol)
	}
	if !rest.MayUpgrade(r) {
		return object.Errorf(object.KindNotSupported, "an upgrade needs a direct HTTP connection to the node; use the other routes as they are")
	}
	c.Status(http.StatusSwitchingProtocols)
	hijacked, buffered, err := c.Writer.Hijack()
	if err != nil {
		return object.WithOp(err, "upgrade", "", "")
	}
	uc := newConn(hijacked, buffered.Reader, r)
	if !s.add(uc) {
		uc.cut()
		return nil
	}
	go func() {
		defer s.remove(uc)
		defer uc.cut()
		if err := uc.serve(s.Closing, s.Handler); object.IsKind(err, object.KindInvalid) {
			s.Log.Debug("closing a connection", "remote", uc.common.RemoteAddr, "error", err)
		}
	}()
	return nil
}

// add tracks a connection, unless the server is shutting down.
func (s *Server) add(uc *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if s.all == nil {
		s.all = map[*conn]struct{}{}
	}
	s.all[uc] = struct{}{}
	s.serving.Add(1)
	return true
}

func (s *Server) remove(uc *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, uc)
	s.serving.Done()
}

// CloseIdle refuses further connections, and ends the waits for requests.
func (s *Server) CloseIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for uc := range s.all {
		_ = uc.SetReadDeadline(time.Now()) // it fails only on a closed connection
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
	for uc := range s.all {
		go uc.cut() // closing TLS is a write, which may block
		err = object.WithOp(ctx.Err(), "shutdown", "", "")
	}
	return err
}
