package pipeline

import (
	"context"
	"encoding/json"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A successor learns the outcome of a request that decides a call by repeating it under its token.

// request describes such a request. Its first field that is set says which it is.
type request struct {
	Delegated *api.DelegatedCreate `json:",omitempty"`
	Create    *api.NewNode         `json:",omitempty"`
	Rename    *api.RenameFlags     `json:",omitempty"`
	Attr      *api.SetAttr         `json:",omitempty"`
	Xattr     *Xattr               `json:",omitempty"` // under Name
	Link      bool                 `json:",omitempty"`
	Unlink    bool                 `json:",omitempty"`
	Rmdir     bool                 `json:",omitempty"`

	Inode, Dir, NewDir object.InodeID
	Name, NewName      api.Name // which may be any bytes
	Holder             string   // of Delegated
}

func (r request) at(at object.Spot) request {
	r.Dir, r.Name = at.Dir, api.Name(at.Name)
	return r
}

// decide calls send, which returns the inode that r has created, if any. If ctx decides a call, r is recorded
// meanwhile, and its outcome afterwards.
func (p *Pipeline) decide(ctx context.Context, r request, send func(context.Context) (*object.Inode, error)) (*object.Inode, error) {
	id := calls.DecidedBy(ctx)
	if id == 0 {
		return send(ctx)
	}
	encoded, err := json.Marshal(r)
	if err != nil {
		return nil, queue.NotSent(err)
	}
	ctx, token := p.Backend.Keep(ctx)
	defer token.Done()
	p.Calls.Sending(id, cluster.SavedToken(token, time.Now()), string(encoded))
	n, err := send(ctx)
	if token.Unheard() && (cluster.LacksVerdict(err) || ForbidsRetry(err)) {
		p.Calls.Fail(id, err) // a successor that served the call anew could make the change twice
	} else {
		p.Calls.Sent(id, resultOf(n), err == nil)
	}
	return n, err
}

// ForbidsRetry reports whether a call must fail with the refusal of a request that may have been sent before.
// A node that denies access has not looked for an earlier result. An ended session may have had the locks
// that guarded the call.
func ForbidsRetry(err error) bool {
	return object.IsKind(err, object.KindPermission) || object.IsKind(err, object.KindSessionEnded)
}

// decideChange is decide for a request that creates nothing.
func (p *Pipeline) decideChange(ctx context.Context, r request, send func(context.Context) error) error {
	_, err := p.decide(ctx, r, func(ctx context.Context) (*object.Inode, error) { return nil, send(ctx) })
	return err
}

func resultOf(n *object.Inode) uint64 {
	if n == nil {
		return 0
	}
	return uint64(n.ID)
}

// Repeat sends the request of an earlier worker's call again, and returns the call's result. ctx has the token.
func (p *Pipeline) Repeat(ctx context.Context, call journal.Call) (result uint64, err error) {
	var r request
	if err := json.Unmarshal([]byte(call.Request), &r); err != nil {
		return 0, err
	}
	var n *object.Inode
	switch b, name := p.Backend, string(r.Name); {
	case r.Delegated != nil:
		var resp *api.DelegatedCreated
		if resp, err = p.Delegated.CreateDelegated(api.WithHolder(ctx, &api.Holder{ID: r.Holder}), r.Dir, name, *r.Delegated, nil); err == nil {
			n = resp.Attr.Inode()
		}
	case r.Create != nil:
		n, _, err = b.Make(ctx, r.Dir, name, *r.Create)
	case r.Rename != nil:
		err = b.Rename(ctx, r.Dir, name, r.NewDir, string(r.NewName), *r.Rename)
	case r.Attr != nil:
		n, err = b.SetAttr(ctx, r.Inode, *r.Attr)
	case r.Xattr != nil:
		r.Xattr.Name = name
		err = r.Xattr.send(ctx, b, r.Inode)
	case r.Link:
		n, err = b.Link(ctx, r.Inode, r.Dir, name)
	case r.Unlink:
		_, err = b.Remove(ctx, r.Dir, name)
	case r.Rmdir:
		err = b.Rmdir(ctx, r.Dir, name)
	}
	return resultOf(n), err
}

// Inherit restores the log and the lost calls in the journal, without a request. It returns the steps that
// damage to the journal keeps from being sent.
func (p *Pipeline) Inherit(resume cluster.ResumeFunc) (lost []*queue.Step) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Losses.Inherit()
	return p.queue.Inherit(p.Arena, resume)
}

// AwaitInherited returns once the steps of earlier workers have ended, or an attempt has failed.
func (p *Pipeline) AwaitInherited(ctx context.Context) error {
	return p.locked(func() error { return p.queue.AwaitInherited(ctx) })
}

// QuotaBuckets returns the buckets whose grants the steps rely on.
func (p *Pipeline) QuotaBuckets() map[object.InodeID]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	buckets := map[object.InodeID]bool{}
	for s := range p.queue.All() {
		if s.QuotaIn != 0 {
			buckets[s.QuotaIn] = true
		}
	}
	return buckets
}
