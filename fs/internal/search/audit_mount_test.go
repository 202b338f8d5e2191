package search

import (
	"cmp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads whole trees that nobody is changing through a mount, with whatever that has cached.

// readArena reads the names, links, attributes and content of the mount's arena.
func (p *process) readArena() (*model.Tree, error) {
	defer p.forget()
	dirs := map[string]object.InodeID{}
	return view{
		links: !p.site.timeline.isUnsettled(time.Now().Add(-recoveryTime)), // see "Names and handles" in docs/reference/semantics.md
		open: func(key string, e object.DirEntry) (*object.Inode, string, error) {
			if dirs[key] = cmp.Or(e.Inode, object.InodeID(p.arena.Load().top)); key != "" {
				found, err := p.core.Lookup(p.ctx(), object.Spot{Dir: dirs[parentKey(key, e)], Name: e.Name})
				if err != nil {
					return nil, "", err
				}
				dirs[key] = object.InodeID(p.reference(found))
			}
			return p.readInode(dirs[key])
		},
		list: func(_ string, dir *object.Inode, _ string) (all []object.DirEntry, _ string, err error) {
			err = p.readDir(dir.ID, func(l client.Listed) {
				all = append(all, object.DirEntry{Dentry: object.Dentry{Name: l.Name, Inode: l.Inode, Type: l.Type}})
			})
			return all, "", err
		},
	}.read(&model.Tree{NoSecrets: true})
}

func parentKey(key string, e object.DirEntry) string {
	return strings.TrimSuffix(strings.TrimSuffix(key, "/"), e.Name)
}

func (p *process) readInode(ino object.InodeID) (n *object.Inode, data string, err error) {
	if n, err = p.core.Stat(p.ctx(), ino); err != nil {
		return nil, "", err
	}
	n = new(*n)
	switch n.Xattrs, err = p.core.Worker().Xattrs(p.ctx(), ino); {
	case err != nil:
	case n.Type == object.TypeSymlink:
		n.Target, err = p.core.Worker().Readlink(p.ctx(), ino, true)
	case n.Type == object.TypeRegular:
		data, err = p.readFile(ino)
	}
	return n, data, err
}

func (p *process) readFile(ino object.InodeID) (string, error) {
	h, n, err := p.core.Open(p.ctx(), ino, syscall.O_RDONLY)
	if err != nil {
		return "", err
	}
	defer p.core.Release(h)
	return descriptor{process: p, handle: h}.readAll(n.Size)
}

// readVersions returns the sorted contents of a name's noncurrent versions, from .versions.
func (p *process) readVersions(at model.Spot) (contents []string, _ error) {
	path := history.VersionPath{Dir: object.InodeID(at.Dir), Name: at.Name}
	for cursor, more := "", true; more; more = cursor != "" {
		page, next, err := p.core.Worker().Versions.ReadDir(p.ctx(), path, cursor, 5)
		if cursor = next; err != nil {
			return nil, ignoring(err, object.KindNotFound)
		}
		for _, e := range page {
			data, err := p.readVersion(history.VersionPath{Dir: path.Dir, Name: path.Name, Version: e.Name})
			if contents = append(contents, data); err != nil {
				return nil, err
			}
		}
	}
	slices.Sort(contents)
	return contents, nil
}

func (p *process) readVersion(path history.VersionPath) (string, error) {
	ino, err := p.core.Worker().Versions.Find(p.ctx(), path)
	if err != nil {
		return "", err
	}
	n, err := p.core.Worker().VersionAttr(p.ctx(), path, ino)
	if err != nil {
		return "", err
	}
	h, err := p.core.OpenVersion(p.ctx(), ino)
	if err != nil {
		return "", err
	}
	defer p.core.Release(h)
	return descriptor{process: p, handle: h}.readAll(n.Size)
}

// readSnapshot reads a directory of a snapshot through the mount's .snapshots.
func (m *mount) readSnapshot(name, prefix string) (*model.Tree, error) {
	ctx, source := m.site.ctx, m.core.Worker().Snapshots
	lookup := func(dir *history.Node, name string) (*history.Node, error) {
		return source.Lookup(ctx, dir, strings.TrimSuffix(name, "/"), func(uint64) *history.Node { return nil })
	}
	top, err := source.FindRoot(ctx, m.core.Worker().Root.ID, nil)
	for _, name := range []string{name, prefix} {
		if err == nil {
			top, err = lookup(top, name)
		}
	}
	if err != nil {
		return nil, err
	}
	nodes := map[string]*history.Node{"": top}
	return view{
		open: func(key string, e object.DirEntry) (_ *object.Inode, _ string, err error) {
			if key != "" {
				if nodes[key], err = lookup(nodes[parentKey(key, e)], e.Name); err != nil {
					return nil, "", err
				}
			}
			n := nodes[key]
			if n.Inode.Type != object.TypeRegular {
				return n.Inode, "", nil
			}
			file, err := source.Open(ctx, n, false)
			if err != nil {
				return nil, "", err
			}
			data := make([]byte, n.Inode.Size)
			size, err := source.Read(ctx, file, 0, data)
			return n.Inode, string(data[:size]), err
		},
		list: func(key string, _ *object.Inode, cursor string) ([]object.DirEntry, string, error) {
			ctx, done := m.core.Worker().Ops.Begin(ctx)
			defer done()
			return source.ReadDir(ctx, nodes[key], cursor, 1000)
		},
	}.read(&model.Tree{NoSecrets: true, NoS3: true, Renumbered: true})
}
