package notify

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The longest waits of a change, from its arrival. They overlap, so they do not limit the rate.
const (
	entryWait  = 5 * time.Millisecond   // for the other events of its log entry
	renameWait = 250 * time.Millisecond // for the other half of a rename
	settleWait = 500 * time.Millisecond // for invalidations
	ownWait    = 5 * time.Second        // for the response to a local request on the same inode
)

// evictWait is how long the kernel gets to forget an inode.
const evictWait = 20 * time.Millisecond

var (
	errOutdated    = errors.New("a later change has undone it")
	errUnreachable = errors.New("its directory is not where it was")
	errInUse       = errors.New("the kernel has the new name already")
	errIsDir       = errors.New("the new name is a directory")
)

// run replays changes until Stop.
func (r *Replayer) run() {
	for r.ctx.Err() == nil {
		idle := min(r.breakLeases(), r.rescan())
		var c *change
		r.locked(func() {
			if len(r.queue.items) > 0 {
				c = r.queue.items[0]
			}
		})
		if c == nil {
			_ = r.wake.Sleep(r.ctx, max(idle, poll)) // the loop checks ctx
		} else if c = r.takeWhenReady(c); c != nil {
			r.replay(c)
		}
	}
}

// takeWhenReady removes the first item of the queue, together with the other half of a rename. It
// returns nil if there is nothing to replay.
func (r *Replayer) takeWhenReady(c *change) *change {
	if !c.own {
		_ = wait.Sleep(r.ctx, time.Until(c.arrived.Add(entryWait))) // attempt checks ctx
		r.await(c.arrived.Add(settleWait), r.Mount.IsSettled)
	}
	r.mu.Lock()
	queued := len(r.queue.items) > 0 && r.queue.items[0] == c // otherwise it is lost
	if queued {
		r.queue.take(0)
	}
	r.mu.Unlock()
	switch {
	case !queued:
		return nil
	case c.own:
		r.locked(func() { r.record(c.at, dentry{ino: c.ino, isDir: c.isDir}) })
		return nil
	case !c.isName():
		r.await(c.arrived.Add(ownWait), func() bool {
			busy := r.isChanging(c.ino)
			c.edits = slices.DeleteFunc(c.edits, r.isOwn)
			return !busy || len(c.edits) == 0
		})
	case !c.retried:
		r.await(c.arrived.Add(renameWait), func() bool {
			i, expected := r.otherHalf(c)
			if i >= 0 && c.ino != 0 {
				c.source = r.queue.take(i)
			} else if i >= 0 {
				r.queue.items[i].source = c
				c = r.queue.take(i)
			}
			return !expected
		})
	}
	return c
}

// record puts a name into the index, or removes it. The caller holds the lock.
func (r *Replayer) record(at object.Spot, d dentry) {
	if r.index.remove(at); d.ino != 0 {
		r.index.put(at, d)
	}
}

// replay reports a change.
func (r *Replayer) replay(c *change) {
	err := r.attempt(func(ctx context.Context) error {
		switch {
		case !c.isName():
			return r.edited(ctx, c)
		case c.source != nil:
			return r.renamed(ctx, c)
		case c.ino == 0:
			return r.removed(ctx, c)
		}
		return r.created(ctx, c)
	})
	switch {
	case errors.Is(err, errUnreachable) && !c.retried:
		c.retried = true
		r.locked(func() { r.queue.push(c) })
	case errors.Is(err, errUnreachable) && c.isName() && (c.ino == 0 || c.source != nil):
		r.locked(func() { r.miss("removed", cmp.Or(c.source, c).above, c.at.Dir) })
	case err == nil, errors.Is(err, errOutdated), errors.Is(err, errUnreachable), r.ctx.Err() != nil:
	default:
		r.locked(func() { r.miss("error", r.dirsOf(c)...) })
		r.Log.Debug("cannot report a change to inotify", "inode", c.ino, "name", c.at.Name, "error", err)
	}
}

// dirsOf returns the directories in which a change shows, as far as they are known. The caller holds the
// lock.
func (r *Replayer) dirsOf(c *change) (dirs []object.InodeID) {
	switch {
	case c.source != nil:
		return []object.InodeID{c.at.Dir, c.source.at.Dir}
	case c.isName():
		return []object.InodeID{c.at.Dir}
	}
	for _, at := range r.namesOf(c.ino) {
		dirs = append(dirs, at.Dir)
	}
	return dirs
}

// attempt calls f while the replay is not paused, and again if a pause has made it fail.
func (r *Replayer) attempt(f func(context.Context) error) error {
	for r.ctx.Err() == nil {
		limited, cancel := context.WithTimeout(r.ctx, requestTimeout)
		paused := false
		r.locked(func() {
			if paused = r.pauses > 0; !paused {
				r.cancel = cancel
			}
		})
		if paused {
			cancel()
			_ = r.wake.Sleep(r.ctx, time.Hour) // the loop checks ctx
			continue
		}
		ctx, done := r.Begin(limited)
		err := f(ctx)
		done()
		r.locked(func() { r.cancel = nil })
		paused = errors.Is(limited.Err(), context.Canceled)
		if cancel(); err == nil || !paused {
			return err
		}
	}
	return r.ctx.Err()
}

// created reports a new name, and the content that it has by now.
func (r *Replayer) created(ctx context.Context, c *change) error {
	r.evict(c.ino)
	k := &call{op: Make, at: c.at, ino: c.ino, isDir: c.isDir}
	err := r.inDir(ctx, k, c.retried, makeName)
	if errors.Is(err, errIsDir) { // events have no type
		k = &call{op: Make, at: c.at, ino: c.ino, isDir: true}
		err = r.inDir(ctx, k, c.retried, makeName)
	}
	n, inUse := k.found, errors.Is(err, errInUse)
	if err != nil && !inUse {
		r.locked(func() { r.record(c.at, dentry{ino: c.ino, isDir: k.isDir}) })
		return err
	}
	r.locked(func() { r.record(c.at, dentry{ino: c.ino, isDir: n.IsDir(), reported: n.Change}) })
	switch {
	case n.Type == object.TypeRegular && (n.Size > 0 || c.old != 0): // a mount creates a file empty, and writes later
		return r.onFile(ctx, &call{op: Write, at: c.at, ino: c.ino}, c.retried)
	case inUse:
		return r.onFile(ctx, &call{op: Touch, at: c.at, ino: c.ino}, c.retried)
	}
	return nil
}

// evict tries to make the kernel forget an inode that a program may have found under its new name.
func (r *Replayer) evict(ino object.InodeID) {
	if len(r.Mount.NamesOf(ino)) > 0 && r.Mount.Evict(ino) {
		r.await(time.Now().Add(evictWait), func() bool { return len(r.Mount.NamesOf(ino)) == 0 })
	}
}

func (r *Replayer) removed(ctx context.Context, c *change) error {
	r.locked(func() {
		c.isDir = c.isDir || r.index.get(c.at).isDir
		r.index.remove(c.at)
	})
	r.Mount.Expire(ctx, c.at)
	return r.inDir(ctx, &call{op: Remove, at: c.at, isDir: c.isDir}, c.retried, removeName)
}

// renamed reports a rename. If one of its names has changed again or is in use, it reports each name
// by itself.
func (r *Replayer) renamed(ctx context.Context, c *change) error {
	from := c.source.at
	if slices.Contains(r.Mount.NamesOf(c.ino), c.at) {
		r.evict(c.ino)
	}
	r.Mount.Expire(ctx, from)
	k := &call{op: Rename, at: c.at, from: from, ino: c.ino}
	err := r.between(ctx, k, c.retried)
	if err == nil {
		r.locked(func() {
			d := dentry{ino: c.ino, isDir: k.found.IsDir()}
			if old := r.index.get(from); old.ino == c.ino {
				d.reported = old.reported
			}
			r.index.remove(from)
			r.index.put(c.at, d)
		})
		return nil
	}
	if ctx.Err() != nil || errors.Is(err, errUnreachable) && !c.retried {
		return err
	}
	c.source.isDir, c.source.retried = c.isDir || k.found != nil && k.found.IsDir(), c.retried
	removal := r.removed(ctx, c.source)
	return cmp.Or(r.created(ctx, c), removal)
}

// edited reports the changes of an inode under each of its names.
func (r *Replayer) edited(ctx context.Context, c *change) error {
	if len(c.edits) == 0 {
		return nil
	}
	if r.Mount.HasDir(c.ino) {
		var reported uint64
		r.locked(func() {
			for _, at := range r.index.links[c.ino] {
				reported = r.index.get(at).reported
			}
		})
		if content, attrs := c.since(reported); !content && !attrs || r.isUnlinked(ctx, c.ino) {
			return nil
		}
		return r.touchDir(ctx, c.ino)
	}
	var names []object.Spot
	if r.locked(func() { names = r.namesOf(c.ino) }); len(names) == 0 {
		r.listDirs(ctx, c.arrived)
		r.locked(func() {
			if names = r.namesOf(c.ino); len(names) == 0 {
				r.missUnnamed()
			}
		})
	}
	var failure error
	for _, at := range names {
		var content, attrs bool
		r.locked(func() {
			switch d := r.index.get(at); {
			case d.ino != c.ino:
				content, attrs = c.since(0)
			case d.reported > 0 || r.queue.naming[at] == 0: // otherwise a listing has shown a name that is still to be reported
				content, attrs = c.since(d.reported)
			}
		})
		attrs = attrs && !r.isUnlinked(ctx, c.ino)
		for _, step := range []struct {
			wanted bool
			op     Op
		}{{attrs, Touch}, {content, Write}} {
			if !step.wanted {
				continue
			}
			if err := r.onFile(ctx, &call{op: step.op, at: at, ino: c.ino}, c.retried); !errors.Is(err, errOutdated) {
				failure = cmp.Or(failure, err)
			}
		}
	}
	return failure
}

// isUnlinked reports whether an inode is known to have lost its last name. That changes its attributes,
// but is reported by the name's own event, which may not have reached the kernel's cache yet.
func (r *Replayer) isUnlinked(ctx context.Context, ino object.InodeID) bool {
	n, err := r.Cluster.GetAttr(ctx, ino)
	return cluster.IsGone(err) || err == nil && n.Nlink == 0
}

// since reports what the edits after a log index have changed.
func (c *change) since(index uint64) (content, attrs bool) {
	for _, e := range c.edits {
		if e.index == 0 || e.index > index {
			content, attrs = content || e.content, attrs || !e.content
		}
	}
	return content, attrs
}

// peek returns the inode that a name leads to now, or nil.
func (r *Replayer) peek(ctx context.Context, at object.Spot) (*object.Inode, error) {
	n, err := r.Cluster.Lookup(ctx, at.Dir, at.Name)
	switch {
	case cluster.IsMissing(err):
		return nil, nil
	case cluster.IsGone(err):
		return nil, errUnreachable
	}
	return n, err
}
