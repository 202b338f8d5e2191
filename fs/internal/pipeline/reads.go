package pipeline

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The calls in this file are those of cluster.Backend. They see the queued steps, and name the holder, so
// that they end none of its claims.

// reading returns the context of a read, once the cluster has all changes of some inodes.
func (p *Pipeline) reading(ctx context.Context, inos ...object.InodeID) (context.Context, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.queue.DrainFor(ctx, inos...)
	return p.view.AsHolder(ctx), err
}

// fetching is a read of attributes in flight. It has the inodes whose last step has ended meanwhile, and
// which the response may show without it.
type fetching struct{ settled []map[object.InodeID]uint64 }

// beginFetch must precede a read whose result goes to shown, and end must follow that. Both take mu.
func (p *Pipeline) beginFetch() (f *fetching, end func()) {
	if !p.Writeback {
		return nil, func() {}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	f = &fetching{}
	p.fetches[f] = struct{}{}
	return f, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.fetches, f)
	}
}

func (f *fetching) mayLack(id object.InodeID) bool {
	return slices.ContainsFunc(f.settled, func(settled map[object.InodeID]uint64) bool { _, ok := settled[id]; return ok })
}

// shown returns an inode from the cluster as the queued steps leave it, or nil if that is not cached. The
// caller holds mu.
func (p *Pipeline) shown(n *object.Inode, f *fetching) *object.Inode {
	if p.view.Observe(n); !p.isPending(n.ID) && !f.mayLack(n.ID) {
		return n
	}
	if cached := p.view.Attr(n.ID); cached != nil && cached.Change < n.Change {
		return n // the read has come after the commit, and after another client's change
	} else if cached != nil {
		out := *cached
		out.Room, out.RoomIn, out.Ticket = n.Room, n.RoomIn, n.Ticket
		return &out
	}
	return nil
}

// read calls fetch once the cluster has all changes of an inode. The result may be another inode, or be
// overtaken by a step, so it is shown with its own steps, or read again after them.
func (p *Pipeline) read(ctx context.Context, ino object.InodeID, fetch func(context.Context) (*object.Inode, error)) (*object.Inode, error) {
	for after := ino; ; {
		ctx, err := p.reading(ctx, ino, after)
		if err != nil {
			return nil, err
		}
		f, end := p.beginFetch()
		n, err := fetch(ctx)
		if err != nil || !p.Writeback {
			end()
			return n, err
		}
		p.mu.Lock()
		shown := p.shown(n, f)
		p.mu.Unlock()
		if end(); shown != nil {
			return shown, nil
		}
		after = n.ID
	}
}

func (p *Pipeline) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	if n, ok := p.Cache.Lookup(ctx, dir, name); ok && n == nil {
		return nil, cluster.ErrNoEntry
	} else if ok {
		return n, nil
	}
	return p.Cache.FetchEntry(dir, name, func() (*object.Inode, error) {
		return p.read(ctx, dir, func(ctx context.Context) (*object.Inode, error) { return p.Backend.Lookup(ctx, dir, name) })
	})
}

func (p *Pipeline) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	f, end := p.beginFetch()
	defer end()
	page, err := p.Cache.ReadDir(ctx, dir, cursor, limit, plus)
	if page == nil && err == nil {
		page = &metacache.Page{}
		if ctx, err = p.reading(ctx, dir); err == nil {
			page.Entries, page.Next, err = p.Backend.ReadDir(ctx, dir, cursor, limit, plus)
		}
	}
	if err != nil {
		return nil, "", err
	}
	if p.Writeback && !page.Cached {
		p.mu.Lock()
		defer p.mu.Unlock()
		for i := range page.Entries {
			if e := &page.Entries[i]; e.Attr != nil {
				if e.Attr = p.shown(e.Attr, f); e.Attr == nil || e.Attr.Queued {
					e.Plain = e.Attr != nil && len(e.Attr.Xattrs) == 0
				}
			}
		}
	}
	return page.Entries, page.Next, nil
}

func (p *Pipeline) GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return p.Cache.GetAttr(ctx, ino, func() (*object.Inode, error) {
		return p.read(ctx, ino, func(ctx context.Context) (*object.Inode, error) { return p.Backend.GetAttr(ctx, ino) })
	})
}

func (p *Pipeline) Open(ctx context.Context, ino object.InodeID, most int, known uint64) (n *object.Inode, content []byte, err error) {
	if n, content = p.Cache.Open(ctx, ino, most, known); n != nil {
		return n, content, nil
	}
	var version uint64
	n, err = p.read(ctx, ino, func(ctx context.Context) (n *object.Inode, err error) {
		if n, content, err = p.Backend.Open(ctx, ino, most, known); err == nil {
			version = n.Version
		}
		return n, err
	})
	if err != nil || n.Version != version {
		content = nil
	}
	return n, content, err
}

// GetRoom needs no request for a file that is held, since the claims and the steps show the disks.
func (p *Pipeline) GetRoom(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	if n := p.heldFile(ino); n != nil {
		return n, nil
	}
	n, err := p.read(ctx, ino, func(ctx context.Context) (*object.Inode, error) { return p.Backend.GetRoom(ctx, ino) })
	if err == nil && p.Writeback {
		p.noteSpace(n)
	}
	return n, err
}

// GetRoomOfOpen is GetRoom for a file whose open has succeeded already. If the file can no longer be opened
// for writing, such as a locked one, it comes without its space, so that its handles go on working.
func (p *Pipeline) GetRoomOfOpen(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	if n, err := p.GetRoom(ctx, ino); err == nil || cluster.LacksVerdict(err) {
		return n, err
	}
	return p.GetAttr(ctx, ino)
}

// heldFile returns a file on which a step could be queued at once, or nil.
func (p *Pipeline) heldFile(ino object.InodeID) *object.Inode {
	if !p.Writeback {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	h := &holding{Pipeline: p}
	if p.lowSpace || p.view.File(ino) == nil || h.file(ino) != nil || len(h.wanted) > 0 {
		return nil
	}
	n, d := *p.view.Attr(ino), h.dirs[0]
	n.RoomIn, n.Keeps = d.QuotaIn(), n.Keeps || d.claim.keeps
	return &n
}

// ReadRange reads a provisional version from the log if a step has it whole. Otherwise that has a real
// version once it is committed, which the caller must ask for.
func (p *Pipeline) ReadRange(ctx context.Context, ino object.InodeID, off int64, dst []byte, version uint64) (int, error) {
	if version > inodes.Provisional {
		p.mu.Lock()
		defer p.mu.Unlock()
		if content := p.queue.Content(ino, version); content != nil {
			return copy(dst, content[min(off, int64(len(content))):]), nil
		}
		if err := p.queue.Drain(ctx); err != nil {
			return 0, err
		}
		return 0, object.Errorf(object.KindPrecondition, "the file has another version")
	}
	ctx, err := p.reading(ctx, ino)
	if err != nil {
		return 0, err
	}
	return p.Backend.ReadRange(ctx, ino, off, dst, version)
}

// Fingerprints fails with KindNotSupported if the Backend has none.
func (p *Pipeline) Fingerprints(ctx context.Context, ino object.InodeID, version uint64, off int64) ([]byte, error) {
	b, ok := p.Backend.(cluster.Fingerprinter)
	if !ok {
		return nil, object.Errorf(object.KindNotSupported, "the backend has no fingerprints")
	}
	ctx, err := p.reading(ctx, ino)
	if err != nil {
		return nil, err
	}
	return b.Fingerprints(ctx, ino, version, off)
}

func (p *Pipeline) Seek(ctx context.Context, ino object.InodeID, off, block int64, hole bool) (int64, error) {
	ctx, err := p.reading(ctx, ino)
	if err != nil {
		return 0, err
	}
	return p.Backend.Seek(ctx, ino, off, block, hole)
}

func (p *Pipeline) StatFS(ctx context.Context, ino object.InodeID) (api.Usage, error) {
	ctx, err := p.reading(ctx, ino)
	if err != nil {
		return api.Usage{}, err
	}
	return p.Backend.StatFS(ctx, ino)
}

// Hold and TestLock need only that the cluster knows the files.

func (p *Pipeline) Hold(ctx context.Context, inos []object.InodeID) error {
	ctx, err := p.reading(ctx, inos...)
	if err != nil {
		return err
	}
	return p.Backend.Hold(ctx, inos)
}

func (p *Pipeline) TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (*object.Lock, error) {
	ctx, err := p.reading(ctx, ino)
	if err != nil {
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
