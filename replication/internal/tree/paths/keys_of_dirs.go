package paths

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Versions and webhook events go by key, and mounts by inode ID. This file finds a directory's key.
// The result is cached under a settled epoch and a guard, which the directory's own partition confirms.

// dirKey is where a directory is in its bucket.
type dirKey struct {
	bucket    object.InodeID
	prefix    string // "" for the bucket's root; else it ends in "/"
	ancestors *namespace.Cascade
	// The last step of its path, and the key of the parent. The bucket's root has neither.
	last step
	up   *dirKey
}

func (k *dirKey) dir() object.InodeID { return cmp.Or(k.last.Inode, k.bucket) }

func (k *dirKey) steps() (steps []step) {
	for ; k.up != nil; k = k.up {
		steps = append(steps, k.last)
	}
	slices.Reverse(steps)
	return steps
}

// keyOfDir returns where a directory, or that of a fragment, is now, or nil unless wanted accepts its bucket.
func (res *Resolver) keyOfDir(ctx context.Context, dir object.InodeID, wanted func(root object.InodeID) bool) (*dirKey, error) {
	settled := res.settledEpoch()
	var at *object.Inode
	var epochs namespace.Epochs
	err := res.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
		if epochs, err = v.Epochs(); err == nil {
			at, err = v.Inode(dir)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if epochs.Rename > settled {
		settled = 0 // under which nothing is cached
	}
	if root, ok := res.dirRoots.get(settled, at.Directory()); ok && !wanted(root) {
		return nil, nil
	}
	key, err := res.findKey(ctx, settled, at.Directory(), wanted)
	if key == nil {
		return nil, err
	}
	// Part of it may be cached, and have been renamed since.
	p, id := path{res, key.steps()}, dir.Partition()
	if !needsGuard(settled, p.steps) || p.cachedGuard(id) >= epochs.Path {
		return key, nil
	}
	checked := p.beginRead(id, epochs.Path)
	switch err := p.Check(ctx); {
	case err == nil:
		checked()
		return key, nil
	case !errors.Is(err, txn.ErrAgain):
		return nil, err
	}
	for _, s := range p.steps {
		res.dirKeys.entries.Remove(s.Inode)
	}
	return res.findKey(ctx, 0, at.Directory(), wanted)
}

// findKey extends the key of the nearest ancestor that is cached under an epoch.
func (res *Resolver) findKey(ctx context.Context, epoch uint64, dir object.InodeID, wanted func(root object.InodeID) bool) (*dirKey, error) {
	below, key, err := res.climbToKey(ctx, epoch, dir)
	if err != nil {
		return nil, err
	}
	if epoch != 0 {
		res.dirRoots.set(epoch, dir, key.bucket)
	}
	if !wanted(key.bucket) {
		return nil, nil
	}
	for _, id := range slices.Backward(below) {
		s, err := res.stepTo(ctx, key.dir(), id)
		if err != nil {
			return nil, err
		}
		key = &dirKey{key.bucket, key.prefix + s.name + "/", &namespace.Cascade{Parent: s.parent, Name: s.name, Up: key.ancestors}, s, key}
		if epoch != 0 {
			res.dirKeys.set(epoch, id, key)
		}
	}
	return key, nil
}

// climbToKey returns the nearest ancestor whose key is known, and the directories from dir up to it.
func (res *Resolver) climbToKey(ctx context.Context, epoch uint64, dir object.InodeID) (below []object.InodeID, _ *dirKey, _ error) {
	for range object.MaxPath {
		if key, ok := res.dirKeys.get(epoch, dir); ok {
			return below, key, nil
		}
		at, err := res.Coord.DirAtRest(ctx, dir, nil)
		if err != nil {
			return nil, nil, err
		}
		if at.Parent == object.RootInode || at.Parent == 0 {
			key := &dirKey{bucket: dir}
			if epoch != 0 {
				res.dirKeys.set(epoch, dir, key)
			}
			return below, key, nil
		}
		below, dir = append(below, dir), at.Parent
	}
	return nil, nil, object.Errorf(object.KindCorrupt, "the ancestors of inode %s form a cycle: run \"bucketdb cluster check\"", below[0])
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
	in := &Location{Bucket: p.Bucket, Parent: id, Dir: id, Ancestors: &namespace.Cascade{Parent: p.Parent, Name: p.Name, Up: p.Ancestors}}
	if l.in[id] = in; p.Key != "" {
		in.Key = p.Key + "/"
	}
	l.res.names.Add(id, p.Name) // it saves later batches a scan of the parent
}
