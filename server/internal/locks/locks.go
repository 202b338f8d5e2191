// Package locks serves file locks and client leases.
package locks

import (
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	CancelLock(ctx context.Context, ino object.InodeID) (granted bool, err error)
	CloseLease(ctx context.Context, s object.ClientID) error
	FenceSession(ctx context.Context, s object.ClientID, through uint64) error
	Lock(ctx context.Context, ino object.InodeID, l object.Lock, wait time.Duration) (replication.LockAnswer, error)
	LockRecalls(ctx context.Context, s object.ClientID, wait time.Duration) ([]uint32, error)
	OpenLease(ctx context.Context, s object.ClientID) (time.Duration, error)
	RenewLease(ctx context.Context, s object.ClientID) (time.Duration, error)
	TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (conflict *object.Lock, err error)
	Unlock(ctx context.Context, ino object.InodeID, l object.Lock) error
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node    Node
	IO      *rest.IO
	Closing context.Context // ends when the shutdown begins
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("POST", "/fs/inodes/:inode/locks", rest.Counted, rest.Read|rest.Scoped, s.lock)
	handle("POST", "/fs/inodes/:inode/locks/wait", rest.Streaming, rest.Read|rest.Scoped, s.waitForLock)
	handle("POST", "/fs/inodes/:inode/locks/cancel", rest.Urgent, rest.Read|rest.Scoped, rest.With(rest.Inode, s.cancelLock))
	handle("GET", "/fs/inodes/:inode/locks", rest.Counted, rest.Read|rest.Scoped, rest.WithPair(lockInQuery, s.testLock))
	handle("DELETE", "/fs/inodes/:inode/locks", rest.Urgent, rest.Read|rest.Scoped, rest.WithPair(lockInQuery, s.unlock))
	handle("POST", "/fs/sessions/:session", rest.Urgent, rest.Member, rest.With(rest.Session, s.lease))
	handle("PUT", "/fs/sessions/:session", rest.Urgent, rest.Member, rest.With(rest.Session, s.lease))
	handle("DELETE", "/fs/sessions/:session", rest.Urgent, rest.Member, rest.With(rest.Session, s.closeLease))
	handle("POST", "/fs/sessions/:session/fence", rest.Counted, rest.Member, rest.With(rest.Session, s.fence))
	handle("GET", "/fs/sessions/:session/recalls", rest.Streaming, rest.Read|rest.Scoped, s.recalls)
}

// lease is POST /fs/sessions/:session, which registers a session, and PUT, which renews it.
func (s *Service) lease(c *gin.Context, session object.ClientID) error {
	op, do := "renew session", s.Node.RenewLease
	if c.Request.Method == http.MethodPost {
		op, do = "register session", s.Node.OpenLease
	}
	d, err := do(c.Request.Context(), session)
	if err != nil {
		return object.WithOp(err, op, "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Lease{LeaseMS: d.Milliseconds()})
}

// closeLease is DELETE /fs/sessions/:session.
func (s *Service) closeLease(c *gin.Context, session object.ClientID) error {
	err := s.Node.CloseLease(c.Request.Context(), session)
	return s.IO.NoContent(c, object.WithOp(err, "close session", "", ""))
}

// fence is POST /fs/sessions/:session/fence?through=.
func (s *Service) fence(c *gin.Context, session object.ClientID) error {
	through, err := httpx.IntParam(rest.Query(c), "through", 0, 1, math.MaxInt64)
	if err == nil {
		err = s.Node.FenceSession(c.Request.Context(), session, uint64(through))
	}
	return s.IO.NoContent(c, object.WithOp(err, "fence session", "", ""))
}

// recalls is GET /fs/sessions/:session/recalls?wait_ms=.
func (s *Service) recalls(c *gin.Context) error {
	session, err := rest.Session(c)
	if err != nil {
		return err
	}
	q := rest.Query(c)
	wait, err := httpx.IntParam(q, "wait_ms", 0, 0, time.Second.Milliseconds())
	if err != nil {
		return err
	}
	markers, err := s.Node.LockRecalls(c.Request.Context(), session, time.Duration(wait)*time.Millisecond)
	if err != nil {
		return object.WithOp(err, "await lock recalls", "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.LockRecalls{Markers: markers})
}

// lockRequest parses the request of POST .../locks and .../locks/wait.
func (s *Service) lockRequest(c *gin.Context) (ctx context.Context, ino object.InodeID, l object.Lock, wait time.Duration, err error) {
	if ino, err = rest.Inode(c); err != nil {
		return
	}
	var in api.LockRequest
	if ctx, in, err = rest.JSONMutation[api.LockRequest](c, s.IO); err != nil {
		return
	}
	if in.WaitMS < 0 || in.WaitMS > replication.MaxLockWait.Milliseconds() {
		err = object.Errorf(object.KindInvalid, "wait_ms is %d: give at most %d, and repeat the request to wait longer", in.WaitMS, replication.MaxLockWait.Milliseconds())
		return
	}
	if l, err = in.Object(); err != nil {
		return
	}
	t, err := rest.ParseToken(c.Request.Header)
	l.Session = t.Session
	return ctx, ino, l, time.Duration(in.WaitMS) * time.Millisecond, err
}

// lock is POST /fs/inodes/:inode/locks.
func (s *Service) lock(c *gin.Context) error {
	ctx, ino, l, wait, err := s.lockRequest(c)
	if err == nil && wait > 0 {
		err = object.Errorf(object.KindInvalid, "wait_ms applies only to /locks/wait")
	}
	if err != nil {
		return err
	}
	a, err := s.Node.Lock(ctx, ino, l, 0)
	return s.writeResult(c, l.Session, a, err, "lock")
}

// waitForLock is POST /fs/inodes/:inode/locks/wait.
func (s *Service) waitForLock(c *gin.Context) error {
	ctx, ino, l, wait, err := s.lockRequest(c)
	if err == nil && wait == 0 {
		err = object.Errorf(object.KindInvalid, "wait_ms is missing: give 1 to %d", replication.MaxLockWait.Milliseconds())
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.Closing, cancel)()
	a, err := s.Node.Lock(ctx, ino, l, wait)
	if err != nil && s.Closing.Err() != nil {
		err = object.Errorf(object.KindUnavailable, "the node is stopping: try another node")
	}
	return s.writeResult(c, l.Session, a, err, "lock")
}

// writeResult responds with the result of a lock request. A conflicting lock shows its session only
// to that session, because the ID is enough to end it and to use up its tokens.
func (s *Service) writeResult(c *gin.Context, session object.ClientID, a replication.LockAnswer, err error, op string) error {
	if err != nil {
		return object.WithOp(err, op, "", "")
	}
	out := api.LockAnswer{Granted: a.Granted}
	if a.Conflict != nil {
		l := *a.Conflict
		if l.Session != session {
			l.Session = object.ClientID{}
		}
		conflict := api.LockOf(l)
		out.Conflict = &conflict
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// cancelLock is POST /fs/inodes/:inode/locks/cancel.
func (s *Service) cancelLock(c *gin.Context, ino object.InodeID) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	granted, err := s.Node.CancelLock(ctx, ino)
	return s.writeResult(c, object.ClientID{}, replication.LockAnswer{Granted: granted}, err, "cancel lock")
}

// lockInQuery reads the inode and the lock of a path and a query.
func lockInQuery(c *gin.Context) (ino object.InodeID, l object.Lock, err error) {
	if ino, err = rest.Inode(c); err != nil {
		return
	}
	q := rest.Query(c)
	var in api.Lock
	if err = in.Class.UnmarshalText([]byte(q.Get("class"))); err != nil {
		return
	}
	if in.Owner, err = strconv.ParseUint(q.Get("owner"), 10, 64); err != nil {
		return ino, l, object.Errorf(object.KindInvalid, "owner=%q is not a 64-bit number", q.Get("owner"))
	}
	if in.First, err = httpx.IntParam(q, "first", 0, 0, object.LastByte); err != nil {
		return
	}
	if in.Last, err = httpx.IntParam(q, "last", object.LastByte, 0, object.LastByte); err != nil {
		return
	}
	if in.Exclusive, err = httpx.BoolParam(q, "exclusive"); err != nil {
		return
	}
	in.Session = q.Get("session")
	l, err = in.Object()
	return ino, l, err
}

// testLock is GET /fs/inodes/:inode/locks.
func (s *Service) testLock(c *gin.Context, ino object.InodeID, l object.Lock) error {
	conflict, err := s.Node.TestLock(c.Request.Context(), ino, l)
	return s.writeResult(c, l.Session, replication.LockAnswer{Granted: conflict == nil, Conflict: conflict}, err, "test lock")
}

// unlock is DELETE /fs/inodes/:inode/locks.
func (s *Service) unlock(c *gin.Context, ino object.InodeID, l object.Lock) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	err = s.Node.Unlock(ctx, ino, l)
	return s.IO.NoContent(c, object.WithOp(err, "unlock", "", ""))
}
