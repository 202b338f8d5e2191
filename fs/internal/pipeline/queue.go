package pipeline

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The methods named queue... queue a call and apply it to the cache. Each returns nil, or false, without
// an error if the caller must send the call itself.

// writable returns a directory in which calls could be queued under a claim, or nil. Its attributes
// may be unknown, as they are after an rmdir in it. It may release mu.
func (p *Pipeline) writable(ctx context.Context, id object.InodeID) (*dir, error) {
	if !p.mayClaim() || p.dir(id) == nil {
		return nil, nil
	}
	if err := p.queue.AwaitRoom(ctx); err != nil {
		return nil, err
	}
	if d := p.use(ctx, id); d != nil && !d.IsChanging() && !p.lowSpace {
		return d, nil
	}
	return nil, nil
}

// makeRoomToRemove tries to make room for one more call and a mark, if a name's file is born in the
// open batch.
func (p *Pipeline) makeRoomToRemove(d *dir, name string) {
	if e := d.Entry(name); e != nil && p.queue.Born(e.ID) != nil {
		p.queue.MakeRoom(queue.RemovalCalls, queue.RemovalBytes)
	}
}

// frees reports whether a queued call removes a name. If that call fails, a create under the name
// fails too, and loses its content.
func (p *Pipeline) frees(at object.Spot) bool {
	for k := range p.queue.All() {
		if k.Directory() == at.Dir && string(k.Name) == at.Name && (k.IsRemoval() || k.Op == api.BatchRename) {
			return true
		}
	}
	return false
}

// push queues a call.
func (p *Pipeline) push(k *queue.Call) {
	if last := p.queue.Last(); last != nil && last.Dir == k.Dir {
		k.DirPath = last.DirPath
	} else {
		k.DirPath = p.PathOf(k.Directory())
	}
	if p.queue.Push(p.view.Holder(), k) {
		p.creates = max(p.creates-switchCost, -maxSpreadDelay)
	}
}

// queueIn queues a call that changes the entries of d, in the partition of a part, and returns what
// the cache makes of it.
func (p *Pipeline) queueIn(d *dir, host object.InodeID, k api.BatchCall) *object.Inode {
	k.Dir, k.Part, k.At = api.ID(d.ID), d.via(host), cmp.Or(k.At, time.Now().UnixNano())
	p.push(&queue.Call{BatchCall: k, QuotaIn: d.QuotaIn()})
	return p.applyIn(d, k)
}

// applyIn has the cache show a call that changes the entries of d.
func (p *Pipeline) applyIn(d *dir, k api.BatchCall) *object.Inode {
	d.claim.createdAt = p.now()
	p.useClaim(d.ID)
	return p.view.Apply(k)
}

// seen returns the condition that an inode is as it is cached.
func seen(n *object.Inode) api.SeenState { return api.SeenState{Change: n.Change, Ctime: n.Ctime} }

// queueSetAttr changes the attributes of a file that is born in the open batch, or of a claimed
// directory.
func (p *Pipeline) queueSetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	if !p.Writeback || a.Size != nil || a.ContentType != nil || a.Meta != nil {
		return nil, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClaimed(ino) {
		return p.queueDirAttr(ctx, ino, a)
	}
	k, n := p.queue.Born(ino), p.view.Attr(ino)
	if k == nil || n == nil || n.IsDir() {
		return nil, nil
	}
	p.queue.Amend(k, func() { mergeAttr(&k.Attr, a) })
	return p.view.Apply(api.BatchCall{Op: api.BatchSetAttr, Inode: api.ID(ino), Attr: a}), nil
}

// queueDirAttr changes a directory's times or, if this client has just made it, any attributes.
// Those of a split one are a sum, on which no call can be conditional.
func (p *Pipeline) queueDirAttr(ctx context.Context, id object.InodeID, a api.SetAttr) (*object.Inode, error) {
	d, err := p.writable(ctx, id)
	if d == nil || d.Attr() == nil || d.isSplit() || !d.claim.held || !d.claim.made && (a.Mode != nil || a.UID != nil || a.GID != nil) {
		return nil, err
	}
	// The calls in it depend on its mode, and change its times.
	k := p.queue.Last()
	if k == nil || k != p.queue.Born(id) && (k.Op != api.BatchSetAttr || k.Directory() != id) {
		k = &queue.Call{BatchCall: api.BatchCall{Op: api.BatchSetAttr, Dir: api.ID(id), Seen: seen(d.Attr())}}
		p.push(k)
	}
	p.useClaim(id)
	mergeAttr(&k.Attr, a)
	return p.view.Apply(api.BatchCall{Op: api.BatchSetAttr, Dir: api.ID(id), Attr: a}), nil
}

// mergeAttr adds a to the attributes of a queued call.
func mergeAttr(queued *api.SetAttr, a api.SetAttr) {
	setIf(&queued.Mode, a.Mode)
	setIf(&queued.UID, a.UID)
	setIf(&queued.GID, a.GID)
	setIf(&queued.Atime, a.Atime)
	setIf(&queued.Mtime, a.Mtime)
}

func setIf[T uint32 | int64](queued **T, value *T) {
	if value != nil {
		*queued = new(*value)
	}
}

// queueRename renames a file that is born in the open batch within its directory, if the new name
// is unused. A replacement would take two calls, which a batch may send apart. merged means that
// the file is created under its new name instead, so that the cluster never has the old one.
func (p *Pipeline) queueRename(ctx context.Context, from, to object.Spot, f api.RenameFlags) (queued, merged bool, _ error) {
	if !p.Writeback || from.Dir != to.Dir || from == to || f.Exchange || f.Whiteout {
		return false, false, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	d, err := p.writable(ctx, from.Dir)
	if d == nil || !d.claim.held || !d.Lacks(to.Name) {
		return false, false, err
	}
	p.makeRoomToRemove(d, from.Name)
	e := d.coveredFile(from.Name)
	if e == nil || p.queue.Born(e.ID) == nil {
		return false, false, nil
	}
	k := p.queue.Born(e.ID)
	rename := api.BatchCall{Op: api.BatchRename, Dir: api.ID(d.ID), Name: api.Name(from.Name), NewName: api.Name(to.Name),
		Inode: api.ID(e.ID), At: time.Now().UnixNano(), Seen: seen(d.FileAttr(e))}
	if merged = k == p.queue.Last() && !p.frees(to); merged {
		p.queue.Amend(k, func() { k.Name, k.At = rename.NewName, rename.At })
		p.applyIn(d, rename)
	} else {
		p.queue.Mark(e.ID, e.Name)
		p.queueIn(d, d.PartIn(e.ID.Partition()), rename)
	}
	return true, merged, nil
}
