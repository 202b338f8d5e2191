package metacache

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A new file's first content joins its create or, once that is sealed, is queued as a fill. See
// "Filling a file" in fs/DESIGN.md.

// maxQueuedContent is the most content that a queued call carries.
const maxQueuedContent = api.MaxBatchBytes * 3 / 4

// QueueWrite queues a new file's first write, which starts at offset 0.
func (c *Cache) QueueWrite(ctx context.Context, ino object.InodeID, data []byte, o api.WriteOptions) (*object.Inode, error) {
	if !c.Writeback || !isFirstContent(o) {
		return nil, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.queue.Born(ino) != nil && !c.queue.Fits(0, len(data)) {
		if err := c.queue.AwaitRoom(ctx); err != nil {
			return nil, err
		}
		c.queue.MakeRoom(0, int(o.Size))
	}
	k, err := c.queueContent(ctx, ino, data)
	if k == nil {
		return nil, err
	}
	return c.noteContent(ino, k, o), nil
}

// JoinCreate is QueueWrite if that needs no wait, because the file's create is in the open batch and
// the content fits there. Otherwise it returns nil.
func (c *Cache) JoinCreate(ino object.InodeID, data []byte, o api.WriteOptions) *object.Inode {
	if !c.Writeback || !isFirstContent(o) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.queue.Born(ino); k != nil && c.queue.Fits(0, len(data)) && c.amendCreate(k, data) {
		return c.noteContent(ino, k, o)
	}
	return nil
}

// noteContent caches the result of a write whose data the call k carries, and returns it.
func (c *Cache) noteContent(ino object.InodeID, k *queue.Call, o api.WriteOptions) *object.Inode {
	n := c.cachedAttr(ino)
	n.Size, n.Blocks, n.ETagValue = o.Size, o.Size, ""
	o.Attr.Mtime = cmp.Or(o.Attr.Mtime, new(time.Now().UnixNano()))
	setProvisional(n, &k.Attr, o.Attr)
	c.neverFill(ino)
	out := new(*n)
	c.trim()
	return out
}

// isFirstContent reports whether a write to an empty file can be queued.
func isFirstContent(o api.WriteOptions) bool {
	cond, a := o.Cond, o.Attr
	matches := len(cond.IfMatch) == 0 || slices.Contains(cond.IfMatch, emptyETag)
	return matches && len(cond.IfNoneMatch) == 0 && cond.IfUnmodifiedSince.IsZero() && o.SHA256 == nil &&
		0 < o.Size && o.Size <= maxQueuedContent && a.Size == nil && a.ContentType == nil && a.Meta == nil
}

// queueContent returns the call that it has given an empty file's content, or nil.
func (c *Cache) queueContent(ctx context.Context, ino object.InodeID, data []byte) (*queue.Call, error) {
	k := c.queue.Born(ino)
	if k == nil {
		return c.queueFill(ctx, ino, data)
	}
	if !c.amendCreate(k, data) {
		return nil, nil
	}
	return k, nil
}

// amendCreate gives a create in the open batch its content, unless the file has some.
func (c *Cache) amendCreate(k *queue.Call, data []byte) bool {
	if n := c.cachedAttr(object.InodeID(k.Inode)); n == nil || n.IsDir() || n.Size > 0 {
		return false
	}
	c.queue.Amend(k, func() { k.Content, k.Size = bytes.Clone(data), len(data) })
	return true
}

// queueFill queues the content of a file whose create is sealed, or returns nil. It waits for that
// create, releasing mu meanwhile, so that no response can show the file as empty afterwards.
func (c *Cache) queueFill(ctx context.Context, ino object.InodeID, data []byte) (*queue.Call, error) {
	if c.unfilled(ino) == nil {
		return nil, nil
	}
	if err := c.queue.AwaitBirth(ctx, ino); err != nil {
		return nil, queue.NotSent(err)
	}
	e := c.unfilled(ino)
	if e == nil {
		return nil, nil
	}
	d, err := c.writable(ctx, e.parent.id)
	if d != e.parent || c.unfilled(ino) != e || c.queue.Pending()[ino] > 0 {
		return nil, err
	}
	k := &queue.Call{QuotaIn: d.quotaIn, BatchCall: api.BatchCall{Op: api.BatchFill, Dir: api.ID(d.id), Name: api.Name(e.name),
		Part: d.via(d.partIn(ino.Partition())), Inode: api.ID(ino), Seen: seen(e.attr), Content: bytes.Clone(data), Size: len(data)}}
	c.push(k)
	c.useClaim(d.id)
	c.changed.add(e.attr)
	return k, nil
}

// unfilled returns the entry of an empty file that no other client can know, or nil.
func (c *Cache) unfilled(ino object.InodeID) *entry {
	e := c.files[ino]
	if e == nil || e.fillsIn != e.parent.claim.round || !e.parent.claim.held || c.fileAttr(e) == nil || e.attr.Size > 0 {
		return nil
	}
	return e
}

// NeverFill must precede a request whose response may show a newer state of a file than is cached. A
// fill would then seem older.
func (c *Cache) NeverFill(ino object.InodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.neverFill(ino)
}

func (c *Cache) neverFill(ino object.InodeID) {
	if e := c.files[ino]; e != nil {
		e.fillsIn = 0
	}
}

// Sealing gives a file the ctime that stat has shown, and has it marked if a program may still write it.
func (o outcomes) Sealing(k *queue.Call) {
	c, ino := o.cache, object.InodeID(k.Inode)
	if n := c.cachedAttr(ino); n != nil && !n.IsDir() {
		k.Seen.Ctime = n.Ctime
	}
	if k.Unfilled = c.unfilled(ino) != nil && c.IsOpen(ino); !k.Unfilled {
		c.neverFill(ino)
	}
}
