package fs

import (
	"context"
	"errors"
	"io"

	"github.com/skshohagmiah/bucketdb/fs/internal/delegation"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// delegatedBackend is a Backend that answers from delegations where it can. Each call is still one
// linearizable step. A change that it does not wrap is correct too: it recalls the mount's own
// delegations.
type delegatedBackend struct {
	Backend
	cache *delegation.Cache
	lost  *lostCalls
	// skipped is called with a name that programs have made and removed, and the cluster never has.
	skipped func(object.Spot)
}

var errNoEntry = object.Errorf(object.KindNotFound, "no such file or directory")

func (b *delegatedBackend) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	if n, ok := b.cache.Lookup(ctx, dir, name); ok && n == nil {
		return nil, errNoEntry
	} else if ok {
		return n, nil
	}
	ctx, err := b.cache.Reading(ctx)
	if err != nil {
		return nil, err
	}
	return b.Backend.Lookup(ctx, dir, name)
}

func (b *delegatedBackend) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	page, err := b.cache.ReadDir(ctx, dir, cursor, limit, plus)
	if page != nil {
		return page.Entries, page.Next, nil
	}
	if err == nil {
		ctx, err = b.cache.Reading(ctx)
	}
	if err != nil {
		return nil, "", err
	}
	return b.Backend.ReadDir(ctx, dir, cursor, limit, plus)
}

func (b *delegatedBackend) GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return b.cache.GetAttr(ctx, ino, func() (*object.Inode, error) { return b.Backend.GetAttr(ctx, ino) })
}

func (b *delegatedBackend) Open(ctx context.Context, ino object.InodeID, most int, known uint64) (n *object.Inode, content []byte, err error) {
	if n, content = b.cache.Open(ctx, ino, most, known); n != nil {
		return n, content, nil
	}
	if err := b.cache.DrainFor(ctx, ino); err != nil {
		return nil, nil, err
	}
	return b.Backend.Open(ctx, ino, most, known)
}

func (b *delegatedBackend) Accessed(ctx context.Context, reads []api.Access) error {
	if err := b.cache.Drain(ctx); err != nil { // it would change the state that a queued call expects
		return err
	}
	err := b.Backend.Accessed(ctx, reads)
	if err == nil {
		b.cache.Accessed(reads)
	}
	return err
}

// These calls need only that the cluster knows the file.

func (b *delegatedBackend) GetRoom(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	if err := b.cache.DrainFor(ctx, ino); err != nil {
		return nil, err
	}
	return b.Backend.GetRoom(ctx, ino)
}

func (b *delegatedBackend) ReadRange(ctx context.Context, ino object.InodeID, off int64, dst []byte, version uint64) (int, error) {
	if err := b.cache.DrainFor(ctx, ino); err != nil {
		return 0, err
	}
	return b.Backend.ReadRange(ctx, ino, off, dst, version)
}

func (b *delegatedBackend) Seek(ctx context.Context, ino object.InodeID, off, block int64, hole bool) (int64, error) {
	if err := b.cache.DrainFor(ctx, ino); err != nil {
		return 0, err
	}
	return b.Backend.Seek(ctx, ino, off, block, hole)
}

func (b *delegatedBackend) StatFS(ctx context.Context, ino object.InodeID) (api.Usage, error) {
	if err := b.cache.DrainFor(ctx, ino); err != nil {
		return api.Usage{}, err
	}
	return b.Backend.StatFS(ctx, ino)
}

func (b *delegatedBackend) Hold(ctx context.Context, inos []object.InodeID) error {
	if err := b.cache.DrainFor(ctx, inos...); err != nil {
		return err
	}
	return b.Backend.Hold(ctx, inos)
}

func (b *delegatedBackend) TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (*object.Lock, error) {
	if err := b.cache.DrainFor(ctx, ino); err != nil {
		return nil, err
	}
	return b.Backend.TestLock(ctx, ino, l)
}

func (b *delegatedBackend) EarlierFiles(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error) {
	if err := b.cache.Drain(ctx); err != nil {
		return nil, "", err
	}
	return b.Backend.EarlierFiles(ctx, dir, cursor, limit)
}

// These change nothing that is cached, but must follow the queued calls.

func (b *delegatedBackend) Tmpfile(ctx context.Context, dir object.InodeID, node api.NewNode) (*object.Inode, error) {
	if err := b.cache.AwaitTurn(ctx); err != nil {
		return nil, err
	}
	return b.Backend.Tmpfile(ctx, dir, node)
}

func (b *delegatedBackend) Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	if err := b.cache.AwaitTurn(ctx); err != nil {
		return nil, err
	}
	return b.Backend.Draft(ctx, ino)
}

func (b *delegatedBackend) Snap(ctx context.Context, ino, dir object.InodeID, name string) error {
	if err := b.cache.AwaitTurn(ctx); err != nil {
		return err
	}
	return b.Backend.Snap(ctx, ino, dir, name)
}

func (b *delegatedBackend) Locking(ino object.InodeID, l object.Lock) Locking {
	return orderedLocking{b.Backend.Locking(ino, l), b.cache}
}

// orderedLocking commits the queued calls before it takes or releases a lock.
type orderedLocking struct {
	Locking
	cache *delegation.Cache
}

func (l orderedLocking) Try(ctx context.Context) (bool, *object.Lock, error) {
	if err := l.cache.AwaitTurn(ctx); err != nil {
		return false, nil, err
	}
	return l.Locking.Try(ctx)
}

func (l orderedLocking) Wait(ctx context.Context) (bool, error) {
	if err := l.cache.AwaitTurn(ctx); err != nil {
		return false, err
	}
	return l.Locking.Wait(ctx)
}

func (l orderedLocking) Unlock(ctx context.Context) error {
	if err := l.cache.Drain(ctx); err != nil {
		return err
	}
	return l.Locking.Unlock(ctx)
}

// change sends a request that changes one inode, and caches the state that it returns, if any.
func (b *delegatedBackend) change(ctx context.Context, ino object.InodeID, send func(context.Context) (*object.Inode, error)) (*object.Inode, error) {
	ctx, change, err := b.cache.BeginChange(ctx, []object.InodeID{ino})
	if err != nil {
		return nil, err
	}
	n, err := send(ctx)
	change.Returned(n)
	change.End(err)
	return n, err
}

func (b *delegatedBackend) SetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	if n, err := b.cache.QueueSetAttr(ctx, ino, a); n != nil || err != nil {
		return n, err
	}
	defer b.cache.BeginUnqueued(ino)()
	return b.change(ctx, ino, func(ctx context.Context) (*object.Inode, error) { return b.Backend.SetAttr(ctx, ino, a) })
}

func (b *delegatedBackend) Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o api.WriteOptions) (n *object.Inode, at int64, err error) {
	if off == 0 {
		if n, err = b.cache.QueueWrite(ctx, ino, body, o); n != nil || err != nil {
			return n, 0, err
		}
		if o.Size <= api.MaxBatchBytes {
			defer b.cache.BeginUnqueued(ino)()
		}
	}
	n, err = b.change(ctx, ino, func(ctx context.Context) (n *object.Inode, err error) {
		n, at, err = b.Backend.Write(ctx, ino, off, body, o)
		return n, err
	})
	return n, at, err
}

func (b *delegatedBackend) Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error) {
	return b.change(ctx, ino, func(ctx context.Context) (*object.Inode, error) { return b.Backend.Punch(ctx, ino, off, length, grow) })
}

func (b *delegatedBackend) CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (n *object.Inode, copied int64, err error) {
	n, err = b.change(ctx, dst, func(ctx context.Context) (n *object.Inode, err error) {
		n, copied, err = b.Backend.CopyRange(ctx, src, srcOff, dst, dstOff, length)
		return n, err
	})
	return n, copied, err
}

func (b *delegatedBackend) Publish(ctx context.Context, ino object.InodeID, p api.Publish) (*object.Inode, error) {
	return b.change(ctx, ino, func(ctx context.Context) (*object.Inode, error) { return b.Backend.Publish(ctx, ino, p) })
}

// delegatedRanges is the rangeBackend of a delegatedBackend.
type delegatedRanges struct {
	delegated *delegatedBackend
	ranges    rangeBackend
}

func (r delegatedRanges) WriteRanges(ctx context.Context, ino object.InodeID, ranges []api.Range, data []byte, a api.SetAttr) (n *object.Inode, previous uint64, err error) {
	n, err = r.delegated.change(ctx, ino, func(ctx context.Context) (n *object.Inode, err error) {
		n, previous, err = r.ranges.WriteRanges(ctx, ino, ranges, data, a)
		return n, err
	})
	return n, previous, err
}

func (r delegatedRanges) PunchRanges(ctx context.Context, ino object.InodeID, ranges []api.Range) (n *object.Inode, previous uint64, err error) {
	n, err = r.delegated.change(ctx, ino, func(ctx context.Context) (n *object.Inode, err error) {
		n, previous, err = r.ranges.PunchRanges(ctx, ino, ranges)
		return n, err
	})
	return n, previous, err
}

func (b *delegatedBackend) SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error {
	_, err := b.change(ctx, ino, func(ctx context.Context) (*object.Inode, error) {
		return nil, b.Backend.SetXattr(ctx, ino, name, value, create, replace)
	})
	return err
}

func (b *delegatedBackend) RemoveXattr(ctx context.Context, ino object.InodeID, name string) error {
	_, err := b.change(ctx, ino, func(ctx context.Context) (*object.Inode, error) { return nil, b.Backend.RemoveXattr(ctx, ino, name) })
	return err
}

func (b *delegatedBackend) Make(ctx context.Context, dir object.InodeID, name string, node api.NewNode) (n, parent *object.Inode, err error) {
	created, err := b.create(ctx, object.Spot{Dir: dir, Name: name}, node, false)
	if err != nil {
		return nil, nil, err
	}
	return created.Inode, created.Parent, nil
}

// create is Make. With mayQueue, the caller opens the file for writing.
func (b *delegatedBackend) create(ctx context.Context, at object.Spot, node api.NewNode, mayQueue bool) (*delegation.Created, error) {
	if created, err := b.cache.Create(ctx, at, node, mayQueue); created != nil || err != nil {
		return created, err
	}
	ctx, change, err := b.cache.BeginChange(ctx, nil, at)
	if err != nil {
		return nil, err
	}
	n, parent, err := b.Backend.Make(ctx, at.Dir, at.Name, node)
	change.Linked(n, parent)
	change.End(err)
	return &delegation.Created{Inode: n, Parent: parent}, err
}

func (b *delegatedBackend) Link(ctx context.Context, ino, dir object.InodeID, name string) (*object.Inode, error) {
	ctx, change, err := b.cache.BeginChange(ctx, []object.InodeID{ino}, object.Spot{Dir: dir, Name: name})
	if err != nil {
		return nil, err
	}
	n, err := b.Backend.Link(ctx, ino, dir, name)
	change.Returned(n)
	change.Linked(n, nil)
	change.End(err)
	return n, err
}

func (b *delegatedBackend) Remove(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	if parent, queued, err := b.cache.QueueUnlink(ctx, object.Spot{Dir: dir, Name: name}); queued || err != nil {
		return parent, err
	}
	if err := b.cache.AwaitSuccess(ctx); err != nil {
		return nil, err
	}
	ctx, change, err := b.cache.BeginChange(ctx, nil, object.Spot{Dir: dir, Name: name})
	if err != nil {
		return nil, err
	}
	parent, err := b.Backend.Remove(ctx, dir, name)
	change.Linked(nil, parent)
	change.End(err)
	return parent, err
}

func (b *delegatedBackend) Rmdir(ctx context.Context, dir object.InodeID, name string) error {
	at := object.Spot{Dir: dir, Name: name}
	if err := b.cache.AwaitSuccess(ctx); err != nil && (!errors.Is(err, delegation.ErrAfterRefusal) || b.lost.concerns(at)) {
		return err
	}
	ctx, change, err := b.cache.BeginChange(ctx, nil, at)
	if err != nil {
		return err
	}
	err = b.Backend.Rmdir(ctx, dir, name)
	change.Linked(nil, nil)
	change.End(err)
	return err
}

func (b *delegatedBackend) Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f api.RenameFlags) error {
	from, to := object.Spot{Dir: dir, Name: name}, object.Spot{Dir: newDir, Name: newName}
	queued, merged, err := b.cache.QueueRename(ctx, from, to, f)
	if merged {
		b.skipped(from)
	}
	if queued || err != nil {
		return err
	}
	refusal := b.cache.AwaitSuccess(ctx)
	switch {
	case refusal != nil && (!errors.Is(refusal, delegation.ErrAfterRefusal) || b.lost.concerns(from) || f.Exchange && b.lost.concerns(to)):
		return refusal
	case refusal != nil && !f.NoReplace && !f.Exchange:
		f.NoReplace = true
	default:
		refusal = nil
	}
	if err = b.cache.Rename(ctx, from, to, f); refusal != nil && object.IsKind(err, object.KindExists) {
		return refusal
	}
	return err
}
