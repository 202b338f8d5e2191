package server

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lockAPI serves file locks and client leases.
type lockAPI struct{ *Server }

// lease is how the session of a path is registered or renewed.
func (s lockAPI) lease(c *gin.Context, op string, do func(context.Context, object.ClientID) (time.Duration, error)) error {
	session, err := object.ParseClientID(c.Param("session"))
	if err != nil {
		return err
	}
	d, err := do(c.Request.Context(), session)
	if err != nil {
		return object.WithOp(err, op, "", "")
	}
	return s.writeJSON(c, http.StatusOK, api.Lease{LeaseMS: d.Milliseconds()})
}

// openLease is POST /fs/sessions/:session.
func (s lockAPI) openLease(c *gin.Context) error {
	return s.lease(c, "register session", s.lockStore.OpenLease)
}

// renewLease is PUT /fs/sessions/:session.
func (s lockAPI) renewLease(c *gin.Context) error {
	return s.lease(c, "renew session", s.lockStore.RenewLease)
}

// closeLease is DELETE /fs/sessions/:session.
func (s lockAPI) closeLease(c *gin.Context) error {
	session, err := object.ParseClientID(c.Param("session"))
	if err != nil {
		return err
	}
	if err := s.lockStore.CloseLease(c.Request.Context(), session); err != nil {
		return object.WithOp(err, "close session", "", "")
	}
	return s.noContent(c)
}

// recalls is GET /fs/sessions/:session/recalls?wait_ms=.
func (s lockAPI) recalls(c *gin.Context) error {
	if readsSome(c) { // counted with renewals, so that these polls take no stream from a waiter
		defer s.renewals.Add(-1)
		if err := s.countRestricted(&s.renewals, "polls"); err != nil {
			return err
		}
	}
	session, err := object.ParseClientID(c.Param("session"))
	if err != nil {
		return err
	}
	q, err := query(c)
	if err != nil {
		return err
	}
	wait, err := httpx.IntParam(q, "wait_ms", 0, 0, time.Second.Milliseconds())
	if err != nil {
		return err
	}
	markers, err := s.lockStore.LockRecalls(c.Request.Context(), session, time.Duration(wait)*time.Millisecond)
	if err != nil {
		return object.WithOp(err, "await lock recalls", "", "")
	}
	return s.writeJSON(c, http.StatusOK, api.LockRecalls{Markers: markers})
}

// lockRequest reads what POST .../locks and .../locks/wait ask for.
func (s lockAPI) lockRequest(c *gin.Context) (ctx context.Context, ino object.InodeID, l object.Lock, wait time.Duration, err error) {
	if ino, err = inodeParam(c); err != nil {
		return
	}
	var in api.LockRequest
	if ctx, in, err = request[api.LockRequest](c, s.Server); err != nil {
		return
	}
	if in.WaitMS < 0 || in.WaitMS > replication.MaxLockWait.Milliseconds() {
		err = object.Errorf(object.KindInvalid, "wait_ms is %d: give at most %d, and repeat the request to wait longer", in.WaitMS, replication.MaxLockWait.Milliseconds())
		return
	}
	if l, err = in.Object(); err != nil {
		return
	}
	t, err := token(c.Request.Header)
	l.Session = t.Session
	return ctx, ino, l, time.Duration(in.WaitMS) * time.Millisecond, err
}

// lock is POST /fs/inodes/:inode/locks.
func (s lockAPI) lock(c *gin.Context) error {
	ctx, ino, l, wait, err := s.lockRequest(c)
	if err == nil && wait > 0 {
		err = object.Errorf(object.KindInvalid, "wait_ms applies only to /locks/wait")
	}
	if err != nil {
		return err
	}
	a, err := s.lockStore.Lock(ctx, ino, l, 0)
	return s.lockAnswer(c, l.Session, a, err, "lock")
}

// waitForLock is POST /fs/inodes/:inode/locks/wait.
func (s lockAPI) waitForLock(c *gin.Context) error {
	if scopeOf(c) != nil { // one bucket is enough to come here, and the streams are everybody's
		defer s.waits.Add(-1)
		if err := s.countRestricted(&s.waits, "lock waits"); err != nil {
			return err
		}
	}
	ctx, ino, l, wait, err := s.lockRequest(c)
	if err == nil && wait == 0 {
		err = object.Errorf(object.KindInvalid, "wait_ms is missing: give 1 to %d", replication.MaxLockWait.Milliseconds())
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.closing, cancel)()
	a, err := s.lockStore.Lock(ctx, ino, l, wait)
	if err != nil && s.closing.Err() != nil {
		err = object.Errorf(object.KindUnavailable, "the node is stopping: try another node")
	}
	return s.lockAnswer(c, l.Session, a, err, "lock")
}

// lockAnswer tells a session what came of its question. A lock in the way has its session's id for that one alone: who
// knows the id can end the session, and use up its tokens.
func (s lockAPI) lockAnswer(c *gin.Context, session object.ClientID, a replication.LockAnswer, err error, op string) error {
	if err != nil {
		return object.WithOp(err, op, "", "")
	}
	out := api.LockAnswer{Granted: a.Granted}
	if a.Conflict != nil {
		l := *a.Conflict
		if l.Session != session {
			l.Session = object.ClientID{}
		}
		told := api.LockOf(l)
		out.Conflict = &told
	}
	return s.writeJSON(c, http.StatusOK, out)
}

// cancelLock is POST /fs/inodes/:inode/locks/cancel.
func (s lockAPI) cancelLock(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	granted, err := s.lockStore.CancelLock(ctx, ino)
	return s.lockAnswer(c, object.ClientID{}, replication.LockAnswer{Granted: granted}, err, "cancel lock")
}

// lockInQuery reads the inode and the lock of a path and a query.
func lockInQuery(c *gin.Context) (ino object.InodeID, l object.Lock, err error) {
	if ino, err = inodeParam(c); err != nil {
		return
	}
	q, err := query(c)
	if err != nil {
		return
	}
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
func (s lockAPI) testLock(c *gin.Context) error {
	ino, l, err := lockInQuery(c)
	if err != nil {
		return err
	}
	conflict, err := s.lockStore.TestLock(c.Request.Context(), ino, l)
	return s.lockAnswer(c, l.Session, replication.LockAnswer{Granted: conflict == nil, Conflict: conflict}, err, "test lock")
}

// unlock is DELETE /fs/inodes/:inode/locks.
func (s lockAPI) unlock(c *gin.Context) error {
	ino, l, err := lockInQuery(c)
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	if err := s.lockStore.Unlock(ctx, ino, l); err != nil {
		return object.WithOp(err, "unlock", "", "")
	}
	return s.noContent(c)
}
