package fs

import (
	"context"
	"slices"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// OpenDir opens a listing.
func (s *snapshotsFS) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	n, ok := s.snapshotNodes.get(in.NodeId)
	switch {
	case !ok:
		return s.RawFileSystem.OpenDir(cancel, in, out)
	case n == nil:
		return statusStale
	}
	d := &dirHandle{ino: object.InodeID(n.ino()), parent: object.InodeID(n.parent), fetch: n.entries}
	if n.tree == nil {
		d.fetch = func(ctx context.Context, cursor string, limit int) ([]object.DirEntry, string, error) {
			return s.names(ctx, n, cursor, limit)
		}
	}
	s.dirs.rewind(d)
	out.Fh = s.handles.add(d)
	return fuse.OK
}

// names returns one page of .snapshots.
func (s *snapshotsFS) names(ctx context.Context, dir *snapshotNode, cursor string, limit int) (page []object.DirEntry, next string, err error) {
	l, err := s.list(ctx, dir.bucket)
	if err != nil {
		return nil, "", err
	}
	root := dir.inode.ID
	for _, one := range slices.SortedFunc(slices.Values(l.all), func(a, b api.Snapshot) int { return strings.Compare(a.Name, b.Name) }) {
		if len(page) == limit {
			return page, page[limit-1].Name, nil
		}
		if one.Name > cursor {
			ino := root ^ object.InodeID(inodeMask(root, one.ID))
			page = append(page, object.DirEntry{Dentry: object.Dentry{Name: one.Name, Inode: ino, Type: object.TypeDirectory}})
		}
	}
	return page, "", nil
}

// entries returns one page of a directory in a snapshot, with the aliases that the bucket's own
// listing would have. An entry under an alias has no attributes.
func (n *snapshotNode) entries(ctx context.Context, cursor string, limit int) (page []object.DirEntry, next string, err error) {
	all, next, err := n.tree.ReadDir(ctx, n.key, cursor, limit)
	if err != nil {
		return nil, "", err
	}
	dirs := map[string]bool{}
	for _, e := range all {
		if e.Type == object.TypeDirectory {
			dirs[e.Name] = true
		}
	}
	for _, e := range all {
		isDir := e.Type == object.TypeDirectory
		shadowed := !isDir && dirs[e.Name]
		if !isDir && next != "" && next < e.Name+"/" { // the directory would be on a later page
			_, err := n.tree.GetAttr(ctx, n.key+e.Name+"/")
			if shadowed = err == nil; !shadowed && !object.IsKind(err, object.KindNotFound) && !object.IsKind(err, object.KindPermission) {
				return nil, "", err
			}
		}
		if shadowed || !legalName(e.Name) {
			e.Name, e.Attr = escape.Alias(e.Name, isDir), nil
		}
		e.Inode ^= object.InodeID(n.tree.mask)
		page = append(page, e)
	}
	return page, next, nil
}

// ReadDirPlus lists names with attributes. Entries with extended attributes are left to a lookup.
func (s *snapshotsFS) ReadDirPlus(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	dir, ok := s.snapshotNodes.get(in.NodeId)
	if !ok {
		return s.RawFileSystem.ReadDirPlus(cancel, in, out)
	}
	return s.dirs.list(cancel, in, true, func(e fuse.DirEntry, d *object.DirEntry, _ *dirPage) bool {
		entry := out.AddDirLookupEntry(e)
		if entry != nil && d != nil && d.Attr != nil && d.Plain {
			s.fillEntry(entry, snapshotPath{dir: in.NodeId, name: d.Name}, dir.child(d.Name, d.Attr))
		}
		return entry != nil
	})
}

// FsyncDir has nothing to do in a snapshot.
func (s *snapshotsFS) FsyncDir(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if s.snapshotNodes.covers(in.NodeId) {
		return fuse.OK
	}
	return s.RawFileSystem.FsyncDir(cancel, in)
}
