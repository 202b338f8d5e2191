package inodes

import "github.com/skshohagmiah/bucketdb/storage/object"

// reportedCtime is a ctime that stat returned for unflushed changes. The cluster stores the time of
// the flush instead, so that a backup on another machine finds the change. On this client the ctime
// must not move without a change (POSIX, "File Times Update"), so this one replaces the cluster's
// for as long as the frontend caches the inode.
type reportedCtime struct {
	at     int64  // ns
	base   uint64 // the file's last change at the cluster at that time
	next   uint64 // the first later change seen in an event, or 0
	flush  uint64 // the change made by the flush, or 0
	stored int64  // the ctime of that change
}

// Show records attributes that the frontend is about to be given, and returns them with the ctime to
// report. stat says that a program reads them. No open-file reference keeps a directory or FIFO
// alive at the cluster while it is in use, so their attributes are saved.
func (t *Table) Show(n *object.Inode, stat bool) *object.Inode {
	t.mu.Lock()
	defer t.mu.Unlock()
	nd := t.m[n.ID]
	if nd == nil {
		return n
	}
	if stat && nd.open && nd.lastEvent <= n.Change && (nd.ctime == nil || nd.ctime.at != n.Ctime && nd.ctime.stored != n.Ctime) {
		nd.ctime = &reportedCtime{at: n.Ctime, base: n.Change}
	}
	saves := n.IsDir() || n.Type == object.TypeFIFO
	if ctime := nd.ctime.of(n); ctime != n.Ctime || saves {
		n = new(*n)
		n.Ctime = ctime
	}
	if last := nd.last; saves {
		if nd.last = n; last == nil || last.Mode != n.Mode || last.UID != n.UID || last.GID != n.GID {
			t.save(n.ID)
		}
	}
	return n
}

// NoteFlush records the inode after a flush whose last change was made at the given time.
func (t *Table) NoteFlush(n *object.Inode, at int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[n.ID]; nd != nil && nd.ctime != nil && nd.ctime.at == at {
		nd.ctime.flush, nd.ctime.stored = n.Change, n.Ctime
	}
}

// noteEvent records the log index of a change.
func (c *reportedCtime) noteEvent(index uint64) {
	if c != nil && c.next == 0 && index > c.base {
		c.next = index
	}
}

// of returns the ctime to report for n.
func (c *reportedCtime) of(n *object.Inode) int64 {
	if c == nil || c.stored != n.Ctime || c.next != 0 && c.next < c.flush {
		return n.Ctime
	}
	return c.at
}

// KeepCtime records that n replaces a provisional inode that had the given ctime, unless that is 0.
func (t *Table) KeepCtime(n *object.Inode, shown int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	nd := t.m[n.ID]
	switch {
	case nd == nil || shown == 0 || nd.ctime != nil && nd.ctime.at > shown: // stat has shown a later change
		return
	case nd.ctime != nil && nd.ctime.stored == shown:
		shown = nd.ctime.at
	}
	nd.ctime = &reportedCtime{at: shown, base: n.Change, flush: n.Change, stored: n.Ctime}
}
