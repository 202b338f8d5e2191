package snapshots

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Inodes reads a snapshot by inode ID, as package paths reads the buckets. It trusts labels, which are
// right in a bucket that only a mirror changes.
type Inodes struct{ *Tree }

// GetAttr returns an inode, or nil if the snapshot lacks it.
func (s Inodes) GetAttr(ctx context.Context, id object.InodeID) (*object.Inode, error) {
	n, err := attrIn(ctx, s.Tree, id)
	if n == nil || n.Nlink == 0 || !n.IsIn(s.info.Root) {
		return nil, err
	}
	return n, err
}

// Find returns the inode under a key of any length, and the directory that has its name.
func (s Inodes) Find(ctx context.Context, key string) (n *object.Inode, dir object.InodeID, err error) {
	parent, _ := splitKey(key)
	in, err := s.resolveDir(ctx, parent)
	if err == nil {
		n, _, err = s.find(ctx, key)
	}
	return n, in.id, err
}

// Resolve returns the inode at a path other than "", as paths.Resolver.Resolve does.
func (s Inodes) Resolve(ctx context.Context, path string) (*object.Inode, error) {
	parent, stored := splitKey(path)
	dir, err := s.resolveDir(ctx, parent)
	if err != nil {
		return nil, err
	}
	return s.Lookup(ctx, dir.id, strings.TrimSuffix(stored, "/"))
}

// OpenInode returns a reader of one of the snapshot's inodes. It fails once the snapshot is deleted.
func (s Inodes) OpenInode(ctx context.Context, n *object.Inode) (*content.Reader, error) {
	return s.open(ctx, n)
}

// Lookup returns the inode under a name or an alias, preferring a directory.
func (s Inodes) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	for _, stored := range []string{name + "/", name} {
		if strings.HasPrefix(name, "\x00") {
			break
		}
		if e, err := entryIn(ctx, s.Tree, dir, stored); err != nil || e != nil && e.Attr != nil {
			return attrOf(e), err
		}
	}
	if stem, _, ok := escape.AliasStem(name); ok {
		for p, err := range pairs(ctx, dirCursor{read: s.entries, dir: dir, from: stem}, dirCursor{}) {
			if err != nil {
				return nil, err
			} else if !strings.HasPrefix(p.stored, stem) {
				break
			}
			isDir := p.a.Type == object.TypeDirectory
			if name == escape.Alias(p.a.Name, isDir) && p.a.Attr != nil && (!isDir || paths.CheckName(p.a.Name) != nil) {
				return p.a.Attr, nil
			}
		}
	}
	return nil, object.Errorf(object.KindNotFound, "no such file or directory")
}

// Shadowed says what a listing does with a file beside a directory of the same name.
type Shadowed int

// The ways to list such a file.
const (
	ListShadowed  Shadowed = iota
	OmitShadowed           // as paths.Resolver.ReadDir
	AliasShadowed          // as paths.Resolver.MountEntries, which also gives illegal names an alias
)

// ReadDirOf returns up to limit entries after a cursor, and the next cursor ("" at the end).
func (s Inodes) ReadDirOf(ctx context.Context, dir *object.Inode, cursor string, limit int, how Shadowed) (list []object.DirEntry, next string, err error) {
	if !dir.IsDir() || dir.Fragment != nil {
		return nil, "", object.Errorf(object.KindNotDirectory, "it is not a directory")
	}
	if list, next, err = s.page(ctx, dir.ID, cursor, limit); err != nil || how == ListShadowed {
		return list, next, err
	}
	dirs := map[string]bool{}
	for _, e := range list {
		dirs[e.Name] = dirs[e.Name] || e.Type == object.TypeDirectory
	}
	for i, e := range list {
		isDir := e.Type == object.TypeDirectory
		shadowed := !isDir && dirs[e.Name]
		if !isDir && next != "" && next < e.Name+"/" { // the directory would be on a later page
			sub, err := s.lookup(ctx, dir.ID, e.Name+"/")
			if shadowed = sub != 0; err != nil {
				return nil, "", err
			}
		}
		if how == OmitShadowed && shadowed {
			list[i].Attr = nil
		} else if how == AliasShadowed && (shadowed || paths.CheckName(e.Name) != nil) {
			list[i].Name = escape.Alias(e.Name, isDir)
		}
	}
	return slices.DeleteFunc(list, func(e object.DirEntry) bool { return e.Attr == nil }), next, nil
}

// page returns up to limit entries after a cursor, and the next cursor.
func (t *Tree) page(ctx context.Context, dir object.InodeID, cursor string, limit int) (list []object.DirEntry, next string, err error) {
	if limit <= 0 || limit > types.MaxListLimit {
		limit = types.DefaultListLimit
	}
	if cursor != "" {
		cursor += "\x00"
	}
	if list, err = t.entries(ctx, dir, cursor, limit+1); len(list) > limit {
		list, next = list[:limit], listing.StoredName(list[limit-1])
	}
	return list, next, err
}
