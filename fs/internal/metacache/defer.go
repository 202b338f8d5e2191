package metacache

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The functions here apply a call to the cache and queue it. Each returns nil, or false, without an
// error if the caller must send the call itself.

const (
	// Queued directories share their parent's partition. After spreadAfter creates the next mkdir is
	// sent instead, so that a large tree is spread over the cluster.
	spreadAfter = 1024
	// Programs that work in two partitions at once end a batch at every switch between them. Each
	// switch puts the next such mkdir off by switchCost creates, up to maxSpreadDelay.
	switchCost, maxSpreadDelay = 128, 32 << 10
	// emptyETag is the MD5 of nothing.
	emptyETag = "d41d8cd98f00b204e9800998ecf8427e"
)

// deferral is the state of answering calls from the cache.
type deferral struct {
	// Recalls are not acknowledged until the batches up to this number have ended.
	recalled uint64
	late     lateCalls
	creates  int // counts up to spreadAfter
	removals removals
}

// writable returns a directory in which calls could be queued under a claim, or nil. Its attributes
// may be unknown, as they are after an rmdir in it. It may release mu.
func (c *Cache) writable(ctx context.Context, id object.InodeID) (*record, error) {
	if !c.mayClaim() || c.dirs[id] == nil {
		return nil, nil
	}
	if err := c.queue.AwaitRoom(ctx); err != nil {
		return nil, err
	}
	if d := c.use(ctx, id); d != nil && c.changing[id] == nil && d.complete && !d.claim.refused && !c.lowSpace {
		return d, nil
	}
	return nil, nil
}

func (c *Cache) lacks(d *record, name string) bool { return c.isUnlisted(d, name) && !isAlias(name) }

// makeRoomToRemove tries to make room for one more call and a mark, if a name's file is born in the
// open batch.
func (c *Cache) makeRoomToRemove(d *record, name string) {
	if e := c.entry(d, name); e != nil && c.queue.Born(e.id) != nil {
		c.queue.MakeRoom(queue.RemovalCalls, queue.RemovalBytes)
	}
}

// frees reports whether a queued call removes a name. If that call fails, a create under the name
// fails too, and loses its content.
func (c *Cache) frees(at object.Spot) bool {
	for k := range c.queue.All() {
		if k.Directory() == at.Dir && string(k.Name) == at.Name && (k.IsRemoval() || k.Op == api.BatchRename) {
			return true
		}
	}
	return false
}

// push queues a call.
func (c *Cache) push(k *queue.Call) {
	if last := c.queue.Last(); last != nil && last.Dir == k.Dir {
		k.DirPath = last.DirPath
	} else {
		k.DirPath = c.PathOf(k.Directory())
	}
	if c.queue.Push(c.holder, k) {
		c.creates = max(c.creates-switchCost, -maxSpreadDelay)
	}
	if c.touch(k.Directory()); k.Inode != 0 {
		c.touch(object.InodeID(k.Inode))
	}
}

// stamp returns a time after an inode's ctime, which orders its provisional states.
func stamp(n *object.Inode) int64 { return max(time.Now().UnixNano(), n.Ctime+1) }

// queueIn queues a call that changes the entries of d, in the partition of a part.
func (c *Cache) queueIn(d *record, host part, k api.BatchCall) {
	k.Dir, k.Part, k.At = api.ID(d.id), d.via(host), cmp.Or(k.At, time.Now().UnixNano())
	c.changeEntries(d, k.At)
	c.push(&queue.Call{BatchCall: k, QuotaIn: d.quotaIn})
}

// changeEntries sets the times of d for a call that changes its entries.
func (c *Cache) changeEntries(d *record, at int64) {
	if d.attr != nil { // callers only ever get copies
		d.attr.Mtime, d.attr.Ctime, d.attr.Implicit = at, stamp(d.attr), false
	}
	d.claim.createdAt = c.Now()
	c.useClaim(d.id)
}

// provisional returns a new inode in d, as the cluster will make it. An ID must be left.
func (c *Cache) provisional(d *record, node api.NewNode) *object.Inode {
	r, at := c.ranges[d.host().id.Partition()], time.Now().UnixNano()
	n := &object.Inode{ID: r.Next, Type: object.FileType(node.Type), Mode: node.Mode, UID: node.UID, GID: node.GID, Nlink: 1,
		Atime: at, Mtime: at, Ctime: at, Btime: at, Version: r.Next.Born(), Change: r.Next.Born(), ETagValue: emptyETag}
	if n.Type == object.TypeSymlink {
		n.Target, n.Size, n.ETagValue = string(node.Target), int64(len(node.Target)), ""
	}
	n.Inherit(d.attr, node.Umasked)
	n.RoomIn = d.quotaIn
	r.Next++
	r.Left--
	return n
}

// seen returns the condition that an inode is as it is cached.
func seen(n *object.Inode) api.SeenState { return api.SeenState{Change: n.Change, Ctime: n.Ctime} }

// mayCreate reports whether the client has the claim and the inode ID to queue a create in d.
func (c *Cache) mayCreate(d *record, isDir bool) bool {
	return d.claim.held && (!isDir || d.claim.batched) && c.idsLeft(d.host().id.Partition()) > 0
}

// awaitsIDs reports whether a create in d, which may be nil, needs the IDs that a queued batch reserves.
func (c *Cache) awaitsIDs(d *record) bool {
	if d == nil {
		return false
	}
	r := c.ranges[d.host().id.Partition()]
	return r != nil && r.Left == 0 && r.Requested
}

// queueCreate creates a provisional inode. In a series of creates it first gets the claim and the
// IDs that it lacks, so that the calls that follow on the new inode are queued too.
func (c *Cache) queueCreate(ctx context.Context, at object.Spot, node api.NewNode) (*Created, error) {
	isDir := node.Type == api.Type(object.TypeDirectory)
	inSeries := c.isCreating()
	c.createdAt, c.creates = c.Now(), min(c.creates+1, spreadAfter)
	if isDir && c.creates == spreadAfter {
		c.creates = 0
		return nil, nil
	}
	if !isDir {
		c.awaitLateCalls(ctx)
	}
	quotaIn, done := c.reserveFile(ctx, at.Dir, inSeries)
	defer done()
	if c.awaitsIDs(c.dirs[at.Dir]) {
		if err := c.queue.Drain(ctx); err != nil {
			return nil, queue.NotSent(err)
		}
	}
	d, err := c.writable(ctx, at.Dir)
	if d == nil || d.attr == nil || !c.lacks(d, at.Name) || !isDir && !c.spaceKnown {
		return nil, err
	}
	if !c.mayCreate(d, isDir) && (inSeries || isDir && d.claim.held) {
		c.claimDirs(ctx, []marking{{dir: d}}, true)
		d, err = c.writable(ctx, at.Dir)
	}
	if d == nil || d.attr == nil || !c.lacks(d, at.Name) || !c.mayCreate(d, isDir) || d.quotaIn != quotaIn {
		return nil, err
	}
	n, host := c.provisional(d, node), d.host()
	d.noteBirth()
	c.queueIn(d, host, api.BatchCall{Op: api.BatchCreate, Name: api.Name(at.Name), Inode: api.ID(n.ID), At: n.Mtime, Node: &node,
		Attr: api.SetAttr{Atime: new(n.Atime), Mtime: new(n.Mtime)}})
	if r := c.ranges[host.id.Partition()]; !r.Requested {
		c.queue.Refill(r)
	}
	if isDir {
		n.Nlink, n.Parent = 2, d.id
		d.attr.Nlink++
		c.put(d, at.Name, n.ID, n.Type, nil)
		born := c.addDir(n.ID, []part{{id: n.ID, channel: host.channel, term: host.term}})
		born.quotaIn = d.quotaIn
		born.attr, born.complete = cacheable(n, nil), true
		born.claim.held, born.claim.batched, born.claim.made = true, true, true
	} else {
		e := c.put(d, at.Name, n.ID, n.Type, n)
		if e.coverable, e.queuedAt = true, c.Now(); c.trees && n.Type == object.TypeRegular {
			e.fillsIn = d.claim.round
		}
		c.changed.add(n)
	}
	out := &Created{Inode: n, Parent: new(*d.attr)}
	c.trim()
	return out, nil
}

// QueueSetAttr changes the attributes of a file that is born in the open batch, or of a claimed
// directory.
func (c *Cache) QueueSetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	if !c.Writeback || a.Size != nil || a.ContentType != nil || a.Meta != nil {
		return nil, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClaimed(ino) {
		return c.queueDirAttr(ctx, ino, a)
	}
	k, n := c.queue.Born(ino), c.cachedAttr(ino)
	if k == nil || n == nil || n.IsDir() {
		return nil, nil
	}
	c.queue.Amend(k, func() { setProvisional(n, &k.Attr, a) })
	return new(*n), nil
}

// queueDirAttr changes a directory's times or, if this client has just made it, any attributes.
// Those of a split one are a sum, on which no call can be conditional.
func (c *Cache) queueDirAttr(ctx context.Context, id object.InodeID, a api.SetAttr) (*object.Inode, error) {
	d, err := c.writable(ctx, id)
	if d == nil || d.attr == nil || d.isSplit() || !d.claim.held || !d.claim.made && (a.Mode != nil || a.UID != nil || a.GID != nil) {
		return nil, err
	}
	// The calls in it depend on its mode, and change its times.
	k := c.queue.Last()
	if k == nil || k != c.queue.Born(id) && (k.Op != api.BatchSetAttr || k.Directory() != id) {
		k = &queue.Call{BatchCall: api.BatchCall{Op: api.BatchSetAttr, Dir: api.ID(id), Seen: seen(d.attr)}}
		c.push(k)
	}
	c.useClaim(id)
	setProvisional(d.attr, &k.Attr, a)
	return new(*d.attr), nil
}

// setProvisional applies a to a cached inode, and adds it to the attributes of its call.
func setProvisional(n *object.Inode, queued *api.SetAttr, a api.SetAttr) {
	if a.Mode != nil {
		n.Xattrs = maps.Clone(n.Xattrs) // copies of the inode share them
		n.Chmod(*a.Mode)
	}
	setIf(&n.Mode, &queued.Mode, a.Mode)
	setIf(&n.UID, &queued.UID, a.UID)
	setIf(&n.GID, &queued.GID, a.GID)
	setIf(&n.Atime, &queued.Atime, a.Atime)
	setIf(&n.Mtime, &queued.Mtime, a.Mtime)
	n.Ctime = stamp(n)
}

func setIf[T uint32 | int64](field *T, queued **T, value *T) {
	if value != nil {
		*field, *queued = *value, new(*value)
	}
}

// coveredFile returns the entry of a file whose attributes are cached, or nil.
func (c *Cache) coveredFile(d *record, name string) *entry {
	if e := c.entry(d, name); e != nil && c.fileAttr(e) != nil {
		return e
	}
	return nil
}

// QueueRename renames a file that is born in the open batch within its directory, if the new name
// is unused. A replacement would take two calls, which a batch may send apart. merged means that
// the file is created under its new name instead, so that the cluster never has the old one.
func (c *Cache) QueueRename(ctx context.Context, from, to object.Spot, f api.RenameFlags) (queued, merged bool, _ error) {
	if !c.Writeback || from.Dir != to.Dir || from == to || f.Exchange || f.Whiteout {
		return false, false, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	d, err := c.writable(ctx, from.Dir)
	if d == nil || !d.claim.held || !c.lacks(d, to.Name) {
		return false, false, err
	}
	c.makeRoomToRemove(d, from.Name)
	e := c.coveredFile(d, from.Name)
	if e == nil || c.queue.Born(e.id) == nil {
		return false, false, nil
	}
	k := c.queue.Born(e.id)
	if merged = k == c.queue.Last() && !c.frees(to); merged {
		c.queue.Amend(k, func() { k.Name, k.At = api.Name(to.Name), time.Now().UnixNano() })
		c.changeEntries(d, k.At)
	} else {
		c.queue.Mark(e.id, e.name)
		c.queueIn(d, d.partIn(e.id.Partition()), api.BatchCall{Op: api.BatchRename, Name: api.Name(from.Name), NewName: api.Name(to.Name),
			Inode: api.ID(e.id), Seen: seen(e.attr)})
	}
	n := e.attr
	n.Ctime = stamp(n)
	c.forget(d, from.Name)
	c.put(d, to.Name, n.ID, n.Type, n).coverable = true
	return true, merged, nil
}
