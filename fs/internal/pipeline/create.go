package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Created is the result of Create. Parent lacks extended attributes, and may be nil.
type Created struct {
	Inode, Parent *object.Inode
}

// Create makes an inode under a new name. forWriting says that it is a regular file that is about to be
// written and closed.
func (p *Pipeline) Create(ctx context.Context, at object.Spot, node api.NewNode, forWriting bool) (*Created, error) {
	if err := pass(ctx); err != nil {
		return nil, err
	}
	if created, err := p.createDelegated(ctx, at, node, forWriting); created != nil || err != nil {
		return created, err
	}
	made := &Created{}
	return made, p.do(ctx, Op{Names: []object.Spot{at}}, func(ctx context.Context, change *metacache.Change) (err error) {
		made.Inode, err = p.decide(ctx, request{Create: &node}.at(at), func(ctx context.Context) (n *object.Inode, err error) {
			n, made.Parent, err = p.Backend.Make(ctx, at.Dir, at.Name, node)
			return n, err
		})
		change.Linked(made.Inode, made.Parent)
		p.noteSpace(made.Inode)
		return err
	})
}

// createDelegated queues a create, or sends one that extends a delegation to the new inode. It returns
// nil if the caller must send an ordinary request.
func (p *Pipeline) createDelegated(ctx context.Context, at object.Spot, node api.NewNode, forWriting bool) (*Created, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Writeback {
		if created, err := p.queueCreate(ctx, at, node); created != nil || err != nil {
			return created, err
		}
	}
	if err := p.awaitCommitted(ctx, Op{Names: []object.Spot{at}}); err != nil {
		return nil, err
	}
	switch {
	case metacache.IsAlias(at.Name) || at.Dir.Partition() == object.Control || !p.view.IsEnabled():
		return nil, nil
	case node.Type == api.Type(object.TypeDirectory):
		return p.mkdir(ctx, at, node)
	case !forWriting || p.lowSpace || p.Writeback || !p.view.Use(ctx, at.Dir):
		return nil, nil
	}
	d := p.dir(at.Dir)
	if !d.IsComplete() || d.claim.pausedUntil != 0 {
		return nil, nil
	}
	return p.createFile(ctx, d, at.Name, node)
}

// noteSpace takes what the response to a create or an open for writing says of the disks. n may be nil.
func (p *Pipeline) noteSpace(n *object.Inode) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n != nil && n.Type == object.TypeRegular {
		p.lowSpace = n.Room != nil
	}
}

// sendCreate sends a create as the holder, and ends its change. It releases mu meanwhile.
func (p *Pipeline) sendCreate(ctx context.Context, change *metacache.Change, at object.Spot, in api.DelegatedCreate) (out *Created, resp *api.DelegatedCreated, err error) {
	var n *object.Inode
	p.unlocked(func() {
		n, err = p.decide(ctx, request{Delegated: &in, Holder: change.Holder.ID}.at(at), func(ctx context.Context) (_ *object.Inode, err error) {
			if resp, err = p.Delegated.CreateDelegated(api.WithHolder(ctx, change.Holder), at.Dir, at.Name, in, nil); err != nil {
				return nil, err
			}
			return resp.Attr.Inode(), nil
		})
	})
	defer change.End(err)
	if err != nil {
		return nil, nil, err
	}
	out = &Created{Inode: n, Parent: resp.Parent.Inode()}
	if change.Linked(out.Inode, out.Parent); in.Inode != 0 {
		change.Covered()
	}
	return out, resp, nil
}

// mkdir creates a directory that is delegated from the start.
func (p *Pipeline) mkdir(ctx context.Context, at object.Spot, node api.NewNode) (*Created, error) {
	change, seq, install := p.view.BeginMkdir(at)
	out, resp, err := p.sendCreate(ctx, change, at, api.DelegatedCreate{Node: node, Seq: seq})
	install(resp)
	return out, err
}

// createFile creates a file in d with a reserved ID, so that the delegation covers it. If none is left,
// the same entry reserves more. It releases mu meanwhile.
func (p *Pipeline) createFile(ctx context.Context, d *dir, name string, node api.NewNode) (*Created, error) {
	at, part := object.Spot{Dir: d.ID, Name: name}, d.PartFor(name)
	change, partition := p.view.Begin(0, at), part.Partition()
	r := p.idsOf(partition)
	in := api.DelegatedCreate{Node: node, Part: d.via(part)}
	if !r.inUse && p.idsLeft(partition) > 0 {
		in.Inode, r.inUse = r.take(), true
		defer func() { r.inUse = false }()
	}
	in.Reserve = p.idsLeft(partition) == 0 && !r.requested
	r.requested = r.requested || in.Reserve
	out, resp, err := p.sendCreate(ctx, change, at, in)
	if r.requested = r.requested && !in.Reserve; err != nil {
		if in.Inode != 0 && object.IsKind(err, object.KindInvalid) {
			r.left = 0 // the cluster may have forgotten them while this machine was paused
			return nil, nil
		}
		return nil, err
	}
	if resp.Reserved && in.Reserve {
		r.reserve(partition, out.Inode.Change, p.now())
	} else if in.Reserve && !change.Holder.Retried.Load() {
		d.claim.pausedUntil = p.now() + claimPause
	}
	p.lowSpace = out.Inode.Room != nil
	return out, nil
}
