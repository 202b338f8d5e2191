package events

import (
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// logEntry identifies an entry of a partition's log.
type logEntry struct {
	partition object.PartitionID
	index     uint64
}

// nameChange is a name that this client creates or removes.
type nameChange struct {
	at      object.Spot
	removed bool
}

// NoteOwn records a local change by the inode that it returned. A queued one has no entry yet.
func (f *Follower) NoteOwn(n *object.Inode) {
	if f.Cache.Invalidate(metacache.Listings); !n.Queued {
		f.NoteOwnEntry(n.ID.Partition(), n.Change)
	}
}

// NoteOwnEntry records that an entry of a partition's log has only local changes.
func (f *Follower) NoteOwnEntry(p object.PartitionID, index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := (logEntry{p, index}); !f.ownChanges.Contains(c) {
		f.ownChanges.Add(c, struct{}{})
	}
}

func (f *Follower) isOwn(c logEntry) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ownChanges.Contains(c)
}

// Announce records a name change before its request; call undo if it fails. An announcement whose
// event never arrives can hide one remote change of that name, for one TTL.
func (f *Follower) Announce(at object.Spot, removed bool) (undo func()) {
	if !f.listening.Load() {
		return func() {}
	}
	k := nameChange{at, removed}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.announced) >= maxAnnounced {
		clear(f.announced)
	}
	f.announced[k]++
	return func() { f.consume(k) }
}

// consume removes one announcement of k, and reports whether there was any.
func (f *Follower) consume(k nameChange) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.announced[k]
	if n <= 1 {
		delete(f.announced, k)
	} else {
		f.announced[k] = n - 1
	}
	return n > 0
}

// IsOwnVersion reports whether this client has made the version of a file, as far as it remembers.
func (f *Follower) IsOwnVersion(n *object.Inode) bool {
	return f.isOwn(logEntry{n.ID.Partition(), n.Version})
}

// IsOwnEntry is IsOwnVersion for an entry of a partition's log.
func (f *Follower) IsOwnEntry(p object.PartitionID, index uint64) bool {
	return f.isOwn(logEntry{p, index})
}

// Withdraw ends an announcement for which no event will come.
func (f *Follower) Withdraw(at object.Spot, removed bool) { f.consume(nameChange{at, removed}) }

// forgetAnnounced stops expecting the events of local changes, which may be lost.
func (f *Follower) forgetAnnounced() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.announced)
}

// BeginWrite precedes requests that change an open file's content, whose events may overtake their
// responses. Call end after NoteWritten.
func (f *Follower) BeginWrite(ino object.InodeID) (end func()) {
	f.Inodes.BeginWrite(ino)
	return func() {
		if f.Inodes.EndWrite(ino) {
			f.dropPages(ino)
		}
	}
}

// NoteWritten records the response to a local change that the page cache reflects. previous is the
// version that it replaced, or 0 if that is unknown.
func (f *Follower) NoteWritten(n *object.Inode, previous uint64) {
	f.NoteOwn(n)
	if n.Version == n.Change { // otherwise only attributes changed
		f.Inodes.NoteLocalVersion(n.ID, previous, n.Version)
	}
}

// pagesSurvive reports whether an inode's event leaves its pages in place, at least for now.
func (f *Follower) pagesSurvive(e api.Event) bool {
	ino := object.InodeID(e.Inode)
	if e.Version != e.Index { // only attributes changed
		return e.Version <= f.Inodes.PageVersion(ino)
	}
	origin := f.Inodes.NoteVersionEvent(ino, e.Version)
	if origin == inodes.Undecided {
		time.AfterFunc(f.ResponseWait, func() {
			if f.Inodes.Decide(ino, e.Version) {
				f.dropPages(ino)
			}
		})
	}
	return origin != inodes.Remote
}

// DistrustPages drops a file's pages, and makes the next open and lock drop them too.
func (f *Follower) DistrustPages(ino object.InodeID) {
	f.Inodes.AdvancePages(ino, 0, 0)
	f.dropPages(ino)
}

func (f *Follower) dropPages(ino object.InodeID) { f.Frontend.InvalidateInode(ino, true, Always) }

// DropAttrs invalidates the frontend's attributes of an inode.
func (f *Follower) DropAttrs(ino object.InodeID) { f.Frontend.InvalidateInode(ino, false, Always) }
