package metacache

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Applied is an inode after a batch.
type Applied struct {
	Inode      *object.Inode
	Own        bool  // its last change is the batch
	ShownCtime int64 // of the provisional inode that it replaces, or 0
	Filled     bool  // the batch has made its version, from the one of its birth
}

// outcomes is the cache as its queue sees it.
type outcomes struct{ cache *Cache }

// Committing reports the committed inodes, while changes to them still wait for the queue.
func (o outcomes) Committing(commit queue.Commit) {
	c, results := o.cache, make([]Applied, len(commit.Attrs))
	for i, n := range commit.Inodes {
		results[i] = Applied{Inode: n, Own: n.Change == commit.Index}
		results[i].Filled = n.Version == commit.Entry && slices.ContainsFunc(commit.Done, func(k *queue.Call) bool {
			return k.Op == api.BatchFill && object.InodeID(k.Inode) == n.ID
		})
		if shown := c.cachedAttr(n.ID); shown != nil && c.queue.Pending()[n.ID] == commit.Changed[n.ID] && !c.lacksCtime(n.ID) {
			results[i].ShownCtime = shown.Ctime
		}
	}
	c.mu.Unlock()
	defer c.mu.Lock()
	c.OnApplied(results)
}

// LacksCtime reports whether the cluster has yet to choose a file's ctime, so that no program may see
// the provisional one. A create carries its ctime; a fill or a rename cannot.
func (c *Cache) LacksCtime(ino object.InodeID) bool {
	if !c.Writeback {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lacksCtime(ino)
}

func (c *Cache) lacksCtime(ino object.InodeID) bool {
	if c.queue.Pending()[ino] == 0 {
		return false
	}
	for k := range c.queue.All() {
		if object.InodeID(k.Inode) == ino && (k.Op == api.BatchFill || k.Op == api.BatchRename) {
			return true
		}
	}
	return false
}

// Committed replaces the provisional inodes.
func (o outcomes) Committed(commit queue.Commit) map[object.InodeID]api.SeenState {
	c, exact := o.cache, map[object.InodeID]api.SeenState{}
	for _, k := range commit.Done {
		if k.Op == api.BatchCreate && k.Node.Type == api.Type(object.TypeDirectory) && commit.Index != 0 {
			c.noteClaim(object.InodeID(k.Inode), commit.Index)
		}
		if k.Op == api.BatchRmdir {
			c.forgetRemoved(object.InodeID(k.Inode))
		}
		if k.IsMarked() && k.Part == 0 && commit.Index != 0 { // it has renewed the claim
			c.noteClaim(k.Directory(), commit.Index)
		}
	}
	for id := range commit.Changed {
		if d := c.dirs[id]; c.queue.Pending()[id] == 0 {
			c.forgetAttr(id)
		} else if d != nil && d.attr != nil && !d.isSplit() && commit.Stamped[id] { // the condition of the calls to come
			d.attr.Change = max(d.attr.Change, commit.Entry)
		}
	}
	for _, n := range commit.Inodes {
		// An access time can raise a directory's Change at any moment, and then only its ctime
		// counts.
		if d := c.dirs[n.ID]; n.Change == commit.Entry || d != nil && c.leased(d, c.Now()) {
			exact[n.ID] = seen(n)
		}
		if c.lowSpace = c.lowSpace || n.Room != nil; c.queue.Pending()[n.ID] == 0 {
			c.setAttr(n)
		}
	}
	return exact
}

// Failed drops the cache, which shows the effects of the lost calls, and reports them.
func (o outcomes) Failed(calls []queue.Failed) {
	c := o.cache
	if slices.ContainsFunc(calls, func(f queue.Failed) bool { return f.Holder == c.holder }) {
		c.reset()
	}
	c.mu.Unlock()
	defer c.mu.Lock()
	for _, f := range calls {
		c.OnFailed(f)
	}
}

// orphan must follow the loss of a directory that queued calls change. The leader learns of a new
// directory's delegation only through its parent's, so those are given up too.
func (c *Cache) orphan(parent *record) {
	c.recalled = c.queue.Barrier()
	for k := range c.queue.All() {
		if d := c.dirs[object.InodeID(k.Inode)]; d != nil && k.Directory() == parent.id {
			c.giveUp(d)
		}
	}
}

// WithQueue calls use with the queue's lock held.
func (c *Cache) WithQueue(use func(*queue.Queue) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return use(c.queue)
}
