package pipeline

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The changes in this file may be queued, or change names.

// Write stores data at an offset, and returns where it has landed. See also QueueFlush.
func (p *Pipeline) Write(ctx context.Context, ino object.InodeID, off int64, data []byte, o api.WriteOptions) (n *object.Inode, at int64, err error) {
	o.Size = int64(len(data))
	var took time.Duration
	n, err = p.Do(ctx, Op{Inode: ino}, func(ctx context.Context, b cluster.Backend) (n *object.Inode, err error) {
		began := time.Now()
		n, at, err = b.Write(ctx, ino, off, bytes.NewReader(data), o)
		took = time.Since(began)
		return n, err
	})
	if err == nil && p.Writeback {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.queue.NoteWrite(len(data), took)
	}
	return n, at, err
}

// SetAttr changes attributes.
func (p *Pipeline) SetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	if n, err := p.queueSetAttr(ctx, ino, a); n != nil || err != nil {
		return n, err
	}
	o := Op{Inode: ino, Destroys: a.Size != nil}
	if o.Destroys && *a.Size == 0 {
		o.Ends = ino
	}
	return p.SendAttr(ctx, o, a)
}

// SendAttr is SetAttr for a change that must not be queued.
func (p *Pipeline) SendAttr(ctx context.Context, o Op, a api.SetAttr) (*object.Inode, error) {
	return p.Do(ctx, o, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) {
		return p.decide(ctx, request{Attr: &a, Inode: o.Inode}, func(ctx context.Context) (*object.Inode, error) { return b.SetAttr(ctx, o.Inode, a) })
	})
}

// Xattr sets or removes an extended attribute.
type Xattr struct {
	Name                    string
	Value                   []byte
	Create, Replace, Remove bool
}

func (x Xattr) send(ctx context.Context, b cluster.Backend, ino object.InodeID) error {
	if x.Remove {
		return b.RemoveXattr(ctx, ino, x.Name)
	}
	return b.SetXattr(ctx, ino, x.Name, x.Value, x.Create, x.Replace)
}

// ChangeXattr changes an extended attribute.
func (p *Pipeline) ChangeXattr(ctx context.Context, ino object.InodeID, x Xattr) error {
	if n, err := p.queueXattr(ctx, ino, x); n != nil || err != nil {
		return err
	}
	_, err := p.Do(ctx, Op{Inode: ino}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) {
		return nil, p.decideChange(ctx, request{Xattr: &x, Inode: ino, Name: api.Name(x.Name)}, func(ctx context.Context) error { return x.send(ctx, b, ino) })
	})
	return err
}

// Revise saves a file's content as a version of a name, before a change in place.
func (p *Pipeline) Revise(ctx context.Context, ino object.InodeID, at object.Spot) error {
	if n, err := p.queueRevise(ctx, ino, at); n != nil || err != nil {
		return err
	}
	if p.BeginRevision != nil {
		defer p.BeginRevision(ctx, ino)()
	}
	_, err := p.Do(ctx, Op{}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) {
		return nil, b.Snap(ctx, ino, at.Dir, at.Name)
	})
	return err
}

// Link adds a name to a file.
func (p *Pipeline) Link(ctx context.Context, ino object.InodeID, at object.Spot) (n *object.Inode, err error) {
	if n, err = p.queueLink(ctx, ino, at); n != nil || err != nil {
		return n, err
	}
	err = p.do(ctx, Op{Inode: ino, Names: []object.Spot{at}, Content: ino}, func(ctx context.Context, change *metacache.Change) error {
		n, err = p.decide(ctx, request{Link: true, Inode: ino}.at(at), func(ctx context.Context) (*object.Inode, error) {
			return p.Backend.Link(ctx, ino, at.Dir, at.Name)
		})
		change.Returned(n)
		change.Linked(n, nil)
		return err
	})
	return n, err
}

// Unlink removes a file's name. ends is as in Op. parent is the directory afterwards, or nil.
func (p *Pipeline) Unlink(ctx context.Context, at object.Spot, ends object.InodeID) (parent *object.Inode, err error) {
	if parent, err = p.queueUnlink(ctx, at); parent != nil || err != nil {
		return parent, err
	}
	err = p.do(ctx, Op{Names: []object.Spot{at}, Destroys: true, Ends: ends}, func(ctx context.Context, change *metacache.Change) error {
		err := p.decideChange(ctx, request{Unlink: true}.at(at), func(ctx context.Context) (err error) {
			parent, err = p.Backend.Remove(ctx, at.Dir, at.Name)
			return err
		})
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
	if _, err := p.awaitNames(ctx, 0, at); err != nil {
		return err
	}
	return p.do(ctx, Op{Names: []object.Spot{at}}, func(ctx context.Context, change *metacache.Change) error {
		change.Linked(nil, nil)
		return p.decideChange(ctx, request{Rmdir: true}.at(at), func(ctx context.Context) error { return p.Backend.Rmdir(ctx, at.Dir, at.Name) })
	})
}

// awaitNames is AwaitSuccess, but returns a refusal that concerns none of the names separately.
func (p *Pipeline) awaitNames(ctx context.Context, ends object.InodeID, names ...object.Spot) (refusal, err error) {
	err = p.AwaitSuccess(ctx, queue.Destroyer{User: op.UserOf(ctx), File: ends})
	if errors.Is(err, queue.ErrAfterRefusal) && !slices.ContainsFunc(names, p.Losses.Concerns) {
		return err, nil
	}
	return nil, err
}

// Rename moves a name. After a refusal it replaces nothing. merged means that the file's queued
// create has the new name instead, so that the cluster never has the old one. Unless it is queued, it calls
// check once the earlier steps have ended, since they may have lost a file's content. ends is as in Op.
func (p *Pipeline) Rename(ctx context.Context, from, to object.Spot, f api.RenameFlags, ends object.InodeID, check func() error) (merged bool, _ error) {
	if queued, merged, err := p.queueRename(ctx, from, to, f); queued || err != nil {
		return merged, err
	}
	moved := []object.Spot{from}
	if f.Exchange {
		moved = append(moved, to)
	}
	refusal, err := p.awaitNames(ctx, ends, moved...)
	if err == nil && p.Writeback {
		err = check()
	}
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
	if err := p.awaitCommitted(ctx, Op{Names: []object.Spot{from, to}}); err != nil {
		return err
	}
	change, renamed := p.view.BeginRename(from, to, f)
	ctx, resp := change.Context(ctx, true), &api.Renamed{}
	p.unlocked(func() {
		err = p.decideChange(ctx, request{Rename: &f, NewDir: to.Dir, NewName: api.Name(to.Name)}.at(from), func(ctx context.Context) (err error) {
			if p.Delegated == nil {
				return p.Backend.Rename(ctx, from.Dir, from.Name, to.Dir, to.Name, f)
			}
			resp, err = p.Delegated.RenameAndStat(ctx, from, to, f)
			return err
		})
	})
	if err == nil {
		renamed(resp)
	}
	change.End(err)
	return err
}

// Accessed stores access times. They apply only to files that have the ones which were shown.
func (p *Pipeline) Accessed(ctx context.Context, reads []api.Access) error {
	_, err := p.Do(ctx, Op{}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) {
		return nil, b.Accessed(ctx, reads)
	})
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.view.Accessed(reads)
	}
	return err
}
