package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The calls in this file are those of cluster.Backend. They see the queued calls.

func (p *Pipeline) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	if n, ok := p.Cache.Lookup(ctx, dir, name); ok && n == nil {
		return nil, cluster.ErrNoEntry
	} else if ok {
		return n, nil
	}
	ctx, err := p.Cache.Reading(ctx)
	if err != nil {
		return nil, err
	}
	return p.Backend.Lookup(ctx, dir, name)
}

func (p *Pipeline) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	page, err := p.Cache.ReadDir(ctx, dir, cursor, limit, plus)
	if page != nil {
		return page.Entries, page.Next, nil
	}
	if err == nil {
		ctx, err = p.Cache.Reading(ctx)
	}
	if err != nil {
		return nil, "", err
	}
	return p.Backend.ReadDir(ctx, dir, cursor, limit, plus)
}

func (p *Pipeline) GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return p.Cache.GetAttr(ctx, ino, func() (*object.Inode, error) { return p.Backend.GetAttr(ctx, ino) })
}

func (p *Pipeline) Open(ctx context.Context, ino object.InodeID, most int, known uint64) (n *object.Inode, content []byte, err error) {
	cached := most
	if p.mu.Lock(); p.queue.Born(ino) != nil { // fetching its content would end the open batch
		cached = 0
	}
	p.mu.Unlock()
	if n, content = p.Cache.Open(ctx, ino, cached, known); n != nil {
		return n, content, nil
	}
	if err := p.drainFor(ctx, ino); err != nil {
		return nil, nil, err
	}
	return p.Backend.Open(ctx, ino, most, known)
}

// The others need only that the cluster knows the file.

func (p *Pipeline) GetRoom(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	p.mu.Lock()
	p.neverFill(ino)
	p.mu.Unlock()
	if err := p.drainFor(ctx, ino); err != nil {
		return nil, err
	}
	return p.Backend.GetRoom(ctx, ino)
}

func (p *Pipeline) ReadRange(ctx context.Context, ino object.InodeID, off int64, dst []byte, version uint64) (int, error) {
	if err := p.drainFor(ctx, ino); err != nil {
		return 0, err
	}
	return p.Backend.ReadRange(ctx, ino, off, dst, version)
}

func (p *Pipeline) Seek(ctx context.Context, ino object.InodeID, off, block int64, hole bool) (int64, error) {
	if err := p.drainFor(ctx, ino); err != nil {
		return 0, err
	}
	return p.Backend.Seek(ctx, ino, off, block, hole)
}

func (p *Pipeline) StatFS(ctx context.Context, ino object.InodeID) (api.Usage, error) {
	if err := p.drainFor(ctx, ino); err != nil {
		return api.Usage{}, err
	}
	return p.Backend.StatFS(ctx, ino)
}

func (p *Pipeline) Hold(ctx context.Context, inos []object.InodeID) error {
	if err := p.drainFor(ctx, inos...); err != nil {
		return err
	}
	return p.Backend.Hold(ctx, inos)
}

func (p *Pipeline) TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (*object.Lock, error) {
	if err := p.drainFor(ctx, ino); err != nil {
		return nil, err
	}
	return p.Backend.TestLock(ctx, ino, l)
}

// Resolve returns the inode that a name leads to, or 0 if the user finds none there. It commits the
// queued calls only if they change the directory.
func (p *Pipeline) Resolve(ctx context.Context, at object.Spot) (object.InodeID, error) {
	ctx, err := p.Cache.Resolving(ctx, at.Dir)
	if err != nil {
		return 0, err
	}
	if ino, ok := p.Cache.Resolve(ctx, at); ok {
		return ino, nil
	}
	switch n, err := p.Backend.Lookup(ctx, at.Dir, at.Name); {
	case err == nil:
		return n.ID, nil
	case cluster.IsGone(err), cluster.IsMissing(err), object.IsKind(err, object.KindPermission):
		return 0, nil
	default:
		return 0, err
	}
}
