package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// rereadEvery is how often a client that sends requests reads its credentials file.
	rereadEvery = time.Second
	// rotationGrace is how long requests wait for the file to change, once a key that worked is
	// refused: a rotation revokes the old key before the new one can be stored.
	rotationGrace = 3 * time.Second
	rotationPoll  = 20 * time.Millisecond
	// refusalMemory is the time after which a refusal is a new one, with a grace of its own.
	refusalMemory = 10 * time.Second
	// identifyTimeout bounds the question whose a new key is, so that a silent node is soon left. It
	// doubles with each failure, up to maxIdentifyTimeout.
	identifyTimeout    = time.Second
	maxIdentifyTimeout = 16 * time.Second
)

// credentialsFile authorizes requests with what a file contains now. It is safe for concurrent use.
// The file is read in the background, since its filesystem may hang or be this very mount.
type credentialsFile struct {
	path string
	log  *slog.Logger

	mu        sync.Mutex
	current   api.Credentials
	sign      func(*http.Request) error
	changedAt time.Time
	// refusedAt and lastRefusal are when the latest run of refusals of current began and ended, or zero.
	refusedAt, lastRefusal time.Time
	readAt                 time.Time
	reading                bool
	failing                bool // the last read failed, and was logged

	// These serve keepUser.
	client       *api.Client     // nil: any key is taken
	user         string          // "" until it is known
	askAgain     bool            // the question whose current is has failed
	foreign      api.Credentials // the last key that was another user's
	trialTimeout time.Duration   // not 0 while the file has a key whose user the cluster has yet to name
	stalled      bool            // requests wait for that name as in an outage, since current is refused
}

// trialKey marks the context of a request that is signed with a given key, and fails if that is refused.
type trialKey struct{}

func followCredentials(path string, first api.Credentials, log *slog.Logger) (*credentialsFile, error) {
	path, err := filepath.Abs(path) // a mount in the background leaves its directory
	return &credentialsFile{path: path, log: log, current: first, sign: first.Authorize(), readAt: time.Now()}, err
}

// keepUser makes f ignore the keys of other users. The cluster accepts the calls that a mount has queued
// only from the user for whom it queued them. client is the one that f serves. Call learnUser next.
func (f *credentialsFile) keepUser(client *api.Client) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.client = client
}

// learnUser asks whose the current key is. If the cluster has no users, f takes any key again. After
// an error, f asks again with each read of the file, and gives up no key that works.
func (f *credentialsFile) learnUser(ctx context.Context, client *api.Client) error {
	login, err := client.WhoAmI(ctx)
	if err == nil && login.Required && login.User == "" {
		err = object.Errorf(object.KindUnauthenticated, "a node does not accept the key from %s", f.path)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.askAgain = err != nil; err != nil {
		return err
	}
	if f.user = login.User; f.user == "" {
		f.client = nil
	}
	return nil
}

// learnUserAgain is learnUser in the background. The caller holds mu.
func (f *credentialsFile) learnUserAgain() {
	f.askAgain = false
	ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), trialKey{}, f.current), maxIdentifyTimeout)
	go func(client *api.Client) {
		defer cancel()
		_ = f.learnUser(ctx, client) // the first failure was logged
	}(f.client)
}

// authorize is api.ClientOptions.Authorize.
func (f *credentialsFile) authorize(r *http.Request) error {
	if key, ok := r.Context().Value(trialKey{}).(api.Credentials); ok {
		return key.Authorize()(r)
	}
	f.mu.Lock()
	f.rereadAfter(rereadEvery)
	sign, stalled := f.sign, f.stalled
	f.mu.Unlock()
	if stalled {
		return object.Errorf(object.KindUnavailable, "the cluster has not said yet whose the new key in %s is", f.path)
	}
	return sign(r)
}

// reauthorize is api.ClientOptions.Reauthorize. After the grace, it waits only for one read.
func (f *credentialsFile) reauthorize(ctx context.Context, sent time.Time) bool {
	if ctx.Value(trialKey{}) != nil {
		return false
	}
	for start := time.Now(); ; {
		f.mu.Lock()
		changed := !f.changedAt.Before(sent)
		if !changed {
			if time.Since(f.lastRefusal) > refusalMemory {
				f.refusedAt = start
			}
			f.lastRefusal = time.Now()
		}
		read := f.readAt.After(start) && !f.reading || time.Since(start) > rereadEvery
		hopeless := read && time.Since(f.refusedAt) > rotationGrace
		if !changed && !hopeless {
			f.rereadAfter(0)
		}
		stalled := !changed && hopeless && f.trialTimeout != 0
		f.stalled = f.stalled || stalled
		f.mu.Unlock()
		if changed || hopeless || wait.Sleep(ctx, rotationPoll) != nil {
			return changed || stalled
		}
	}
}

// rereadAfter starts a read if the last one is older than age. The caller holds mu.
func (f *credentialsFile) rereadAfter(age time.Duration) {
	if !f.reading && time.Since(f.readAt) >= age {
		f.reading, f.readAt = true, time.Now()
		go f.reread()
		if f.askAgain {
			f.learnUserAgain()
		}
	}
}

// reread keeps the current credentials unless the file has others.
func (f *credentialsFile) reread() {
	var found *api.Credentials
	info, err := os.Stat(f.path)
	if err == nil && info.Mode().IsRegular() { // a pipe can be read only once
		found, err = readCredentials(f.path)
	}
	admitted, undecided := false, false
	if found != nil {
		admitted, undecided = f.admits(*found)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !undecided {
		f.trialTimeout, f.stalled = 0, false
	}
	if err != nil && !f.failing {
		f.log.Warn("cannot read the credentials file; keeping the previous key", "error", err)
	}
	f.reading, f.failing = false, err != nil
	if admitted && *found != f.current {
		f.current, f.sign, f.changedAt, f.lastRefusal = *found, found.Authorize(), time.Now(), time.Time{}
		f.log.Info("using the new key in the credentials file", "access_key", fmt.Sprintf("%.128s", found.AccessKey)) // not a whole session token
	}
}

// admits reports whether a key may replace the current one. undecided means that the cluster did not
// answer, and that the next read asks again.
func (f *credentialsFile) admits(key api.Credentials) (admitted, undecided bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.client == nil || key == f.current:
		return true, false
	case key == f.foreign:
		return false, false
	case f.user == "": // a refused key no longer tells, and the mount needs one that works
		return time.Since(f.lastRefusal) < rotationGrace, false
	}
	f.trialTimeout = min(max(2*f.trialTimeout, identifyTimeout), maxIdentifyTimeout)
	ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), trialKey{}, key), f.trialTimeout)
	defer cancel()
	client := f.client
	f.mu.Unlock()
	login, err := client.WhoAmI(ctx)
	f.mu.Lock()
	if err != nil || login.User == "" { // a key that is refused may be too new for that node
		return false, err != nil && !object.IsKind(err, object.KindUnauthenticated)
	}
	if login.User != f.user {
		f.foreign = key
		f.log.Error("the credentials file has another user's key, which a mount with --writeback cannot take up; keeping the previous key until you mount again",
			"user", f.user, "other", login.User)
	}
	return login.User == f.user, false
}
