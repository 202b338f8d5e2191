package replication

import (
	"context"
	"sync"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// placeOf is where a name of a directory stands in a bucket that keeps versions; nil in all others.
func (n *Node) placeOf(ctx context.Context, dir object.InodeID, name string) (*place, error) {
	if s := n.state.Load(); s == nil || len(s.Versioned) == 0 || dir == object.RootInode {
		return nil, nil
	}
	return n.placeIn(ctx, dir, name, func(root object.InodeID) bool { return n.versioning(root) != nil })
}

// placeIn is where a name of a directory stands, if its bucket is one that is asked for; else nil.
func (n *Node) placeIn(ctx context.Context, dir object.InodeID, name string, wanted func(root object.InodeID) bool) (*place, error) {
	if dir == object.RootInode {
		return nil, nil
	}
	root, err := n.rootOf(ctx, dir)
	if err != nil || !wanted(root) {
		return nil, err
	}
	p := &place{dir: dir, name: name, key: name, bucket: dir}
	for range object.MaxPath {
		if p.bucket == root {
			return p, nil
		}
		i, err := n.GetAttr(ctx, p.bucket)
		if err != nil {
			return nil, err
		}
		above, err := n.nameIn(ctx, i.Parent, p.bucket)
		if err != nil {
			return nil, err
		}
		p.bucket, p.key = i.Parent, above+"/"+p.key
	}
	return nil, object.Errorf(object.KindCorrupt, "the directories above inode %s go in a circle: run the checker", dir)
}

// rootOf is the root directory of the bucket that a directory stands in now. (Where it counts may lag behind a rename.)
func (n *Node) rootOf(ctx context.Context, dir object.InodeID) (object.InodeID, error) {
	for range object.MaxPath {
		i, err := n.GetAttr(ctx, dir)
		if err != nil || i.Parent == object.RootInode || i.Parent == 0 {
			return dir, err
		}
		dir = i.Parent
	}
	return 0, object.Errorf(object.KindCorrupt, "the directories above inode %s go in a circle: run the checker", dir)
}

// trails are the names of directories that were looked for in the ones above them. Safe for concurrent use.
type trails struct {
	mu    sync.Mutex
	names map[object.InodeID]string
}

// maxTrails bounds them.
const maxTrails = 4096

// nameIn is the name of a directory in the one above it. Nothing leads there from below, so the first time it is looked for.
func (n *Node) nameIn(ctx context.Context, parent, dir object.InodeID) (string, error) {
	t := &n.trails
	t.mu.Lock()
	name, known := t.names[dir]
	t.mu.Unlock()
	if known {
		if now, err := n.subdir(ctx, parent, name); err != nil || now == dir {
			return name, err
		}
	}
	for cursor := ""; ; {
		entries, next, err := n.ReadDir(ctx, parent, cursor, MaxListLimit, false)
		if err != nil {
			return "", err
		}
		for _, e := range entries {
			if e.Inode != dir {
				continue
			}
			t.mu.Lock()
			defer t.mu.Unlock()
			if t.names == nil || len(t.names) >= maxTrails {
				t.names = map[object.InodeID]string{}
			}
			t.names[dir] = e.Name
			return e.Name, nil
		}
		if next == "" {
			return "", again{object.Errorf(object.KindConflict, "a directory was renamed meanwhile")}
		}
		cursor = next
	}
}
