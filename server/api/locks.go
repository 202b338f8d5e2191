package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// LockClass is the class of a lock in JSON: "posix", "flock", "marker" or "database".
type LockClass object.LockClass

// MarshalText implements encoding.TextMarshaler.
func (l LockClass) MarshalText() ([]byte, error) {
	switch object.LockClass(l) {
	case object.LockPOSIX:
		return []byte("posix"), nil
	case object.LockFlock:
		return []byte("flock"), nil
	case object.LockMarker:
		return []byte("marker"), nil
	case object.LockDatabase:
		return []byte("database"), nil
	}
	return nil, object.Errorf(object.KindInternal, "lock class %d has no name", l)
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *LockClass) UnmarshalText(b []byte) error {
	switch string(b) {
	case "posix":
		*l = LockClass(object.LockPOSIX)
	case "flock":
		*l = LockClass(object.LockFlock)
	case "marker":
		*l = LockClass(object.LockMarker)
	case "database":
		*l = LockClass(object.LockDatabase)
	default:
		return object.Errorf(object.KindInvalid, `%q is not a lock class (posix or flock)`, b)
	}
	return nil
}

// Lock is one advisory lock.
type Lock struct {
	Class     LockClass `json:"class"`
	Session   string    `json:"session,omitempty"` // in a response, the lock's session, if that is the caller's
	Owner     uint64    `json:"owner,string"`
	Exclusive bool      `json:"exclusive,omitempty"`
	First     int64     `json:"first"` // the offset of the first byte
	Last      int64     `json:"last"`  // the offset of the last byte; 2^63-1 means the end of the file
	PID       uint32    `json:"pid,omitempty"`
}

// LockOf converts a lock to its JSON form.
func LockOf(l object.Lock) Lock {
	w := Lock{Class: LockClass(l.Class), Owner: l.Owner, Exclusive: l.Exclusive, First: l.First, Last: l.Last, PID: l.PID}
	if !l.Session.IsZero() {
		w.Session = l.Session.String()
	}
	return w
}

// Object is the inverse of LockOf.
func (l Lock) Object() (out object.Lock, err error) {
	out = object.Lock{Class: object.LockClass(l.Class), Owner: l.Owner, Exclusive: l.Exclusive, First: l.First, Last: l.Last, PID: l.PID}
	if l.Session != "" {
		if out.Session, err = object.ParseClientID(l.Session); err != nil {
			return out, err
		}
	}
	return out, out.Check()
}

// LockRequest is the body of POST /fs/inodes/INODE/locks and its /wait. First defaults to 0, and
// Last to the end of the file.
type LockRequest struct {
	Lock
	First  *int64 `json:"first,omitempty"` // First and Last override those of Lock
	Last   *int64 `json:"last,omitempty"`
	WaitMS int64  `json:"wait_ms,omitempty"` // only for /wait
}

// LockRequestOf returns the request for a lock. A wait of 0 does not block.
func LockRequestOf(l object.Lock, wait time.Duration) LockRequest {
	return LockRequest{Lock: LockOf(l), First: &l.First, Last: &l.Last, WaitMS: wait.Milliseconds()}
}

// Object returns the requested lock, or fails with KindInvalid.
func (r LockRequest) Object() (object.Lock, error) {
	l := r.Lock
	l.First, l.Last = 0, object.LastByte
	if r.First != nil {
		l.First = *r.First
	}
	if r.Last != nil {
		l.Last = *r.Last
	}
	return l.Object()
}

// LockAnswer says whether a lock was, or would be, granted. If not, it has a conflicting lock.
type LockAnswer struct {
	Granted  bool  `json:"granted"`
	Conflict *Lock `json:"conflict,omitempty"`
}

// Lease is the time for which a client lease lasts without a renewal.
type Lease struct {
	LeaseMS int64 `json:"lease_ms"`
}

// OpenLease starts this session's client lease, which locks need, and returns its duration. Renew
// it within that time, measured from before the call. Otherwise the cluster ends the session as soon as
// another one wants its locks, or after a day. Its mutations then fail with KindSessionEnded.
func (c *Client) OpenLease(ctx context.Context) (time.Duration, error) {
	return c.lease(ctx, "register session", http.MethodPost)
}

// RenewLease restarts the client lease at some moment during the call. It fails with
// KindSessionEnded if the session has ended.
func (c *Client) RenewLease(ctx context.Context) (time.Duration, error) {
	return c.lease(ctx, "renew session", http.MethodPut)
}

// CloseLease ends the session. Its further mutations fail.
func (c *Client) CloseLease(ctx context.Context) error {
	return c.doJSON(ctx, &call{op: "close session", method: http.MethodDelete, path: "/fs/sessions/" + c.session.Load().id}, nil)
}

func (c *Client) lease(ctx context.Context, op, method string) (time.Duration, error) {
	var out Lease
	err := c.doJSON(ctx, &call{op: op, method: method, path: "/fs/sessions/" + c.session.Load().id}, &out)
	return time.Duration(out.LeaseMS) * time.Millisecond, err
}

// LockRecalls is the response to GET /fs/sessions/SESSION/recalls.
type LockRecalls struct {
	Markers []uint32 `json:"markers,omitempty"` // the PID of each
}

// LockRecalls returns the numbers of this session's markers whose cached locks another owner wants.
// It waits up to wait, which may be a second at most, for one. See object.LockMarker.
func (c *Client) LockRecalls(ctx context.Context, wait time.Duration) ([]uint32, error) {
	var out LockRecalls
	err := c.doJSON(ctx, &call{op: "await lock recalls", method: http.MethodGet, path: "/fs/sessions/" + c.session.Load().id + "/recalls",
		query: url.Values{"wait_ms": {strconv.FormatInt(wait.Milliseconds(), 10)}}}, &out)
	return out.Markers, err
}

// Locking is one request for a lock. It may be sent several times, and the cluster gives it one
// outcome. It is not safe for concurrent use. The caller must call Done.
type Locking struct {
	c     *Client
	ino   object.InodeID
	lock  object.Lock
	kept  *Kept
	began time.Time     // of kept
	most  time.Duration // that it waits under one token
}

// maxLockToken is how long one waits under one token. As long as a token is in use the
// cluster keeps the results of all later mutations of its session.
const maxLockToken = time.Minute

// Locking prepares a request for a lock in this client's session. l.Session is ignored.
func (c *Client) Locking(ino object.InodeID, l object.Lock) *Locking {
	k := &Locking{c: c, ino: ino, lock: l, most: maxLockToken}
	k.begin()
	return k
}

func (l *Locking) begin() {
	_, l.kept = l.c.Keep(context.Background())
	l.began = time.Now()
}

const lockWaitPath = "/locks/wait"

// maxLockPoll is the longest that one request waits for a lock.
const maxLockPoll = 10 * time.Second

// Try requests the lock without waiting. Call it at most once, and not after Wait. If the lock is
// not granted, conflict is a conflicting lock. It fails with KindPrecondition before OpenLease, or
// with KindSessionEnded, KindNoLocks or KindStale. After KindTimeout or KindUnavailable, Cancel
// determines the outcome.
func (l *Locking) Try(ctx context.Context) (granted bool, conflict *object.Lock, err error) {
	return l.ask(ctx, "/locks", LockRequestOf(l.lock, 0))
}

// Wait requests the lock, and waits a few seconds for conflicting locks. If it is not granted, call
// Wait again, or Cancel. It fails as Try does, or with KindDeadlock, which needs no Cancel.
func (l *Locking) Wait(ctx context.Context) (granted bool, err error) {
	if time.Since(l.began) > l.most { // it goes on with another token, at the end of the queue
		if granted, err := l.Cancel(ctx); granted || err != nil {
			return granted, err
		}
		l.Done()
		l.begin()
	}
	wait := min(maxLockPoll, l.c.opts.AnswerTimeout/2) // a node that hangs is told from one that waits
	granted, _, err = l.ask(ctx, lockWaitPath, LockRequestOf(l.lock, wait))
	return granted, err
}

func (l *Locking) ask(ctx context.Context, path string, body any) (granted bool, conflict *object.Lock, err error) {
	k, err := inodeCall("lock", http.MethodPost, l.ino, path, nil).withJSON(body)
	if err != nil {
		return false, nil, err
	}
	if path == lockWaitPath {
		k.target = 0 // it may outlast hintTimeout
	}
	var out LockAnswer
	if err := l.c.doJSON(context.WithValue(ctx, keptKey{}, l.kept), k, &out); err != nil {
		return false, nil, err
	}
	if out.Conflict != nil {
		o, err := out.Conflict.Object()
		return out.Granted, &o, err
	}
	return out.Granted, nil, nil
}

// Unlock releases the owner's locks in the range. The request can then be used only for Cancel, if
// an error has left the outcome indeterminate.
func (l *Locking) Unlock(ctx context.Context) error {
	return l.c.doJSON(context.WithValue(ctx, keptKey{}, l.kept), inodeCall("unlock", http.MethodDelete, l.ino, "/locks", lockQuery(l.lock)), nil)
}

// Cancel ends the request, and reports whether it took effect. If not, it never will. After an
// error the outcome is still indeterminate, so call Cancel again.
func (l *Locking) Cancel(ctx context.Context) (granted bool, err error) {
	var out LockAnswer
	err = l.c.doJSON(context.WithValue(ctx, keptKey{}, l.kept), inodeCall("cancel lock", http.MethodPost, l.ino, "/locks/cancel", nil), &out)
	return out.Granted, err
}

// Done lets the cluster forget the request's outcome.
func (l *Locking) Done() { l.kept.Done() }

// Unlock releases the locks that an owner in this client's session has in a range.
func (c *Client) Unlock(ctx context.Context, ino object.InodeID, l object.Lock) error {
	return c.doJSON(ctx, inodeCall("unlock", http.MethodDelete, ino, "/locks", lockQuery(l)), nil)
}

// TestLock returns a lock that conflicts with l for an owner in this client's session, or nil if
// there is none.
func (c *Client) TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (*object.Lock, error) {
	q := lockQuery(l)
	q.Set("session", c.session.Load().id)
	if l.Exclusive {
		q.Set("exclusive", "")
	}
	var out LockAnswer
	if err := c.doJSON(ctx, inodeCall("test lock", http.MethodGet, ino, "/locks", q), &out); err != nil || out.Conflict == nil {
		return nil, err
	}
	o, err := out.Conflict.Object()
	return &o, err
}

func lockQuery(l object.Lock) url.Values {
	class, _ := LockClass(l.Class).MarshalText() // "" is refused by the server
	return url.Values{"class": {string(class)}, "owner": {strconv.FormatUint(l.Owner, 10)},
		"first": {strconv.FormatInt(l.First, 10)}, "last": {strconv.FormatInt(l.Last, 10)}}
}
