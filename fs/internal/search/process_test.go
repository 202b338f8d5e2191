package search

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// process makes calls on a mount, as root, and records them in the mount's arena.
type process struct {
	*mount
	references []object.InodeID
	// refused is set once the quota has refused a call.
	refused bool
	// changed, if not nil, is called after each change, and accepted between a write and its close.
	changed, accepted func()
}

func (*process) IsRoot() bool                 { return true }
func (*process) Owns(*object.Inode) bool      { return true }
func (*process) InGroupOf(*object.Inode) bool { return true }
func (*process) SeesErrors() bool             { return true }

func (p *process) ctx() context.Context { return p.site.ctx }

func spot(at model.Spot) object.Spot { return object.Spot{Dir: object.InodeID(at.Dir), Name: at.Name} }

// do runs and records a call, and reports whether it has succeeded.
func (p *process) do(c *model.Call, run func() error) bool {
	if p.crashed.Load() {
		c.Err = errCrashed
		return false
	}
	if c.Op.IsChange() || c.Writes {
		defer p.beginChange(c)()
	}
	p.arena.Load().record(p.site, p.Client, c, func() error {
		if err := run(); !p.crashed.Load() && p.ctx().Err() == nil {
			return err
		}
		return errCrashed
	}, func(err error) model.Result { return p.resultOf(c.Op, err) })
	if p.refused = p.refused || object.IsKind(c.Err, object.KindQuota); c.Op.IsChange() && p.changed != nil {
		p.changed()
	}
	return c.Err == nil
}

func (p *process) reference(e client.Entry) model.Number {
	p.references = append(p.references, e.Inode.ID)
	p.noteName(e.Inode.ID, e.At)
	return model.Number(e.Inode.ID)
}

// forget drops the references of the calls so far.
func (p *process) forget() {
	for _, ino := range p.references {
		p.core.Forget(ino, 1)
	}
	p.references = nil
}

// find returns the inode of a name, or 0. That may be outdated, so the model does not see it.
func (p *process) find(at model.Spot) model.Number {
	if p.crashed.Load() {
		return 0
	}
	defer p.lock(at.Dir)()
	e, err := p.core.Lookup(p.ctx(), spot(at))
	if err != nil {
		return 0
	}
	return p.reference(e)
}

// lookup is find for an open, which verifies the name, and starts again if that has changed.
func (p *process) lookup(at model.Spot) model.Number {
	if at.Name == model.Implicit {
		dir := p.find(at)
		if dir != 0 {
			p.arena.Load().NoteImplicit(dir)
		}
		return dir
	}
	defer p.lock(at.Dir)()
	c := &model.Call{Op: model.Lookup, At: at}
	p.do(c, func() error {
		for {
			e, err := p.core.Lookup(p.ctx(), spot(at))
			if err != nil {
				return err
			}
			p.reference(e)
			ino, delegated := p.core.Worker().Cache.Resolve(p.ctx(), spot(at))
			if !delegated {
				if ino, err = p.core.Resolve(p.ctx(), spot(at)); err != nil {
					return err
				}
			}
			if ino == e.Inode.ID {
				c.Inode = model.Number(ino)
				return nil
			}
			p.core.Worker().Cache.Invalidate(metacache.Listings)
		}
	})
	if c.Err != nil {
		return 0
	}
	return c.Inode
}

// list returns the type of each name in a directory.
func (p *process) list(dir model.Number) map[string]object.FileType {
	defer p.lock(dir)()
	c, types := &model.Call{Op: model.List, Inode: dir, Entries: map[string]model.Number{}}, map[string]object.FileType{}
	p.do(c, func() error {
		return p.readDir(object.InodeID(dir), func(l client.Listed) { c.Entries[l.Name], types[l.Name] = model.Number(l.Inode), l.Type })
	})
	return types
}

func (p *process) readDir(dir object.InodeID, visit func(client.Listed)) error {
	entries, err := p.core.List(p.ctx(), dir)
	for _, l := range entries {
		visit(l)
	}
	return err
}

func (p *process) mkdir(at model.Spot) {
	node := anyDirectory(p.site.rng(p.site.unique("directory")))
	p.make(&model.Call{Type: model.Directory, Mode: node.Mode}, at, node)
}

func (p *process) symlink(at model.Spot, target string) {
	p.make(&model.Call{Type: model.Symlink, Data: target}, at, api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: api.Name(target)})
}

func (p *process) make(c *model.Call, at model.Spot, node api.NewNode) {
	p.find(at)
	defer p.lock(at.Dir)()
	c.Op, c.At = model.Create, at
	p.do(c, func() error {
		e, err := p.core.Make(p.ctx(), spot(at), node)
		if err == nil {
			c.Inode = p.reference(e)
		}
		return err
	})
}

func (p *process) link(from, to model.Spot) {
	ino := p.lookup(from)
	if ino == 0 {
		return
	}
	p.moving.Lock()
	defer p.moving.Unlock()
	defer p.lock(to.Dir)()
	p.do(&model.Call{Op: model.Link, Inode: ino, At: to}, func() error {
		e, err := p.core.Link(p.ctx(), object.InodeID(ino), spot(to))
		if err == nil {
			p.reference(e)
		}
		return err
	})
}

func (p *process) unlink(at model.Spot) {
	if p.find(at) != 0 {
		if s := p.site; s.has(versioning) || s.has("enable-versioning") || s.has(webhooks) { // it then flushes its file
			p.moving.Lock()
			defer p.moving.Unlock()
		}
		defer p.lock(at.Dir)()
		p.do(&model.Call{Op: model.Unlink, At: at, Destroys: true}, func() error { return p.core.Unlink(p.ctx(), spot(at)) })
	}
}

func (p *process) rmdir(at model.Spot) {
	if p.find(at) != 0 {
		defer p.lock(at.Dir)()
		p.do(&model.Call{Op: model.Rmdir, At: at}, func() error { return p.core.Rmdir(p.ctx(), spot(at)) })
	}
}

func (p *process) rename(from, to model.Spot, flags api.RenameFlags) {
	ino := p.find(from)
	if ino == 0 || from == to {
		return
	}
	p.moving.Lock()
	defer p.moving.Unlock()
	defer p.lock(from.Dir, to.Dir)()
	p.do(&model.Call{Op: model.Rename, At: from, To: to, Inode: ino, Exclusive: flags.NoReplace, Exchange: flags.Exchange},
		func() error { return p.core.Rename(p.ctx(), spot(from), spot(to), flags) })
}

// change makes a call on the file that a name leads to.
func (p *process) change(at model.Spot, c *model.Call, run func(object.InodeID) error) {
	if c.Inode = p.lookup(at); c.Inode != 0 {
		defer p.lock(c.Inode)()
		p.do(c, func() error { return run(object.InodeID(c.Inode)) })
	}
}

func (p *process) setAttr(at model.Spot, c *model.Call, a api.SetAttr) {
	p.change(at, c, func(ino object.InodeID) error {
		_, err := p.core.SetAttr(p.ctx(), p, ino, client.AttrChange{SetAttr: a})
		return err
	})
}

func (p *process) truncate(at model.Spot, size int64) {
	p.setAttr(at, &model.Call{Op: model.Truncate, Offset: size}, api.SetAttr{Size: &size})
}

func (p *process) chmod(at model.Spot, mode uint32) {
	p.setAttr(at, &model.Call{Op: model.Chmod, Mode: mode}, api.SetAttr{Mode: &mode})
}

// xattrName is the only extended attribute that files get.
const xattrName = "user.note"

func (p *process) setXattr(at model.Spot, value string) {
	p.change(at, &model.Call{Op: model.SetXattr, Data: value}, func(ino object.InodeID) error {
		_, err := p.core.SetXattr(p.ctx(), ino, client.Xattr{Name: xattrName, Value: []byte(value)})
		return err
	})
}

func (p *process) syncDir(dir model.Number) {
	p.do(&model.Call{Op: model.SyncDir, Inode: dir}, func() error { return p.core.SyncDir(p.ctx(), object.InodeID(dir)) })
}

func (p *process) syncAll() bool {
	return p.do(&model.Call{Op: model.SyncAll}, func() error { return p.core.SyncAll(p.ctx()) })
}

// readTree reads all that is below a directory.
func (p *process) readTree(dir model.Number) {
	implicit := false
	for name, kind := range p.list(dir) {
		switch at := (model.Spot{Dir: dir, Name: name}); {
		case name == model.Implicit:
			implicit = dir == p.arena.Load().top
		case kind == object.TypeRegular && !model.IsSecret(name):
			p.read(at)
		default:
			if ino := p.lookup(at); ino != 0 && kind == object.TypeDirectory {
				p.readTree(ino)
			}
		}
	}
	if implicit {
		if ino := p.lookup(model.Spot{Dir: dir, Name: model.Implicit}); ino != 0 {
			p.readTree(ino)
		}
	}
}
