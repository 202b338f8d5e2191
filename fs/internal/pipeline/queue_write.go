package pipeline

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A new file's first content joins its create or, once that is sealed, is queued as a fill. See
// "Filling a file" in fs/DESIGN.md.

// maxQueuedContent is the most content that a queued call carries.
const maxQueuedContent = api.MaxBatchBytes * 3 / 4

// queueWrite queues a new file's first write, which starts at offset 0.
func (p *Pipeline) queueWrite(ctx context.Context, ino object.InodeID, data []byte, o api.WriteOptions) (*object.Inode, error) {
	if !p.Writeback || !isFirstContent(o) {
		return nil, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.queue.Born(ino) != nil && !p.queue.Fits(0, len(data)) {
		if err := p.queue.AwaitRoom(ctx); err != nil {
			return nil, err
		}
		p.queue.MakeRoom(0, int(o.Size))
	}
	if k := p.queue.Born(ino); k != nil {
		return p.amendCreate(k, data, o.Attr), nil
	}
	return p.queueFill(ctx, ino, data, o.Attr)
}

// JoinCreate is Write if that needs no wait, because the file's create is in the open batch and
// the content fits there. Otherwise it does nothing, and returns nil.
func (p *Pipeline) JoinCreate(ino object.InodeID, data []byte, o api.WriteOptions) *object.Inode {
	if o.Size = int64(len(data)); !p.Writeback || !isFirstContent(o) {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if k := p.queue.Born(ino); k != nil && p.queue.Fits(0, len(data)) {
		return p.amendCreate(k, data, o.Attr)
	}
	return nil
}

// noteContent gives a write's attributes to the call k that carries its data, and returns its result.
// dir is 0 if that call is the create.
func (p *Pipeline) noteContent(k *queue.Call, dir api.ID, a api.SetAttr) *object.Inode {
	a.Mtime = cmp.Or(a.Mtime, new(time.Now().UnixNano()))
	mergeAttr(&k.Attr, a)
	p.neverFill(object.InodeID(k.Inode))
	defer p.view.Trim()
	return p.view.Apply(api.BatchCall{Op: api.BatchFill, Dir: dir, Inode: k.Inode, Size: k.Size, Attr: a})
}

// isFirstContent reports whether a write to an empty file can be queued.
func isFirstContent(o api.WriteOptions) bool {
	cond, a := o.Cond, o.Attr
	matches := len(cond.IfMatch) == 0 || slices.Contains(cond.IfMatch, metacache.EmptyETag)
	return matches && len(cond.IfNoneMatch) == 0 && cond.IfUnmodifiedSince.IsZero() && o.SHA256 == nil &&
		0 < o.Size && o.Size <= maxQueuedContent && a.Size == nil && a.ContentType == nil && a.Meta == nil
}

// amendCreate gives a create in the open batch its content, or returns nil if the file has some.
func (p *Pipeline) amendCreate(k *queue.Call, data []byte, a api.SetAttr) *object.Inode {
	if n := p.view.Attr(object.InodeID(k.Inode)); n == nil || n.IsDir() || n.Size > 0 {
		return nil
	}
	p.queue.Amend(k, func() { k.Content, k.Size = bytes.Clone(data), len(data) })
	return p.noteContent(k, 0, a)
}

// queueFill queues the content of a file whose create is sealed, or returns nil. It waits for that
// create, releasing mu meanwhile, so that no response can show the file as empty afterwards.
func (p *Pipeline) queueFill(ctx context.Context, ino object.InodeID, data []byte, a api.SetAttr) (*object.Inode, error) {
	if p.unfilled(ino) == nil {
		return nil, nil
	}
	if err := p.queue.AwaitBirth(ctx, ino); err != nil {
		return nil, queue.NotSent(err)
	}
	e := p.unfilled(ino)
	if e == nil {
		return nil, nil
	}
	d, err := p.writable(ctx, e.Dir())
	if d == nil || p.unfilled(ino) != e || p.queue.Pending()[ino] > 0 {
		return nil, err
	}
	k := &queue.Call{QuotaIn: d.QuotaIn(), BatchCall: api.BatchCall{Op: api.BatchFill, Dir: api.ID(d.ID), Name: api.Name(e.Name),
		Part: d.via(d.PartIn(ino.Partition())), Inode: api.ID(ino), Seen: seen(d.FileAttr(e)), Content: bytes.Clone(data), Size: len(data)}}
	p.push(k)
	p.useClaim(d.ID)
	return p.noteContent(k, k.Dir, a), nil
}

// unfilled returns the entry of an empty file that no other client can know, or nil.
func (p *Pipeline) unfilled(ino object.InodeID) *metacache.Entry {
	if e := p.view.File(ino); e != nil {
		if d := p.dir(e.Dir()); e.FillsIn == d.claim.round && d.claim.held && d.FileAttr(e) != nil && d.FileAttr(e).Size == 0 {
			return e
		}
	}
	return nil
}

// neverFill must precede a request whose response may show a newer state of a file than is cached. A
// fill would then seem older.
func (p *Pipeline) neverFill(ino object.InodeID) {
	if e := p.view.File(ino); e != nil {
		e.FillsIn = 0
	}
}
