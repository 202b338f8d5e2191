package client

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/locks"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file is the slow path for a cluster that has not been upgraded to keep bucket labels. There, a
// user without the write role on all buckets may use a file only with a name that leads to it, and
// sends no batches. Without any role on all buckets the user also gets no open-file references, and
// events only of names.

const (
	// sillyPrefix, followed by the inode ID, names an open file that was removed or replaced.
	sillyPrefix = ".bucketdb-open-"
	// sillyRetry is the delay between attempts to remove a directory that still has such a name.
	sillyRetry = 20 * time.Millisecond
)

// lacksLabels reports whether a user needs this path.
func lacksLabels(l api.Login) bool { return isRestricted(l) && !l.Labels }

// getsOnlyNames reports whether a user needs this path, and has no role on all buckets.
func getsOnlyNames(l api.Login) bool { return lacksLabels(l) && l.Role == "" }

// noSmallFiles is the client of a user who gets only names, and cannot read several files at once.
type noSmallFiles struct{ metacache.Client }

func (noSmallFiles) SmallFiles(context.Context, []object.InodeID, int) ([]api.SmallFile, error) {
	return nil, nil
}

// sillyNames serves such a user in such a cluster. A file is usable only while it has a name, so an
// open file that is about to lose its name gets a temporary one, like NFS's silly rename. It uses a
// link, so that a rename over the file stays atomic. It is safe for concurrent use, and does nothing
// if it is nil.
type sillyNames struct {
	pipeline *pipeline.Pipeline
	inodes   *inodes.Table
	ops      *op.Runner
	log      *slog.Logger

	mu       sync.Mutex // guards the fields below
	silly    map[object.InodeID]object.Spot
	dropping int // temporary names being removed
}

func newSillyNames(p *pipeline.Pipeline, t *inodes.Table, ops *op.Runner, log *slog.Logger, l api.Login) *sillyNames {
	log.Warn("the cluster is not fully upgraded and the user lacks the write role on all buckets: every call waits for its commit, "+
		"and unlinked open files keep a temporary name; mount again after the upgrade", "user", l.User)
	return &sillyNames{pipeline: p, inodes: t, ops: ops, log: log, silly: map[object.InodeID]object.Spot{}}
}

// protect gives a temporary name to the file at the given name, if it is open.
func (s *sillyNames) protect(ctx context.Context, at object.Spot) error {
	if s == nil {
		return nil
	}
	ino := s.inodes.OpenAt(at)
	if ino == 0 {
		return nil
	}
	s.mu.Lock()
	to, there := s.silly[ino]
	s.mu.Unlock()
	if there && to == at {
		if s.awaitClose(ctx, ino) {
			return nil
		}
		return object.Errorf(object.KindBusy, "the file is open on this mount; its temporary name is removed when it is closed")
	}
	if !there {
		to = object.Spot{Dir: at.Dir, Name: sillyPrefix + ino.String()}
		_, err := s.pipeline.Link(ctx, ino, to)
		switch {
		case cluster.IsGone(err):
			return nil // another client removed it first
		// IDs are never reused, so an existing name is this file's.
		case err != nil && !object.IsKind(err, object.KindExists):
			return err
		}
		s.mu.Lock()
		s.silly[ino] = to
		s.mu.Unlock()
	}
	s.inodes.Rename(at, to, false)
	return nil
}

// awaitClose waits briefly for a file's Release, which arrives after close(2) has returned.
func (s *sillyNames) awaitClose(ctx context.Context, ino object.InodeID) bool {
	for until := time.Now().Add(locks.ReleaseDelay); s.inodes.IsOpen(ino); {
		if time.Now().After(until) || wait.Sleep(ctx, sillyRetry) != nil {
			return false
		}
	}
	return true
}

// drop removes a file's temporary name if the file is closed or the client has ended.
func (s *sillyNames) drop(ctx context.Context, ino object.InodeID, ended bool) error {
	s.mu.Lock()
	at, there := s.silly[ino]
	if !there || !ended && s.inodes.IsOpen(ino) {
		s.mu.Unlock()
		return nil
	}
	delete(s.silly, ino)
	s.dropping++
	s.mu.Unlock()
	_, err := s.pipeline.Unlink(ctx, at)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropping--
	if err == nil || cluster.IsGone(err) {
		return nil
	}
	// Otherwise the role was revoked, or the bucket is versioned now.
	if !object.IsKind(err, object.KindPermission) {
		s.silly[ino] = at
	}
	return err
}

// dropAll calls drop for every temporary name, and reports whether any remain.
func (s *sillyNames) dropAll(ctx context.Context, ended bool) (left bool) {
	s.mu.Lock()
	var all []object.InodeID
	for ino := range s.silly {
		all = append(all, ino)
	}
	s.mu.Unlock()
	for _, ino := range all {
		if err := s.drop(ctx, ino, ended); object.IsKind(err, object.KindPermission) {
			s.log.Warn("cannot remove the temporary name of an unlinked file; remove it with 'bucketdb rm' or as another user", "name", sillyPrefix+ino.String(), "error", err)
		}
	}
	return s.hasAny()
}

// hasAny reports whether any temporary names exist.
func (s *sillyNames) hasAny() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.silly)+s.dropping > 0
}

// run removes the temporary names of closed files until the client ends.
func (s *sillyNames) run() {
	for s != nil && wait.Sleep(s.ops.Context, session.ReferenceDelay) == nil {
		if s.hasAny() {
			ctx, done := s.ops.Background()
			s.dropAll(ctx, false)
			done()
		}
	}
}

// removeAll removes the remaining temporary names at the end of the client.
func (s *sillyNames) removeAll() {
	if s == nil || !s.hasAny() {
		return
	}
	ctx, done := s.ops.Shutdown()
	defer done()
	for s.dropAll(ctx, true) {
		if wait.Sleep(ctx, sillyRetry) != nil {
			s.log.Warn("some unlinked files still have temporary names; remove them", "name", sillyPrefix+"NUMBER")
			return
		}
	}
}

// retriesRmdir reports whether an rmdir that began at a time should be sent again. It waits briefly
// for the temporary names of closed files to go, since Release follows close(2).
func (s *sillyNames) retriesRmdir(ctx context.Context, err error, since time.Time) bool {
	return s != nil && object.IsKind(err, object.KindNotEmpty) && s.hasAny() && time.Since(since) <= locks.ReleaseDelay &&
		(!s.dropAll(ctx, false) || wait.Sleep(ctx, sillyRetry) == nil)
}
