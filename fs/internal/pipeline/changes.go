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

// Write stores data at an offset, and returns where it has landed.
func (p *Pipeline) Write(ctx context.Context, ino object.InodeID, off int64, data []byte, o api.WriteOptions) (n *object.Inode, at int64, err error) {
	if o.Size = int64(len(data)); off == 0 {
		if n, err = p.queueWrite(ctx, ino, data, o); n != nil || err != nil {
			return n, 0, err
		}
		if o.Size <= api.MaxBatchBytes {
			defer p.beginUnqueued(ino)()
		}
	}
	n, err = p.Do(ctx, Op{Inode: ino}, func(ctx context.Context, b cluster.Backend) (n *object.Inode, err error) {
		n, at, err = b.Write(ctx, ino, off, bytes.NewReader(data), o)
		return n, err
	})
	return n, at, err
}

// SetAttr changes attributes.
func (p *Pipeline) SetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	if n, err := p.queueSetAttr(ctx, ino, a); n != nil || err != nil {
		return n, err
	}
	defer p.beginUnqueued(ino)()
	return p.Do(ctx, Op{Inode: ino}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) { return b.SetAttr(ctx, ino, a) })
}

// Link adds a name to a file.
func (p *Pipeline) Link(ctx context.Context, ino object.InodeID, at object.Spot) (n *object.Inode, err error) {
	err = p.do(ctx, Op{Inode: ino, Names: []object.Spot{at}}, func(ctx context.Context, change *metacache.Change) error {
		n, err = p.Backend.Link(ctx, ino, at.Dir, at.Name)
		change.Returned(n)
		change.Linked(n, nil)
		return err
	})
	return n, err
}

// Unlink removes a file's name. parent is the directory afterwards, or nil.
func (p *Pipeline) Unlink(ctx context.Context, at object.Spot) (parent *object.Inode, err error) {
	if parent, queued, err := p.queueUnlink(ctx, at); queued || err != nil {
		return parent, err
	}
	err = p.do(ctx, Op{Names: []object.Spot{at}, Destroys: true}, func(ctx context.Context, change *metacache.Change) error {
		parent, err = p.Backend.Remove(ctx, at.Dir, at.Name)
		change.Linked(nil, parent)
		return err
	})
	return parent, err
}

// Rmdir removes a directory. An empty one has no data, so a refusal matters only if it lost the name.
func (p *Pipeline) Rmdir(ctx context.Context, at object.Spot) error {
	if queued, err := p.queueRmdir(ctx, at); queued || err != nil {
		return err
	}
	if _, err := p.awaitNames(ctx, at); err != nil {
		return err
	}
	return p.do(ctx, Op{Names: []object.Spot{at}}, func(ctx context.Context, change *metacache.Change) error {
		change.Linked(nil, nil)
		return p.Backend.Rmdir(ctx, at.Dir, at.Name)
	})
}

// awaitNames is AwaitSuccess, but returns a refusal that concerns none of the names separately.
func (p *Pipeline) awaitNames(ctx context.Context, names ...object.Spot) (refusal, err error) {
	err = p.AwaitSuccess(ctx)
	if errors.Is(err, queue.ErrAfterRefusal) && !slices.ContainsFunc(names, p.Losses.Concerns) {
		return err, nil
	}
	return nil, err
}

// Rename moves a name. After a refusal it replaces nothing. merged means that the file's queued
// create has the new name instead, so that the cluster never has the old one.
func (p *Pipeline) Rename(ctx context.Context, from, to object.Spot, f api.RenameFlags) (merged bool, _ error) {
	if queued, merged, err := p.queueRename(ctx, from, to, f); queued || err != nil {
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
	err = p.sendRename(ctx, from, to, f)
	if guarded && object.IsKind(err, object.KindExists) {
		return false, refusal
	}
	return false, err
}

// sendRename commits what is queued, and sends a rename.
func (p *Pipeline) sendRename(ctx context.Context, from, to object.Spot, f api.RenameFlags) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if d := p.dir(from.Dir); d != nil && p.beginLate(d.Entry(from.Name)) {
		defer p.endLate()
	}
	if err := p.awaitCommitted(ctx, Op{Names: []object.Spot{from, to}}); err != nil {
		return err
	}
	change, renamed := p.view.BeginRename(from, to, f)
	ctx, resp := change.Context(ctx), &api.Renamed{}
	p.unlocked(func() {
		if p.Delegated != nil {
			resp, err = p.Delegated.RenameAndStat(ctx, from, to, f)
		} else {
			err = p.Backend.Rename(ctx, from.Dir, from.Name, to.Dir, to.Name, f)
		}
	})
	if err == nil {
		renamed(resp)
	}
	change.End(err)
	return err
}

// Accessed stores access times. They would change the state that a queued call expects.
func (p *Pipeline) Accessed(ctx context.Context, reads []api.Access) error {
	_, err := p.Do(ctx, Op{}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) {
		return nil, b.Accessed(ctx, reads)
	})
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.view.Accessed(reads)
		for _, a := range reads {
			p.neverFill(object.InodeID(a.Inode))
		}
	}
	return err
}
