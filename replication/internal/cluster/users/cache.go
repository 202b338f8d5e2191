package users

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// RefreshAfter is how long cached users are served without reading the control group.
	RefreshAfter = 5 * time.Second
	// MaxAge is how long they are served while the control group does not respond.
	MaxAge = time.Minute
	// RefreshTimeout bounds a read while the cache is still usable.
	RefreshTimeout = time.Second
)

// cache holds the cluster's users. Each control entry applied on this node updates it, and periodic
// linearizable reads bound its staleness on a node that is cut off.
type cache struct {
	current atomic.Pointer[snapshot]
	mu      sync.Mutex    // serializes changes to current
	reading chan struct{} // semaphore, held while the control group is read
}

type snapshot struct {
	*control.Users
	readAt  time.Time // the users are at least this fresh
	triedAt time.Time // the last attempt to read them
}

// Users returns the cluster's users, at most RefreshAfter old, or MaxAge while the control group
// does not respond. After that it fails with KindUnavailable. Callers must not modify them.
func (svc *Service) Users(ctx context.Context) (*control.Users, error) {
	cached, now := svc.cache.current.Load(), time.Now()
	if cached != nil && now.Sub(cached.triedAt) < RefreshAfter && now.Sub(cached.readAt) < MaxAge {
		return cached.Users, nil
	}
	return svc.fetch(ctx, now.Add(-RefreshAfter))
}

// Cached returns the cached users at any age, or nil if they have never been read.
func (svc *Service) Cached() *control.Users {
	if cached := svc.cache.current.Load(); cached != nil {
		return cached.Users
	}
	return nil
}

// KeepFresh reads the users ahead of requests, until the node closes. When the control group loses
// its quorum, an idle node can so take a failed one's clients over, and no request waits for a read.
func (svc *Service) KeepFresh() {
	svc.Background.Every(RefreshAfter-2*RefreshTimeout, func() {
		if cached := svc.cache.current.Load(); !svc.Cluster.Alone() && (cached == nil || len(cached.ByName) > 0) {
			_, _ = svc.UsersNow(svc.Background.Context()) // requests report a lasting failure
		}
	})
}

// UsersNow reads the users from the control group, bypassing the cache. If that fails, it falls
// back to cached users no older than MaxAge.
func (svc *Service) UsersNow(ctx context.Context) (*control.Users, error) {
	return svc.fetch(ctx, time.Now())
}

// fetch reads the users, unless they were read after since. Concurrent callers share one read.
func (svc *Service) fetch(ctx context.Context, since time.Time) (*control.Users, error) {
	cached := svc.cache.current.Load()
	usable := cached != nil && time.Since(cached.readAt) < MaxAge
	limit := svc.Coord.Timeout()
	if usable {
		limit = RefreshTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	u, err := svc.read(ctx, since)
	switch {
	case err == nil:
		return u, nil
	case usable:
		fallback := *svc.cache.merge(nil, time.Time{}, time.Now())
		fallback.Unconfirmed = true
		return &fallback, nil
	}
	return nil, object.WithOp(err, "users", "", "")
}

func (svc *Service) read(ctx context.Context, since time.Time) (u *control.Users, err error) {
	select {
	case svc.cache.reading <- struct{}{}:
		defer func() { <-svc.cache.reading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	generation := uint64(0)
	if cached := svc.cache.current.Load(); cached != nil {
		if cached.readAt.After(since) { // a read with the same time may have come first
			return cached.Users, nil
		}
		generation = cached.Generation
	}
	now := time.Now()
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		u, err = v.Users(generation)
		return err
	})
	if err != nil {
		return nil, err
	}
	return svc.cache.merge(u, now, now), nil
}

// Refresh updates the cache from the local control replica, after it has applied an entry.
func (svc *Service) Refresh() {
	cached := svc.cache.current.Load()
	r := svc.Coord.Partitions()[object.Control].Local()
	if cached == nil || r == nil {
		return // nothing is cached yet
	}
	v, err := r.Machine.Local()
	if err != nil {
		return // Refresh runs again once the replica is restored
	}
	defer v.Close()
	u, err := v.Users(max(cached.Generation, 1))
	if err != nil {
		svc.Background.LogFailure("refreshing the users", err)
	} else if u != nil {
		svc.cache.merge(u, time.Time{}, time.Time{})
	}
}

// merge stores the newer of each argument and its cached value, and returns the users. u is nil if
// none were read.
func (s *cache) merge(u *control.Users, readAt, triedAt time.Time) *control.Users {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cached := s.current.Load(); cached != nil {
		if u == nil || u.Generation < cached.Generation {
			u = cached.Users
		}
		if cached.readAt.After(readAt) {
			readAt = cached.readAt
		}
		if cached.triedAt.After(triedAt) {
			triedAt = cached.triedAt
		}
	}
	s.current.Store(&snapshot{u, readAt, triedAt})
	return u
}
