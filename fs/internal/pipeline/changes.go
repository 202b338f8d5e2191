package pipeline

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The changes in this file may be queued, or change names.

// Create makes an inode under a new name. With mayQueue, the caller opens the file for writing.
func (p *Pipeline) Create(ctx context.Context, at object.Spot, node api.NewNode, mayQueue bool) (*metacache.Created, error) {
	if created, err := p.cache.Create(ctx, at, node, mayQueue); created != nil || err != nil {
		return created, err
	}
	made := &metacache.Created{}
	return made, p.do(ctx, Op{Names: []object.Spot{at}}, func(ctx context.Context, change *metacache.Change) (err error) {
		made.Inode, made.Parent, err = p.backend.Make(ctx, at.Dir, at.Name, node)
		change.Linked(made.Inode, made.Parent)
		p.cache.NoteSpace(made.Inode)
		return err
	})
}

// Write stores data at an offset, and returns where it has landed.
func (p *Pipeline) Write(ctx context.Context, ino object.InodeID, off int64, data []byte, o api.WriteOptions) (n *object.Inode, at int64, err error) {
	if o.Size = int64(len(data)); off == 0 {
		if n, err = p.cache.QueueWrite(ctx, ino, data, o); n != nil || err != nil {
			return n, 0, err
		}
		if o.Size <= api.MaxBatchBytes {
			defer p.cache.BeginUnqueued(ino)()
		}
	}
	n, err = p.Do(ctx, Op{Inode: ino}, func(ctx context.Context, b cluster.Backend) (n *object.Inode, err error) {
		n, at, err = b.Write(ctx, ino, off, bytes.NewReader(data), o)
		return n, err
	})
	return n, at, err
}

// JoinCreate is Write of a new file's first content, if that can join its queued create without any
// wait. Otherwise it does nothing, and returns nil.
func (p *Pipeline) JoinCreate(ino object.InodeID, data []byte, o api.WriteOptions) *object.Inode {
	o.Size = int64(len(data))
	return p.cache.JoinCreate(ino, data, o)
}

// SetAttr changes attributes.
func (p *Pipeline) SetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	if n, err := p.cache.QueueSetAttr(ctx, ino, a); n != nil || err != nil {
		return n, err
	}
	defer p.cache.BeginUnqueued(ino)()
	return p.Do(ctx, Op{Inode: ino}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) { return b.SetAttr(ctx, ino, a) })
}

// Link adds a name to a file.
func (p *Pipeline) Link(ctx context.Context, ino object.InodeID, at object.Spot) (n *object.Inode, err error) {
	err = p.do(ctx, Op{Inode: ino, Names: []object.Spot{at}}, func(ctx context.Context, change *metacache.Change) error {
		n, err = p.backend.Link(ctx, ino, at.Dir, at.Name)
		change.Returned(n)
		change.Linked(n, nil)
		return err
	})
	return n, err
}

// Unlink removes a file's name. parent is the directory afterwards, or nil.
func (p *Pipeline) Unlink(ctx context.Context, at object.Spot) (parent *object.Inode, err error) {
	if parent, queued, err := p.cache.QueueUnlink(ctx, at); queued || err != nil {
		return parent, err
	}
	err = p.do(ctx, Op{Names: []object.Spot{at}, Destroys: true}, func(ctx context.Context, change *metacache.Change) error {
		parent, err = p.backend.Remove(ctx, at.Dir, at.Name)
		change.Linked(nil, parent)
		return err
	})
	return parent, err
}

// Rmdir removes a directory. An empty one has no data, so a refusal matters only if it lost the name.
func (p *Pipeline) Rmdir(ctx context.Context, at object.Spot) error {
	if queued, err := p.cache.QueueRmdir(ctx, at); queued || err != nil {
		return err
	}
	if _, err := p.awaitNames(ctx, at); err != nil {
		return err
	}
	return p.do(ctx, Op{Names: []object.Spot{at}}, func(ctx context.Context, change *metacache.Change) error {
		change.Linked(nil, nil)
		return p.backend.Rmdir(ctx, at.Dir, at.Name)
	})
}

// awaitNames is AwaitSuccess, but returns a refusal that concerns none of the names separately.
func (p *Pipeline) awaitNames(ctx context.Context, names ...object.Spot) (refusal, err error) {
	err = p.AwaitSuccess(ctx)
	if errors.Is(err, queue.ErrAfterRefusal) && !slices.ContainsFunc(names, p.cache.Losses.Concerns) {
		return err, nil
	}
	return nil, err
}

// Rename moves a name. After a refusal it replaces nothing. merged means that the file's queued
// create has the new name instead, so that the cluster never has the old one.
func (p *Pipeline) Rename(ctx context.Context, from, to object.Spot, f api.RenameFlags) (merged bool, _ error) {
	if queued, merged, err := p.cache.QueueRename(ctx, from, to, f); queued || err != nil {
		return merged, err
	}
	moved := []object.Spot{from}
	if f.Exchange {
		moved = append(moved, to)
	}
	refusal, err := p.awaitNames(ctx, moved...)
	if err == nil {
		err = pass(ctx)
	}
	if err != nil {
		return false, err
	}
	guarded := refusal != nil && !f.NoReplace && !f.Exchange
	f.NoReplace = f.NoReplace || guarded
	err = p.cache.Rename(ctx, from, to, f, func(ctx context.Context) (*api.Renamed, error) {
		if p.cache.Client != nil {
			return p.cache.Client.RenameAndStat(ctx, from, to, f)
		}
		return &api.Renamed{}, p.backend.Rename(ctx, from.Dir, from.Name, to.Dir, to.Name, f)
	})
	if guarded && object.IsKind(err, object.KindExists) {
		return false, refusal
	}
	return false, err
}

// Accessed stores access times. They would change the state that a queued call expects.
func (p *Pipeline) Accessed(ctx context.Context, reads []api.Access) error {
	_, err := p.Do(ctx, Op{}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) {
		return nil, b.Accessed(ctx, reads)
	})
	if err == nil {
		p.cache.Accessed(reads)
	}
	return err
}
