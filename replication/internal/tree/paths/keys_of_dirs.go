package paths

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Versions and webhook events go by key, and mounts by inode ID. This file finds a directory's key.
// The result is cached under a settled epoch, which the directory's own partition confirms.

// dirKey is where a directory is in its bucket.
type dirKey struct {
	bucket    object.InodeID
	prefix    string // "" for the bucket's root; else it ends in "/"
	ancestors *namespace.Cascade
}

// keyOfDir returns where dir is now, or nil unless wanted accepts its bucket.
func (res *Resolver) keyOfDir(ctx context.Context, dir object.InodeID, wanted func(root object.InodeID) bool) (*dirKey, error) {
	epoch := res.settledEpoch()
	var at *object.Inode
	err := res.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) error {
		current, err := v.Epoch()
		if current > epoch {
			epoch = 0 // under which nothing is cached
		}
		if err == nil {
			at, err = v.Inode(dir)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if root, ok := res.dirRoots.get(epoch, dir); ok && !wanted(root) {
		return nil, nil
	}
	below, key, err := res.climbToKey(ctx, epoch, at)
	if err != nil {
		return nil, err
	}
	if epoch != 0 {
		res.dirRoots.set(epoch, dir, key.bucket)
	}
	if !wanted(key.bucket) {
		return nil, nil
	}
	for i := len(below) - 1; i >= 0; i-- {
		d := below[i]
		name, err := res.DirName(ctx, d.Parent, d.ID)
		if err != nil {
			return nil, err
		}
		key = &dirKey{key.bucket, key.prefix + name + "/", &namespace.Cascade{Parent: d.Parent, Name: name, Up: key.ancestors}}
		if epoch != 0 {
			res.dirKeys.set(epoch, d.ID, key)
		}
	}
	return key, nil
}

// climbToKey returns the nearest ancestor whose key is known, and the directories from at up to it.
func (res *Resolver) climbToKey(ctx context.Context, epoch uint64, at *object.Inode) (below []*object.Inode, _ *dirKey, err error) {
	if key, ok := res.dirKeys.get(epoch, at.ID); ok {
		return nil, key, nil
	}
	for range object.MaxPath {
		if at.Parent == object.RootInode || at.Parent == 0 {
			return below, &dirKey{bucket: at.ID}, nil
		}
		below = append(below, at)
		if key, ok := res.dirKeys.get(epoch, at.Parent); ok {
			return below, key, nil
		}
		if at, err = res.Coord.GetAttr(ctx, at.Parent); err != nil {
			return nil, nil, err
		}
	}
	return nil, nil, object.Errorf(object.KindCorrupt, "the ancestors of inode %s form a cycle: run \"bucketdb cluster check\"", below[0].ID)
}

// BatchLocator locates the names in a batch's steps. It resolves each directory once, and knows
// those that earlier steps create.
type BatchLocator struct {
	res    *Resolver
	locate func(dir object.InodeID, name string) (*Location, error)
	in     map[object.InodeID]*Location // some name in each directory, or nil
}

// NewBatchLocator returns a locator that resolves directories with a function like LocateName.
func (res *Resolver) NewBatchLocator(locate func(dir object.InodeID, name string) (*Location, error)) *BatchLocator {
	return &BatchLocator{res: res, locate: locate, in: map[object.InodeID]*Location{}}
}

// Locate returns the location of a name in dir, or nil if its bucket is of no interest.
func (l *BatchLocator) Locate(dir object.InodeID, name string) (_ *Location, err error) {
	sibling, known := l.in[dir]
	if !known {
		if sibling, err = l.locate(dir, name); err != nil {
			return nil, err
		}
		l.in[dir] = sibling
	}
	if sibling == nil {
		return nil, nil
	}
	p := *sibling
	if p.Name = name; p.Key != "" {
		p.Key = strings.TrimSuffix(p.Key, sibling.Name) + name
	}
	return &p, nil
}

// AddDir records that a step creates a directory at p, which is a result of Locate.
func (l *BatchLocator) AddDir(id object.InodeID, p *Location) {
	if l.in[id] = nil; p == nil {
		return
	}
	in := &Location{Bucket: p.Bucket, Dir: id, Ancestors: &namespace.Cascade{Parent: p.Dir, Name: p.Name, Up: p.Ancestors}}
	if l.in[id] = in; p.Key != "" {
		in.Key = p.Key + "/"
	}
	l.res.names.Add(id, p.Name) // it saves later batches a scan of the parent
}
