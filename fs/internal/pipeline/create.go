package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Created is the result of Create. Parent lacks extended attributes, and may be nil.
type Created struct {
	Inode, Parent *object.Inode
}

// Create makes an inode under a new name. mayQueue says that it is a regular file that is about to be
// written and closed.
func (p *Pipeline) Create(ctx context.Context, at object.Spot, node api.NewNode, mayQueue bool) (*Created, error) {
	if created, err := p.createDelegated(ctx, at, node, mayQueue); created != nil || err != nil {
		return created, err
	}
	made := &Created{}
	return made, p.do(ctx, Op{Names: []object.Spot{at}}, func(ctx context.Context, change *metacache.Change) (err error) {
		made.Inode, made.Parent, err = p.Backend.Make(ctx, at.Dir, at.Name, node)
		change.Linked(made.Inode, made.Parent)
		p.noteSpace(made.Inode)
		return err
	})
}

// createDelegated queues a create, or sends one that extends a delegation to the new inode. It returns
// nil if the caller must send an ordinary request.
func (p *Pipeline) createDelegated(ctx context.Context, at object.Spot, node api.NewNode, mayQueue bool) (*Created, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Writeback && (mayQueue || node.Type == api.Type(object.TypeDirectory) || node.Type == api.Type(object.TypeSymlink) && p.view.Support().Trees) {
		if created, err := p.queueCreate(ctx, at, node); created != nil || err != nil {
			return created, err
		}
	}
	if err := p.queue.AwaitTurn(ctx); err != nil {
		return nil, err
	}
	switch {
	case metacache.IsAlias(at.Name) || at.Dir.Partition() == object.Control || !p.view.IsEnabled():
		return nil, nil
	case node.Type == api.Type(object.TypeDirectory):
		return p.mkdir(ctx, at, node)
	case !mayQueue || p.lowSpace || p.Writeback && !p.mayClaim():
		return nil, nil
	}
	d := p.use(ctx, at.Dir)
	if d == nil {
		return nil, nil
	}
	recent := p.now()-d.claim.createdAt < claimIdle
	d.claim.createdAt = p.now()
	if p.Writeback && !recent && !d.claim.held {
		return nil, nil
	}
	out, err := p.createFile(ctx, d, at.Name, node)
	if p.view.NoteUnsupported(err) {
		return nil, nil
	}
	return out, err
}

// noteSpace takes what the response to an ordinary create says of the disks. n may be nil. Once they
// are no longer low, the next create that could be queued checks that again.
func (p *Pipeline) noteSpace(n *object.Inode) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lowSpace && n != nil && n.Type == object.TypeRegular && n.Room == nil {
		p.lowSpace, p.spaceKnown = false, false
	}
}

// sendCreate sends a create as the holder, and ends its change. It releases mu meanwhile.
func (p *Pipeline) sendCreate(ctx context.Context, change *metacache.Change, at object.Spot, in api.DelegatedCreate) (out *Created, resp *api.DelegatedCreated, err error) {
	p.unlocked(func() {
		resp, err = p.Delegated.CreateDelegated(api.WithHolder(ctx, change.Holder), at.Dir, at.Name, in, nil)
	})
	defer change.End(err)
	if err != nil {
		return nil, nil, err
	}
	out = &Created{Inode: resp.Attr.Inode(), Parent: resp.Parent.Inode()}
	if change.Linked(out.Inode, out.Parent); in.Inode != 0 {
		change.Covered()
	}
	return out, resp, nil
}

// mkdir creates a directory that is delegated, and if possible claimed, from the start.
func (p *Pipeline) mkdir(ctx context.Context, at object.Spot, node api.NewNode) (*Created, error) {
	change, seq, install := p.view.BeginMkdir(at)
	claims := p.mayClaim() && p.view.Support().Granted
	out, resp, err := p.sendCreate(ctx, change, at, api.DelegatedCreate{Node: node, Seq: seq, Claim: claims, Conditional: claims, SavesVersions: claims})
	if install(resp) && claims && resp.Page.Grant.Claim != 0 {
		d := p.dir(out.Inode.ID)
		d.claim.held, d.claim.made = true, true
	}
	if p.view.NoteUnsupported(err) {
		return nil, nil
	}
	if err == nil && claims {
		p.noteClaim(out.Inode.ID, out.Inode.ID.Born())
	}
	return out, err
}

// createFile creates a file in d, releasing mu meanwhile. The same entry reserves inode IDs if none
// are left, and claims the directory for Options.Writeback. Without that option the file gets a
// reserved ID, so that the delegation covers it.
func (p *Pipeline) createFile(ctx context.Context, d *dir, name string, node api.NewNode) (*Created, error) {
	at, part := object.Spot{Dir: d.ID, Name: name}, d.PartFor(name)
	change, partition := p.view.Begin(0, at), part.Partition()
	r := p.rangeOf(partition)
	in := api.DelegatedCreate{Node: node, Part: d.via(part), Conditional: p.Writeback,
		Claim: p.Writeback && !d.claim.held && !d.claim.requested && !d.isSplit()}
	if !p.Writeback && !r.InUse && p.idsLeft(partition) > 0 {
		in.Inode, r.InUse = r.Take(), true
		defer func() { r.InUse = false }()
	}
	in.Reserve = p.idsLeft(partition) == 0 && !r.Requested && !(p.Writeback && d.isSplit()) // claimDirs does both there
	d.claim.requested, r.Requested = d.claim.requested || in.Claim, r.Requested || in.Reserve
	out, resp, err := p.sendCreate(ctx, change, at, in)
	d.claim.requested, r.Requested = d.claim.requested && !in.Claim, r.Requested && !in.Reserve
	if err != nil {
		if in.Inode != 0 && object.IsKind(err, object.KindInvalid) {
			r.Left = 0 // the cluster may have forgotten them while this machine was paused
			return nil, nil
		}
		return nil, err
	}
	index := out.Inode.Change
	if resp.Claimed && in.Claim {
		d.claim.held = true
		p.noteClaim(d.ID, index)
	}
	if resp.Claimed && in.Reserve {
		inUse := r.InUse
		*r = queue.ReservedBy(partition, index, p.now())
		r.InUse = inUse
	}
	d.claim.refused = (in.Claim || in.Reserve) && !resp.Claimed && !change.Holder.Retried.Load()
	p.lowSpace, p.spaceKnown = out.Inode.Room != nil, true
	return out, nil
}
