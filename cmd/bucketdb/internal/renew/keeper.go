// Package renew keeps a client's temporary credentials valid, from a stored login or a token file.
package renew

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// tick is how often a keeper reads the wall clock, which goes on while the machine sleeps. It is
	// also the least time between renewals.
	tick = time.Second
	// renewAfter bounds the age at which a session is renewed, since providers end idle logins.
	renewAfter = 15 * time.Minute
	// attemptTimeout bounds one renewal.
	attemptTimeout = 30 * time.Second
	// After a failure the delay doubles up to maxDelay, or to maxRefusedDelay after a refusal. A
	// changed file ends it.
	maxDelay, maxRefusedDelay = 8 * time.Second, time.Minute
	// A refusal of a session is forgotten after so long without another.
	refusalKept = 4 * maxDelay
)

// Term is a session with its times by this machine's wall clock.
type Term struct {
	Session api.Session `json:"session"`
	RenewAt time.Time   `json:"renew_at"`
	Expires time.Time   `json:"expires"`
}

// TermOf returns the term of a session that was requested at a time.
func TermOf(s api.Session, requested time.Time) Term {
	life, requested := time.Duration(s.ExpiresIn*float64(time.Second)), requested.Round(0)
	return Term{Session: s, RenewAt: requested.Add(min(life/2, renewAfter)), Expires: requested.Add(life)}
}

func (t Term) valid() bool { return time.Now().Before(t.Expires) }
func (t Term) due() bool   { return !time.Now().Before(t.RenewAt) }

// Source is where a keeper gets sessions.
type Source interface {
	// Path names the file from which it reads.
	Path() string
	// Next returns a term that replaces one, which may be zero. With an error it may still return one.
	Next(ctx context.Context, current Term) (Term, error)
}

// Options configure a Keeper.
type Options struct {
	Source Source
	Log    *slog.Logger
	// Patient makes every failure to renew an outage (KindUnavailable) instead of a refusal. A mount
	// then keeps its unsent data, and continues after a new login.
	Patient bool
	// Resumed lets a patient keeper start without a session, whatever the cause: its mount is in use.
	Resumed bool
}

// Keeper authorizes requests with a session that it renews in the background. The file's filesystem
// may hang, so a request waits only if there is no valid session. It is safe for concurrent use.
type Keeper struct {
	Options
	wake       wait.Signal
	stop, done chan struct{}

	mu        sync.Mutex // guards the fields below
	term      Term
	sign      func(*http.Request) error
	changedAt time.Time
	refusals  int // of term, each of a request that was sent after the one before
	refusedAt time.Time
	replaced  bool // term replaces one that was refused

	attempted   chan struct{} // closed and replaced after each attempt
	attemptedAt time.Time
	file        os.FileInfo   // as the last attempt found it, or nil
	failure     error         // of the last attempt
	delay       time.Duration // after that attempt
	stranded    bool          // it was logged that there is no valid session
}

// Start gets the first session. A patient keeper also starts while no node responds.
func Start(o Options) (*Keeper, error) {
	k := &Keeper{Options: o, wake: wait.NewSignal(), stop: make(chan struct{}), done: make(chan struct{}), attempted: make(chan struct{})}
	k.attempt()
	if k.sign == nil && !(k.Patient && (k.Resumed || isTransient(k.failure))) {
		return nil, k.failure
	}
	go k.run()
	return k, nil
}

// Close ends the renewals. It waits for one that is under way, whose refresh token must be stored.
func (k *Keeper) Close() {
	close(k.stop)
	select {
	case <-k.done:
	case <-time.After(attemptTimeout):
	}
}

// Session returns the current session.
func (k *Keeper) Session() api.Session {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.term.Session
}

// Authorize is api.ClientOptions.Authorize.
func (k *Keeper) Authorize(r *http.Request) error {
	sign, err := k.signer(r.Context())
	if err != nil {
		return err
	}
	return sign(r)
}

// Reauthorize is api.ClientOptions.Reauthorize. A refusal starts a renewal. It may be the mistake of
// one node or proxy, so the session stays in use. Each further refusal suspends it for a while.
func (k *Keeper) Reauthorize(ctx context.Context, sent time.Time) bool {
	k.mu.Lock()
	if sent.After(k.changedAt) && !sent.Before(k.refusedAt) {
		if sent.Sub(k.refusedAt) >= refusalKept { // however long the request took
			k.refusals = 0
		}
		k.refusals, k.refusedAt = k.refusals+1, time.Now()
		if k.replaced && sent.Sub(k.changedAt) < tick {
			k.refusals++
			k.fail(object.Errorf(object.KindUnauthenticated, "the node refuses credentials that were just issued: check its clock"))
		}
	}
	once, attempted := k.refusals == 1 && k.attemptedAt.Before(k.refusedAt), k.attempted
	k.mu.Unlock()
	if once {
		k.wake.Notify()
		select {
		case <-attempted:
		case <-time.After(2 * tick): // the provider may hang
		case <-ctx.Done():
		}
	}
	_, err := k.signer(ctx)
	return ctx.Err() == nil && !object.IsKind(err, object.KindUnauthenticated) // the next attempt reports an outage
}

// signer returns what signs with a valid session. Without one, it waits for an attempt to get one.
func (k *Keeper) signer(ctx context.Context) (func(*http.Request) error, error) {
	for {
		k.mu.Lock()
		usable, sign, failure, attempted := k.usable(), k.sign, k.failure, k.attempted
		k.mu.Unlock()
		if usable {
			return sign, nil
		}
		if failure == nil {
			k.wake.Notify()
			select {
			case <-attempted:
				continue
			case <-ctx.Done():
				failure = ctx.Err()
			}
		}
		kind := object.KindUnauthenticated
		if k.Patient || isTransient(failure) {
			kind = object.KindUnavailable
		}
		return nil, object.Errorf(kind, "the credentials have ended and cannot be renewed: %w", failure)
	}
}

func (k *Keeper) refused() bool { return k.refusals > 0 && time.Since(k.refusedAt) < refusalKept }

func (k *Keeper) usable() bool {
	suspended := k.refusals > 1 && time.Since(k.refusedAt) < min(time.Duration(k.refusals)*tick, maxDelay)
	return !suspended && k.term.valid()
}

func isTransient(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindOverload, object.KindCanceled:
		return true
	}
	return false
}

func (k *Keeper) run() {
	defer close(k.done)
	for {
		select {
		case <-k.stop:
			return
		case <-k.wake:
		case <-time.After(tick):
		}
		if k.isDue() {
			k.attempt()
		}
	}
}

// isDue reports whether to attempt a renewal now, and logs the end of a session that was not renewed.
func (k *Keeper) isDue() bool {
	k.mu.Lock()
	wanted, failed, before := k.refused() || k.term.due(), k.failure != nil, k.file
	waited := time.Since(k.attemptedAt) >= max(k.delay, tick)
	if failed && !k.usable() && !k.stranded && k.Patient {
		k.stranded = true
		k.Log.Error("there are no valid credentials: calls wait as in an outage, and unsent data is kept unless the mount holds a lock, until 'bucketdb login' or a new token",
			"file", k.Source.Path(), "error", k.failure)
	}
	k.mu.Unlock()
	if !wanted || waited || !failed {
		return wanted && waited
	}
	now, err := os.Stat(k.Source.Path())
	return err == nil && (before == nil || !os.SameFile(before, now) || !before.ModTime().Equal(now.ModTime()))
}

// attempt asks the source once. Only one goroutine calls it at a time.
func (k *Keeper) attempt() {
	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()
	file, _ := os.Stat(k.Source.Path()) // Next reports an error
	current := k.term                   // no other goroutine changes it
	next, err := k.Source.Next(ctx, current)
	if was, is := current.Session.User, next.Session.User; was != "" && is != "" && is != was { // queued writes are the first user's
		next, err = Term{}, object.Errorf(object.KindUnauthenticated, "it is now for %s, but this process began as %s", is, was)
	}
	if err == nil && !next.valid() {
		err = object.Errorf(object.KindUnavailable, "the session expired before it arrived")
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.attemptedAt, k.file = time.Now(), file
	if next.valid() && next.Session.Token != current.Session.Token {
		k.term, k.sign, k.changedAt = next, next.Session.Credentials().Authorize(), time.Now()
		k.replaced, k.refusals = k.refused(), 0
		k.Log.Debug("using new temporary credentials", "user", next.Session.User, "access_key", next.Session.AccessKey, "expires", next.Expires)
	}
	if err != nil {
		k.fail(err)
	} else if k.failure != nil {
		k.failure, k.delay, k.stranded = nil, 0, false
		k.Log.Info("the credentials are renewed again", "user", next.Session.User)
	}
	close(k.attempted)
	k.attempted = make(chan struct{})
}

// fail records why there is no new session. The caller holds mu.
func (k *Keeper) fail(err error) {
	if k.sign != nil && (k.failure == nil || isTransient(k.failure) != isTransient(err)) { // else Start or Authorize reports it
		k.Log.Warn("cannot renew the credentials; if this persists, run 'bucketdb login' or replace the token",
			"file", k.Source.Path(), "expires", k.term.Expires, "error", err)
	}
	most := maxRefusedDelay
	if isTransient(err) || errors.Is(err, api.ErrNoVerdict) {
		most = maxDelay
	}
	k.failure, k.delay = err, min(max(2*k.delay, tick), most)
}
