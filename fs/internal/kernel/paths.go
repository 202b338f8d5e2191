package kernel

import (
	"context"
	"slices"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxChecks bounds the concurrent lookups that check one path.
const maxChecks = 8

// Paths keeps an open from following a name that another client has changed. It checks the
// names that the kernel may have taken from its cache, and replies ESTALE if one is outdated, upon
// which the kernel looks each one up. See "Names" in fs/DESIGN.md. It is safe for concurrent use.
type Paths struct {
	core  *Core
	table *table
	names interface {
		InvalidateName(at object.Spot, removed object.InodeID)
		expireNow(context.Context, []link) error
		CanExpire() bool
	}
	walks    walkTable
	expiring chan struct{} // semaphore: held by the lock that is expiring names
}

// Check is the check of the names that lead to one inode.
type Check struct {
	ino     object.InodeID
	links   []link
	whole   bool             // links has all of them
	current []object.InodeID // where each leads now; 0 if nowhere
	lookups *errgroup.Group  // nil if delegations have answered for all
}

// Begin starts a check. Whatever no delegation answers is looked up in the background.
func (p *Paths) Begin(ctx context.Context, ino object.InodeID) *Check {
	if !p.core.checksNames() {
		return &Check{whole: true}
	}
	c := &Check{ino: ino}
	if c.links, c.whole = p.table.issuedPath(make([]link, 0, 8), ino); !c.whole {
		return &Check{ino: ino}
	}
	c.current = make([]object.InodeID, len(c.links))
	for i, l := range c.links {
		var ok bool
		if c.current[i], ok = p.core.Cache.Resolve(ctx, l.Spot); ok {
			continue
		}
		if c.lookups == nil {
			c.lookups = &errgroup.Group{}
			c.lookups.SetLimit(maxChecks)
		}
		c.lookups.Go(func() (err error) {
			c.current[i], err = p.core.Resolve(ctx, l.Spot)
			return err
		})
	}
	return c
}

// IsNameless reports whether the kernel is known to have reached the inode without a name, as by a handle.
func (c *Check) IsNameless() bool { return c.ino != 0 && c.whole && len(c.links) == 0 }

// isCurrent waits for the check, and reports whether every name still leads where the kernel thinks.
func (c *Check) isCurrent() (bool, error) {
	if c.lookups != nil {
		if err := c.lookups.Wait(); err != nil {
			return false, err
		}
	}
	return c.whole && slices.EqualFunc(c.links, c.current, func(l link, ino object.InodeID) bool { return l.Inode == ino }), nil
}

// Verify checks the path by which a thread has reached a directory.
func (p *Paths) Verify(ctx context.Context, thread uint32, dir object.InodeID) error {
	return p.Finish(thread, p.Begin(ctx, dir), true)
}

// Finish returns ESTALE if a name is outdated, unless the kernel has just looked all of them up.
func (p *Paths) Finish(thread uint32, c *Check, isDir bool) error {
	if current, err := c.isCurrent(); current || err != nil || p.walks.isRepeat(thread, c.ino, isDir) {
		return err
	}
	return p.refuse(thread, c)
}

// refuse returns ESTALE for an outdated path. The second walk of a thread in another PID namespace
// cannot be recognized, so for such a thread each outdated name counts once.
func (p *Paths) refuse(thread uint32, c *Check) error {
	if thread == 0 && !c.whole {
		return nil
	}
	for i, l := range c.links {
		if thread == 0 && l.Inode != c.current[i] {
			p.disregard(l)
		}
	}
	return syscall.ESTALE
}

func (p *Paths) disregard(l link) {
	p.names.InvalidateName(l.Spot, 0)
	p.table.disregard(l)
}

// NoteFound records a successful lookup. A second walk that cannot be recognized must not be refused
// for the former name of what it finds.
func (p *Paths) NoteFound(thread uint32, ino object.InodeID, at object.Spot) {
	if !p.walks.noteFound(thread, ino, at.Dir) || !p.core.checksNames() {
		return
	}
	for _, other := range p.table.issuedNames(ino) {
		if other != at {
			p.disregard(link{Spot: other, Inode: ino})
		}
	}
}

// VerifyCreate is verify for a create, which always follows a lookup of the missing name.
func (p *Paths) VerifyCreate(ctx context.Context, thread uint32, dir object.InodeID) error {
	if p.walks.wasChecked(thread, dir) {
		return nil
	}
	return p.Verify(ctx, thread, dir)
}

// VerifyMissing returns the reply to the lookup of a name that a directory lacks. The kernel does not
// repeat that lookup for mkdir and its kin, so ESTALE is only for a name that a new walk may find.
func (p *Paths) VerifyMissing(ctx context.Context, thread uint32, dir object.InodeID, name string) error {
	c := p.Begin(ctx, dir)
	current, err := c.isCurrent()
	checked := current || err == nil && p.walks.isRepeat(thread, dir, true)
	p.walks.noteMissing(thread, dir, checked)
	switch {
	case err != nil:
		return err
	case checked, !p.existsElsewhere(ctx, c, name), !procfs.CurrentCall(thread).MayOpen():
		return syscall.ENOENT
	case p.table.retract(object.Spot{Dir: dir, Name: name}):
		return syscall.ENOENT // the kernel is revalidating the name, would swallow ESTALE, and asks again
	}
	return p.refuse(thread, c)
}

// existsElsewhere reports whether the current names of an outdated path may lead to a name in its
// last directory.
func (p *Paths) existsElsewhere(ctx context.Context, c *Check, name string) bool {
	for i, l := range c.links {
		ino, err := c.current[i], error(nil)
		if ino == l.Inode {
			continue
		}
		for below := l.Below; below >= 0 && ino != 0; below = c.links[below].Below {
			ino, err = p.core.Resolve(ctx, object.Spot{Dir: ino, Name: c.links[below].Name})
		}
		if ino != 0 {
			ino, err = p.core.Resolve(ctx, object.Spot{Dir: ino, Name: name})
		}
		if ino != 0 || err != nil { // a symbolic link is an error
			return true
		}
	}
	return false
}

// NoteStatus records the status of a request that the kernel may send while it walks a path.
func (p *Paths) NoteStatus(in *fuse.InHeader, st *fuse.Status) {
	if *st == fuse.Status(syscall.ESTALE) {
		p.core.Cache.Invalidate(metacache.Listings) // they must not serve the second walk
		p.walks.expectRepeat(in.Pid, p.core.InodeID(in.NodeId), false)
	}
}

// NoteOpened is NoteStatus for the request that ends an open.
func (p *Paths) NoteOpened(in *fuse.InHeader, st *fuse.Status) {
	ino := p.core.InodeID(in.NodeId)
	if *st == fuse.Status(syscall.ESTALE) {
		p.core.Cache.Invalidate(metacache.Listings)
		p.walks.expectRepeat(in.Pid, ino, true)
	} else {
		p.walks.end(in.Pid)
	}
}

// expireNames makes the kernel look up again each name that no delegation confirms. It waits for the
// locks of their directories.
func (p *Paths) expireNames(ctx context.Context) error {
	if !p.core.checksNames() {
		return nil
	}
	select {
	case p.expiring <- struct{}{}:
	default: // waiting for ctx would start its timers
		select {
		case p.expiring <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	defer func() { <-p.expiring }()
	for _, dir := range p.table.cachedDirs() {
		grant := p.core.Cache.Grant(ctx, dir.ID)
		if grant != 0 && grant == dir.Grant {
			continue
		}
		doubtful := slices.DeleteFunc(p.table.cachedIn(dir), func(l link) bool {
			ino, _ := p.core.Cache.Resolve(ctx, l.Spot)
			return ino == l.Inode
		})
		if err := p.names.expireNow(ctx, doubtful); err != nil {
			return err
		}
		if p.names.CanExpire() { // otherwise those that are still valid stay cached
			p.table.confirm(dir, doubtful, grant)
		} else if len(doubtful) == 0 {
			p.table.confirm(dir, nil, grant)
		}
	}
	return nil
}

// NoteLocked records that a thread has taken a lock, which ends any walk of its.
func (p *Paths) NoteLocked(thread uint32) { p.walks.end(thread) }
