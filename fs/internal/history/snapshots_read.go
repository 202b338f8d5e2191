package history

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/fingerprint"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ReadDir returns one page of a directory.
func (s *Snapshots) ReadDir(ctx context.Context, n *Node, cursor string, limit int) ([]object.DirEntry, string, error) {
	if n.tree == nil {
		return s.names(ctx, n, cursor, limit)
	}
	return n.entries(ctx, cursor, limit)
}

// names returns one page of .snapshots.
func (s *Snapshots) names(ctx context.Context, dir *Node, cursor string, limit int) (page []object.DirEntry, next string, err error) {
	l, err := s.list(ctx, dir.bucket)
	if err != nil {
		return nil, "", err
	}
	root := dir.Inode.ID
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
func (n *Node) entries(ctx context.Context, cursor string, limit int) (page []object.DirEntry, next string, err error) {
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
		if shadowed || !cluster.IsLegalName(e.Name) {
			e.Name, e.Attr = escape.Alias(e.Name, isDir), nil
		}
		e.Inode ^= object.InodeID(n.tree.mask)
		page = append(page, e)
	}
	return page, next, nil
}

// File is an open file of a snapshot, and the source of its prefetching.
type File struct {
	*readahead.Reader
	node *Node
	ops  *op.Runner
}

// Open opens a file for reading. Its one request checks the user's rights, and brings a small file's
// content unless the frontend has cached that since an earlier open.
func (s *Snapshots) Open(caller context.Context, n *Node, cached bool) (*File, error) {
	ctx, done := s.Ops.Begin(caller)
	defer done()
	small := int64(readahead.SmallFile)
	if n.opened.Swap(true) && cached {
		small = 0
	}
	_, whole, err := n.tree.GetWithContent(ctx, n.key, small)
	if err != nil {
		return nil, err
	}
	h := s.Reopen(n)
	h.Seed(whole, n.Inode.Version, metacache.ShortTTL)
	return h, nil
}

// Reopen is Open without a request.
func (s *Snapshots) Reopen(n *Node) *File {
	h := &File{node: n, ops: s.Ops}
	h.Reader = readahead.NewReader(s.Budget, h)
	return h
}

// Read serves prefetched data, or else the cluster's.
func (s *Snapshots) Read(caller context.Context, h *File, off int64, buf []byte) (int, error) {
	if err := s.Ops.Credit.AwaitData(caller, 0); err != nil {
		return 0, err
	}
	ctx, done := s.Ops.Begin(caller)
	defer done()
	buf = buf[:max(0, min(int64(len(buf)), h.node.Inode.Size-off))]
	_, err := s.Validity(ctx, h.node)
	if err == nil && len(buf) > 0 {
		err = h.Read(ctx, off, buf, h.node.Inode, nil)
	}
	return len(buf), err
}

// Fetch reads a range. A short response is an error, never padded with zeros.
func (h *File) Fetch(ctx context.Context, off int64, dst []byte, _ *object.Inode) ([]byte, error) {
	n, err := h.node.tree.ReadAt(ctx, h.node.key, dst, off)
	if err == nil && n < len(dst) {
		err = object.Errorf(object.KindIncomplete, "received %d of %d bytes at offset %d of %q in a snapshot", n, len(dst), off, h.node.key)
	}
	return nil, err
}

func (h *File) BeginPrefetch() (context.Context, func()) { return h.ops.Background() }

func (h *File) Store(*object.Inode, int64, []byte) {}

func (h *File) IsCurrent(context.Context, *object.Inode) bool { return true }

// Seek finds the next hole or data, or fails with KindRange. A file without holes needs no request.
func (s *Snapshots) Seek(caller context.Context, n *Node, off int64, hole bool) (int64, error) {
	switch {
	case off < 0 || off >= n.Inode.Size:
		return 0, &object.Error{Kind: object.KindRange}
	case n.Inode.Blocks >= n.Inode.Size && hole:
		return n.Inode.Size, nil
	case n.Inode.Blocks >= n.Inode.Size:
		return off, nil
	}
	ctx, done := s.Ops.Begin(caller)
	defer done()
	return n.tree.Seek(ctx, n.key, off, cluster.DiskBlock, hole)
}

func (h *File) Fingerprints(context.Context, *object.Inode, int64, int64) []fingerprint.Sum {
	return nil
}
