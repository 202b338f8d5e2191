package fs

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/delegation"
	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/fs/internal/lease"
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

func (f *filesystem) restrictWithoutLabels(l api.Login) {
	f.backend = &sillyBackend{Backend: f.backend, f: f, noHolds: getsOnlyNames(l), silly: map[object.InodeID]icache.Dentry{}}
	f.nodes.NamesOnly = true
	f.log.Warn("the cluster is not fully upgraded and the user lacks the write role on all buckets: every call waits for its commit, "+
		"and unlinked open files keep a temporary name; mount again after the upgrade", "user", l.User)
}

// noSmallFiles is the client of a user who gets only names, and cannot read several files at once.
type noSmallFiles struct{ delegation.Client }

func (noSmallFiles) SmallFiles(context.Context, []object.InodeID, int) ([]api.SmallFile, error) {
	return nil, nil
}

// sillyBackend is the Backend of such a user in such a cluster. A file is usable only while it has a name, so an
// open file that is about to lose its name gets a temporary one, like NFS's silly rename. It uses a
// link, so that a rename over the file stays atomic. It is safe for concurrent use.
type sillyBackend struct {
	Backend
	f       *filesystem
	noHolds bool // open-file references need a role on all buckets

	mu       sync.Mutex // guards the fields below
	silly    map[object.InodeID]icache.Dentry
	dropping int // temporary names being removed
}

// sillyRename gives a temporary name to the file at the given name, if it is open.
func (rb *sillyBackend) sillyRename(ctx context.Context, at icache.Dentry) error {
	ino := rb.f.nodes.OpenAt(at)
	if ino == 0 {
		return nil
	}
	rb.mu.Lock()
	to, there := rb.silly[ino]
	rb.mu.Unlock()
	if there && to == at {
		if rb.awaitClose(ctx, ino) {
			return nil
		}
		return object.Errorf(object.KindBusy, "the file is open on this mount; its temporary name is removed when it is closed")
	}
	if !there {
		to = icache.Dentry{Dir: at.Dir, Name: sillyPrefix + ino.String()}
		_, err := rb.Backend.Link(ctx, ino, to.Dir, to.Name)
		switch {
		case isGone(err):
			return nil // another client removed it first
		// IDs are never reused, so an existing name is this file's.
		case err != nil && !object.IsKind(err, object.KindExists):
			return err
		}
		rb.mu.Lock()
		rb.silly[ino] = to
		rb.mu.Unlock()
	}
	rb.f.nodes.Rename(at, to, false)
	return nil
}

// awaitClose waits briefly for a file's RELEASE, which arrives after close(2) has returned.
func (rb *sillyBackend) awaitClose(ctx context.Context, ino object.InodeID) bool {
	for until := time.Now().Add(releaseDelay); rb.f.files.get(ino) != nil; {
		if time.Now().After(until) || wait.Sleep(ctx, sillyRetry) != nil {
			return false
		}
	}
	return true
}

// drop removes a file's temporary name if the file is closed or the mount has ended.
func (rb *sillyBackend) drop(ctx context.Context, ino object.InodeID, ended bool) error {
	rb.mu.Lock()
	at, there := rb.silly[ino]
	if !there || !ended && rb.f.files.get(ino) != nil {
		rb.mu.Unlock()
		return nil
	}
	delete(rb.silly, ino)
	rb.dropping++
	rb.mu.Unlock()
	_, err := rb.Backend.Remove(ctx, at.Dir, at.Name)
	rb.mu.Lock()
	defer rb.mu.Unlock()
	rb.dropping--
	if err == nil || isGone(err) {
		return nil
	}
	// Otherwise the role was revoked, or the bucket is versioned now.
	if !object.IsKind(err, object.KindPermission) {
		rb.silly[ino] = at
	}
	return err
}

// dropAll calls drop for every temporary name, and reports whether any remain.
func (rb *sillyBackend) dropAll(ctx context.Context, ended bool) (left bool) {
	rb.mu.Lock()
	var all []object.InodeID
	for ino := range rb.silly {
		all = append(all, ino)
	}
	rb.mu.Unlock()
	for _, ino := range all {
		if err := rb.drop(ctx, ino, ended); object.IsKind(err, object.KindPermission) {
			rb.f.log.Warn("cannot remove the temporary name of an unlinked file; remove it with 'bucketdb rm' or as another user", "name", sillyPrefix+ino.String(), "error", err)
		}
	}
	return rb.hasSillyNames()
}

// hasSillyNames reports whether any temporary names exist.
func (rb *sillyBackend) hasSillyNames() bool {
	rb.mu.Lock()
	defer rb.mu.Unlock()
	return len(rb.silly)+rb.dropping > 0
}

// sweepSillyNames removes the temporary names of closed files until the mount ends.
func (f *filesystem) sweepSillyNames() {
	l, ok := f.backend.(*sillyBackend)
	for ok && wait.Sleep(f.ctx, lease.HoldDelay) == nil {
		if l.hasSillyNames() {
			ctx, done := f.begin(caller{})
			l.dropAll(ctx, false)
			done()
		}
	}
}

// removeSillyNames removes the remaining temporary names at the end of the mount.
func (f *filesystem) removeSillyNames() {
	l, ok := f.backend.(*sillyBackend)
	if !ok || !l.hasSillyNames() {
		return
	}
	ctx, done := f.beginShutdown()
	defer done()
	for l.dropAll(ctx, true) {
		if wait.Sleep(ctx, sillyRetry) != nil {
			f.log.Warn("some unlinked files still have temporary names; remove them", "name", sillyPrefix+"NUMBER")
			return
		}
	}
}

func (rb *sillyBackend) Remove(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	if err := rb.sillyRename(ctx, icache.Dentry{Dir: dir, Name: name}); err != nil {
		return nil, err
	}
	return rb.Backend.Remove(ctx, dir, name)
}

// Rmdir waits briefly for the temporary names of closed files to go, since RELEASE arrives after
// close(2) has returned.
func (rb *sillyBackend) Rmdir(ctx context.Context, dir object.InodeID, name string) error {
	for until := time.Now().Add(releaseDelay); ; {
		err := rb.Backend.Rmdir(ctx, dir, name)
		if !object.IsKind(err, object.KindNotEmpty) {
			return err
		}
		if !rb.hasSillyNames() || time.Now().After(until) {
			return err
		}
		if rb.dropAll(ctx, false) && wait.Sleep(ctx, sillyRetry) != nil {
			return err
		}
	}
}

func (rb *sillyBackend) Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f api.RenameFlags) error {
	from, to := icache.Dentry{Dir: dir, Name: name}, icache.Dentry{Dir: newDir, Name: newName}
	if !f.NoReplace && !f.Exchange && from != to {
		if err := rb.sillyRename(ctx, to); err != nil {
			return err
		}
	}
	return rb.Backend.Rename(ctx, dir, name, newDir, newName, f)
}

// Tmpfile is unsupported. Programs fall back to creating and unlinking a name.
func (rb *sillyBackend) Tmpfile(context.Context, object.InodeID, api.NewNode) (*object.Inode, error) {
	return nil, object.Errorf(object.KindNotSupported, "O_TMPFILE needs the write role on all buckets until every node is upgraded")
}

func (rb *sillyBackend) Accessed(context.Context, []api.Access) error { return nil }

func (rb *sillyBackend) Hold(ctx context.Context, inos []object.InodeID) error {
	if rb.noHolds {
		return nil
	}
	return rb.Backend.Hold(ctx, inos)
}

func (rb *sillyBackend) Release(ctx context.Context, inos []object.InodeID) error {
	if rb.noHolds {
		return nil
	}
	return rb.Backend.Release(ctx, inos)
}
