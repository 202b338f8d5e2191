package inodes

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A local write leaves the page cache valid if no other client wrote in between. Either the
// response names the version that the write replaced, or the event stream proves it: events arrive
// in log order, so each version up to the write's must turn out to be local.

// maxUnmatched bounds versionLog.local. Losing an entry only costs the cached pages.
const maxUnmatched = 256

// versionLog matches the content versions in events with those of local writes.
type versionLog struct {
	writing  int      // local writes in flight
	local    []uint64 // from responses, awaiting their events
	reported []uint64 // from events, ascending, awaiting the responses of writes in flight
	remote   uint64   // the latest version that an event reported and no local write made
	shown    uint64   // the latest version for which IsNewVersion was true
}

// Origin says who made a version, as far as the page cache is concerned.
type Origin int

const (
	Included  Origin = iota // the pages include it
	Undecided               // a local write in flight may have made it
	Remote                  // the pages must be dropped
)

// match advances the page version over the reported versions that are local, in order.
func (n *node) match() {
	log := &n.versions
	for ; len(log.reported) > 0; log.reported = log.reported[1:] {
		version := log.reported[0]
		i := slices.Index(log.local, version)
		if i < 0 && version > n.pageVersion {
			return
		}
		if i >= 0 {
			log.local = slices.Delete(log.local, i, i+1)
		}
		if n.pageVersion != 0 && n.pageVersion >= log.remote && n.pageVersion < version {
			n.advancePages(n.pageVersion, version)
		}
	}
	log.reported = nil
}

// concede attributes the reported versions to other clients, and reports whether there were any.
func (n *node) concede() bool {
	log := &n.versions
	if len(log.reported) == 0 {
		return false
	}
	log.remote, log.reported = slices.Max(log.reported), nil
	log.local = slices.DeleteFunc(log.local, func(v uint64) bool { return v <= log.remote })
	n.advancePages(0, 0)
	return true
}

// BeginWrite precedes the requests of a local write to an open file.
func (t *Table) BeginWrite(ino object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.versions.writing++
	}
}

// EndWrite follows them. It reports whether the pages must be dropped.
func (t *Table) EndWrite(ino object.InodeID) (stale bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil {
		return false
	}
	n.versions.writing = max(0, n.versions.writing-1)
	return n.versions.writing == 0 && n.concede()
}

// IsWriting reports whether a local write is between BeginWrite and EndWrite.
func (t *Table) IsWriting(ino object.InodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[ino] != nil && t.m[ino].versions.writing > 0
}

// NoteLocalVersion records a version that a local write made, and that the page cache reflects.
// previous is the version that it replaced, or 0 if that is unknown.
func (t *Table) NoteLocalVersion(ino object.InodeID, previous, version uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil {
		return
	}
	if previous != 0 && previous == n.pageVersion {
		n.advancePages(previous, version)
	} else if log := &n.versions; version > n.pageVersion {
		log.local = append(log.local[max(0, len(log.local)+1-maxUnmatched):], version)
	}
	n.match()
}

// NoteVersionEvent records the event of a write. After Undecided, call Decide within a bounded
// time.
func (t *Table) NoteVersionEvent(ino object.InodeID, version uint64) Origin {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil {
		return Remote
	}
	log := &n.versions
	log.reported = append(log.reported, version)
	switch n.match(); {
	case len(log.reported) == 0:
		return Included
	case log.writing > 0:
		return Undecided
	}
	n.concede()
	return Remote
}

// Decide stops waiting for a response to claim a version. It reports whether the pages must be
// dropped.
func (t *Table) Decide(ino object.InodeID, version uint64) (stale bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	return n != nil && slices.Contains(n.versions.reported, version) && n.concede()
}

// AwaitsEvent reports whether the pages will be of a local version once its event arrives, unless
// another client wrote before it.
func (t *Table) AwaitsEvent(ino object.InodeID, version uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	return n != nil && n.pageVersion != 0 && slices.Contains(n.versions.local, version)
}

// NoteGap voids the proofs that lost events may have been part of, and returns the open files.
func (t *Table) NoteGap() (open []object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for ino, n := range t.m {
		if len(n.versions.local) > 0 {
			n.versions.local = nil
			n.advancePages(0, 0)
		}
		if n.open {
			open = append(open, ino)
		}
	}
	return open
}

// IsNewVersion reports, once for each version, whether attributes that are about to be sent to the
// frontend show a remote write that the pages may lack.
func (t *Table) IsNewVersion(i *object.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	if n == nil {
		return false
	}
	log, version := &n.versions, n.resolved.real(i.Version)
	if version <= max(n.pageVersion, n.resolved.real(log.shown)) || log.writing > 0 {
		return false
	}
	log.shown = version
	return true
}
