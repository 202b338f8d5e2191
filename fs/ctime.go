package fs

import "github.com/skshohagmiah/bucketdb/storage/object"

// shownCtime is a ctime that stat told of changes that were not flushed yet. The cluster gives them that of their flush, by which
// a backup on another machine finds them. Here it must not move without a change (POSIX, "File Times Update"): so it is shown
// in place of the cluster's for as long as the kernel knows the inode.
type shownCtime struct {
	at     int64  // ns
	over   uint64 // the last change that the file had at the cluster then
	next   uint64 // the first one behind that which an event told of; 0: none
	flush  uint64 // the change that flushed them; 0: none yet
	stored int64  // and its ctime
}

// shown notes the record that stat tells of a file, if that is open.
func (t *nodeTable) shown(n *object.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	nd := t.m[n.ID]
	if nd != nil && nd.file != nil && nd.heard <= n.Change && (nd.ctime == nil || nd.ctime.at != n.Ctime && nd.ctime.stored != n.Ctime) {
		nd.ctime = &shownCtime{at: n.Ctime, over: n.Change}
	}
}

// flushed notes the record after a flush of changes of which the last was made at a time.
func (t *nodeTable) flushed(n *object.Inode, at int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[n.ID]; nd != nil && nd.ctime != nil && nd.ctime.at == at {
		nd.ctime.flush, nd.ctime.stored = n.Change, n.Ctime
	}
}

// heard takes in the index of a change.
func (c *shownCtime) heard(index uint64) {
	if c != nil && c.next == 0 && index > c.over {
		c.next = index
	}
}

// of is the ctime to show of a record.
func (c *shownCtime) of(n *object.Inode) int64 {
	if c == nil || c.stored != n.Ctime || c.next != 0 && c.next < c.flush {
		return n.Ctime
	}
	return c.at
}
