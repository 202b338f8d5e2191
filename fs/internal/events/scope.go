package events

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file chooses between the stream of the mounted bucket and the whole stream. See
// replication/internal/mounts/events/DESIGN.md, "A mount of one bucket".

const (
	// narrowEvery is how often a client checks whether it still needs the whole stream.
	narrowEvery = time.Minute
	// maxOutside bounds the inodes that are remembered for that.
	maxOutside = 4096
	// verifyWithin is how long inodes may be unverified before the stream counts as behind.
	verifyWithin = metacache.ShortTTL / 2
	// checkTimeout bounds the request for one inode's bucket, and maxChecks the concurrent ones.
	checkTimeout = 10 * time.Second
	maxChecks    = 16
)

// scope is which stream the client has, and why. It is safe for concurrent use.
type scope struct {
	work wait.Signal // there are inodes to verify

	mu        sync.Mutex                  // guards the fields below
	stream    cluster.EventStream         // nil between two streams
	narrow    bool                        // stream is that of the bucket
	partial   bool                        // so is the last one whose gap was handled
	switching bool                        // stream was closed, to open one of the other kind
	outside   map[object.InodeID]struct{} // while there are any, the client asks for the whole stream

	doubted        metacache.Stamp // from after the last gap or departure
	unverified     map[object.InodeID]struct{}
	verifyingSince time.Time // zero if nothing is being verified
}

func newScope() scope {
	return scope{work: wait.NewSignal(), outside: map[object.InodeID]struct{}{}, unverified: map[object.InodeID]struct{}{}}
}

// open opens the stream that the client needs.
func (f *Follower) open() (stream cluster.EventStream, err error) {
	s, whole := &f.scope, true
	if b, ok := f.Backend.(cluster.BucketStreamer); ok && f.Bucket != 0 && len(s.listOutside()) == 0 {
		stream, whole, err = b.BucketEvents(f.Context, f.Bucket)
	} else {
		stream, err = f.Backend.Events(f.Context)
	}
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stream, s.narrow, s.partial = stream, !whole, s.partial || !whole
	return stream, nil
}

// begin follows the gap with which a stream begins.
func (s *scope) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.partial = s.narrow
}

// end follows a stream, and reports whether the client itself has closed it.
func (s *scope) end() (switching bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switching, s.stream, s.narrow, s.switching = s.switching, nil, false, false
	return switching
}

// reopen makes Run open another stream at once. The caller holds mu.
func (s *scope) reopen() {
	if !s.switching {
		s.switching = true
		_ = s.stream.Close() // nothing was written to it
	}
}

// IsNarrow reports whether the client has the stream of its bucket.
func (f *Follower) IsNarrow() bool {
	f.scope.mu.Lock()
	defer f.scope.mu.Unlock()
	return f.scope.narrow
}

// Cover makes sure that the client will get the events of an inode that its frontend holds. It
// reports false if that takes another stream, so that the inode may be cached only briefly.
func (f *Follower) Cover(n *object.Inode) bool {
	return f.Bucket == 0 || n.Home() == f.Bucket || f.scope.addOutside(n.ID)
}

// CoverOpen is Cover for a file that has just been opened. stamp is from before n was requested.
func (f *Follower) CoverOpen(n *object.Inode, stamp metacache.Stamp) {
	f.scope.mu.Lock()
	overtaken := stamp.Precedes(f.scope.doubted)
	f.scope.mu.Unlock()
	if f.Cover(n) && overtaken {
		f.scope.verify(n.ID)
	}
}

func (s *scope) addOutside(ino object.InodeID) (covered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A cluster that has no streams of buckets may name no inode's bucket.
	if (s.narrow || len(s.outside) > 0) && len(s.outside) < maxOutside {
		s.outside[ino] = struct{}{}
	}
	if s.narrow {
		s.reopen()
	}
	return !s.partial
}

func (s *scope) listOutside() []object.InodeID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.outside))
}

// handleDeparture processes the last event that the bucket's stream has of an inode.
func (f *Follower) handleDeparture(ino object.InodeID) {
	f.Cache.NoteChange(ino, 0)
	if f.scope.doubt(f.Cache.Stamp()); f.Inodes.Has(ino) {
		f.scope.addOutside(ino)
	}
}

// doubt says that the responses to earlier requests may name a bucket that their inode has left.
func (s *scope) doubt(now metacache.Stamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.doubted = now
}

// verify has the buckets of some inodes read, if the stream depends on them.
func (s *scope) verify(inos ...object.InodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.narrow || len(inos) == 0 {
		return
	}
	for _, ino := range inos {
		s.unverified[ino] = struct{}{}
	}
	if s.work.Notify(); s.verifyingSince.IsZero() {
		s.verifyingSince = time.Now()
	}
}

func (s *scope) takeUnverified() []object.InodeID {
	s.mu.Lock()
	defer s.mu.Unlock()
	inos := slices.Collect(maps.Keys(s.unverified))
	if clear(s.unverified); len(inos) == 0 {
		s.verifyingSince = time.Time{}
	}
	return inos
}

func (s *scope) isOverdue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.narrow && !s.verifyingSince.IsZero() && time.Since(s.verifyingSince) > verifyWithin
}

// runChecks reads the buckets of inodes until the client ends.
func (f *Follower) runChecks() {
	tick := time.NewTicker(narrowEvery)
	defer tick.Stop()
	for {
		select {
		case <-f.Context.Done():
			return
		case <-tick.C:
			f.tryNarrowing()
		case <-f.scope.work:
			for inos := f.scope.takeUnverified(); len(inos) > 0 && f.Context.Err() == nil; inos = f.scope.takeUnverified() {
				_ = op.Parallel(maxChecks, inos, f.verify) // it fails only when the client ends
			}
		}
	}
}

func (f *Follower) verify(ino object.InodeID) error {
	outside, err := f.holdsOutside(ino)
	if err != nil {
		f.scope.verify(ino)
		return wait.Sleep(f.Context, reconnectDelay)
	}
	if outside {
		f.scope.addOutside(ino)
	}
	return nil
}

// holdsOutside reports whether the frontend holds an inode that it can use in another bucket.
func (f *Follower) holdsOutside(ino object.InodeID) (bool, error) {
	if !f.Inodes.Has(ino) {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(f.Context, checkTimeout)
	defer cancel()
	n, err := f.GetAttr(ctx, ino)
	if cluster.IsGone(err) || object.IsKind(err, object.KindPermission) {
		return false, nil
	}
	return err == nil && n.Home() != f.Bucket, err
}

// tryNarrowing returns to the bucket's stream if nothing is known to be outside any more.
func (f *Follower) tryNarrowing() {
	s := &f.scope
	for _, ino := range s.listOutside() {
		if outside, err := f.holdsOutside(ino); outside || err != nil || !s.dropOutside(ino) {
			return
		}
	}
}

// dropOutside reports false between two streams, when Run may have chosen the next one already.
func (s *scope) dropOutside(ino object.InodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream == nil {
		return false
	}
	if delete(s.outside, ino); len(s.outside) == 0 {
		s.reopen()
	}
	return true
}
