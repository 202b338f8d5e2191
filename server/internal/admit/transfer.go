package admit

import (
	"net/http"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/internal/conns"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// smallBody fits the buffers of a connection, so it seldom waits for its client. A request with a larger
// one is a transfer.
const smallBody = object.MaxInline

// Unmetered says that the rest of the request moves no file data, which alone counts against a rate.
func (r *Request) Unmetered() {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.unmetered = true
	}
}

// BeforeRead precedes each read of the body, and returns how many of n bytes to ask for.
func (r *Request) BeforeRead(n int) int {
	if r == nil || r.http.ContentLength >= 0 && r.http.ContentLength <= smallBody {
		return n
	}
	return r.transfer(n)
}

// transfer prepares to wait for the client, and returns how many of n bytes to move at once.
func (r *Request) transfer(n int) int {
	fair.Yield(r)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.slow == nil && r.held > 0 {
		r.slow = time.AfterFunc(slowAfter, func() { r.keepOfSlot(1) })
	}
	if r.limiter == nil || r.onCredit || r.unmetered {
		return n
	}
	return min(n, r.limiter.piece())
}

// Moved counts bytes of a body, and waits for as long as the user's rate demands.
func (r *Request) Moved(n int) {
	if r == nil {
		return
	}
	if pause := r.charge(int64(n)); pause > 0 {
		_ = wait.Sleep(r, min(pause, maxPause)) // if the client has left, the next read or write fails
	}
}

func (r *Request) charge(n int64) (pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unmetered || r.class == Urgent {
		return 0
	}
	// A change of the limits also applies to transfers that are running.
	if r.moved += n; r.moved > smallBody && (r.limiter != nil || r.moved>>20 != (r.moved-n)>>20) {
		r.limiter = r.c.limiterOf(r.caller)
	}
	if r.limiter != nil {
		if r.onCredit && r.moved > wholeOnCredit && r.limiter.isOverdrawn() {
			r.onCredit = false
		}
		pause = r.limiter.chargeBytes(n, r.onCredit)
	}
	if r.moved <= smallBody {
		return 0 // the user's next request is refused instead
	}
	return pause
}

// writer passes a response through its Request.
type writer struct {
	gin.ResponseWriter
	r *Request
}

// Unwrap is for http.ResponseController.
func (w *writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *writer) WriteHeaderNow() {
	if w.Written() {
		return
	}
	w.r.mu.Lock()
	l := w.r.limiter
	w.r.mu.Unlock()
	if l != nil && w.r.caller.ReportPace {
		w.Header()[credit.Header] = []string{l.pace().String()}
	}
	w.ResponseWriter.WriteHeaderNow()
}

func (w *writer) Write(b []byte) (written int, err error) {
	for {
		n := len(b) - written
		if w.Size()+n > smallBody {
			n = w.r.transfer(n)
		}
		w.r.Moved(n)
		n, err = w.send(b[written : written+n])
		if written += n; err != nil || written == len(b) {
			return written, err
		}
	}
}

// send writes a piece of the body, and lets the connection send the first together with the header.
func (w *writer) send(b []byte) (int, error) {
	if !w.Written() && w.r.http.Proto == "HTTP/1.1" {
		conn := conns.Of(w.r.http.Context())
		conn.BeginBody(len(b))
		defer conn.BeginBody(0)
	}
	w.WriteHeaderNow()
	return w.ResponseWriter.Write(b)
}
