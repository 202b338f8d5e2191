package simulate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	subdir = "sub" // begins the name of every directory
	link   = "link"
	owner  = 1 // of file locks
)

// program makes calls on a mount, as root.
type program struct {
	*mount
	ctx      context.Context
	failures int   // errors other than a missing file
	failure  error // the first error, unless a lookup has only missed its name
}

func (s *scenario) newProgram(m *mount) *program { return &program{mount: m, ctx: s.t.Context()} }

func (*program) IsRoot() bool                 { return true }
func (*program) Owns(*object.Inode) bool      { return true }
func (*program) InGroupOf(*object.Inode) bool { return true }
func (*program) SeesErrors() bool             { return true }

// count notes the outcome of a call, and reports whether that has succeeded.
func (p *program) count(err error) bool {
	if err != nil && !cluster.IsGone(err) {
		p.failures++
	}
	if err != nil && p.failure == nil {
		p.failure = err
	}
	return err == nil
}

// enter notes the outcome of a call that returns a name, and returns its inode or 0.
func (p *program) enter(e client.Entry, err error) object.InodeID {
	if !p.count(err) {
		return 0
	}
	p.noteName(e.Inode.ID, e.At)
	return e.Inode.ID
}

// find returns the inode of a name, or 0. That may be outdated.
func (p *program) find(at object.Spot) object.InodeID {
	e, err := p.core.Lookup(p.ctx, at)
	if cluster.IsGone(err) {
		return 0
	}
	return p.enter(e, err)
}

// lookup is find for an open, which verifies the name, and starts again if that has changed.
func (p *program) lookup(at object.Spot) object.InodeID {
	for found := p.find(at); found != 0; found = p.find(at) {
		ino, delegated := p.core.Cache.Resolve(p.ctx, at)
		if !delegated {
			var err error
			if ino, err = p.core.Resolve(p.ctx, at); !p.count(err) {
				break
			}
		}
		if ino == found {
			return ino
		}
		p.core.Cache.Invalidate(metacache.Listings)
	}
	return 0
}

func (p *program) list(dir object.InodeID) map[string]object.InodeID {
	d, entries := p.core.OpenDir(dir), map[string]object.InodeID{}
	defer p.core.ReleaseDir(d)
	var err error
	for listing, added := (client.Listing{Attrs: true}), true; added && err == nil; {
		added = false
		err = p.core.ReadDir(p.ctx, d, listing, func(l client.Listed) bool {
			if listing.From, added = l.Next, true; l.Name != "." && l.Name != ".." {
				entries[l.Name] = l.Inode
			}
			return true
		})
	}
	p.count(err)
	return entries
}

func (p *program) mkdir(at object.Spot) {
	p.make(at, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
}

func (p *program) make(at object.Spot, node api.NewNode) {
	p.find(at)
	p.enter(p.core.Make(p.ctx, at, node))
}

func (p *program) unlink(at object.Spot) {
	if p.find(at) != 0 {
		p.count(p.core.Unlink(p.ctx, at))
	}
}

// removeAll is rm -rf.
func (p *program) removeAll(at object.Spot) {
	if !strings.HasPrefix(at.Name, subdir) {
		p.unlink(at)
	} else if dir := p.lookup(at); dir != 0 {
		for _, name := range slices.Sorted(maps.Keys(p.list(dir))) {
			p.removeAll(object.Spot{Dir: dir, Name: name})
		}
		p.find(at)
		p.count(p.core.Rmdir(p.ctx, at))
	}
}

func (p *program) rename(from, to object.Spot) {
	if p.find(from) != 0 {
		p.count(p.core.Rename(p.ctx, from, to, api.RenameFlags{}))
	}
}

func (p *program) syncDir(dir object.InodeID) {
	d := p.core.OpenDir(dir)
	defer p.core.ReleaseDir(d)
	p.count(p.core.SyncDir(p.ctx, d))
}

func (p *program) syncAll() bool { return p.count(p.core.SyncAll(p.ctx)) }

// descriptor is an open file.
type descriptor struct {
	*program
	handle *client.Handle
}

// create opens a name with O_EXCL, and calls use if that succeeds.
func (p *program) create(at object.Spot, use func(descriptor)) {
	h, e, err := p.core.Create(p.ctx, at, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}, syscall.O_WRONLY|syscall.O_EXCL)
	if p.enter(e, err) != 0 {
		defer p.core.Release(h)
		use(descriptor{p, h})
	}
}

// open opens an existing file, and calls use if that succeeds.
func (p *program) open(at object.Spot, flags uint32, use func(descriptor)) {
	ino := p.lookup(at)
	if ino == 0 {
		return
	}
	o, err := p.core.BeginOpen(p.ctx, ino, flags)
	if !p.count(err) {
		return
	}
	if h, err := p.core.Open(p.ctx, o, nil); p.count(err) {
		defer p.core.Release(h)
		use(descriptor{p, h})
	}
}

func (p *program) read(at object.Spot) (data string, ok bool) {
	p.open(at, syscall.O_RDONLY, func(d descriptor) {
		var err error
		data, err = d.readAll()
		ok = p.count(err)
	})
	return data, ok
}

// readAll reads a small file in one call.
func (d descriptor) readAll() (string, error) {
	buf := make([]byte, 4<<10)
	n, err := d.core.Read(d.ctx, d.handle, client.Reading{Direct: true}, buf)
	return string(buf[:n]), err
}

// write writes data at the start and closes the file, after an fsync if that is asked for.
func (d descriptor) write(data string, sync bool) {
	_, err := d.core.Write(d.ctx, d.handle, content.Write{Data: []byte(data)})
	if err == nil && sync {
		err = d.core.Sync(d.ctx, d, d.handle)
	}
	d.count(cmp.Or(err, d.core.Close(d.ctx, d, d.handle, owner)))
}
