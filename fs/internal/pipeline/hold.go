package pipeline

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The one rule: a step is queued only while the client holds all that it reads or changes.

// maxObstacles bounds what one step does to get hold of its inodes, which other clients may keep recalling.
const maxObstacles = 16

// need is all that a step reads or changes.
type need struct {
	// names stand for their directories too, and for what they lead to.
	names  []object.Spot
	inodes []object.InodeID
	bytes  int64 // of its data
	// inRequest says that a request has to carry those, and createsIn that it takes an inode ID there.
	inRequest bool
	createsIn object.InodeID
	// removes says that it takes the names away from the files that have them.
	removes bool
	// atOnce forbids any wait.
	atOnce bool
	// suits reports whether the step can be queued at all. It is called once all is cached, before any claim.
	suits func(op.User) bool
	// handOn is that of Flush.
	handOn func(*journal.Tx)
	// user is set unless it is that of the context.
	user op.User
}

// obstacle removes one reason why a step cannot be queued yet, releasing mu meanwhile. It reports false if
// the change has to be sent by itself.
type obstacle func(ctx context.Context) (bool, error)

func impassable(context.Context) (bool, error) { return false, nil }

// hold gets the delegations, the claims and the room for a step. It returns nil if the change has to be
// sent by itself. Otherwise the step must be pushed before mu is released.
func (p *Pipeline) hold(ctx context.Context, n need) (*holding, error) {
	// A call that has begun before the loss of a session must not be sent under the next one.
	discards, isSure := p.discards, false
	p.unlocked(func() { isSure, n.user = sendgate.IsOpen(ctx), cmp.Or(n.user, op.UserOf(ctx)) })
	for left := maxObstacles; left > 0; {
		if !isSure || p.discards != discards || p.lowSpace || !p.view.IsEnabled() || p.queue.IsFailing() || !p.queue.Takes(n.bytes) {
			return nil, nil
		}
		h := &holding{Pipeline: p, call: calls.DecidedBy(ctx), handOn: n.handOn, user: n.user}
		next := h.firstObstacle(n)
		switch {
		case next != nil:
			left--
		case !p.queue.HasRoom(n.bytes):
			next = func(ctx context.Context) (bool, error) { return true, p.queue.AwaitRoom(ctx) }
		default:
			return h, nil
		}
		if n.atOnce {
			return nil, nil
		}
		if ok, err := next(ctx); !ok || err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// holding is one look at what a step needs.
type holding struct {
	*Pipeline
	dirs    []*dir        // all on which the step relies
	wanted  []wanted      // the claims that it lacks
	removed []object.Spot // the names that it takes away from files
	call    calls.ID      // that the step decides, or 0
	handOn  func(*journal.Tx)
	user    op.User
}

func (h *holding) firstObstacle(n need) obstacle {
	if n.removes {
		h.removed = n.names
	}
	for _, at := range n.names {
		if o := h.name(at); o != nil {
			return o
		}
	}
	for _, id := range n.inodes {
		if o := h.inode(id); o != nil {
			return o
		}
	}
	switch {
	case n.suits != nil && !n.suits(h.user):
		return impassable
	case n.inRequest && !h.queue.Passes(int(n.bytes)):
		return func(ctx context.Context) (bool, error) { return h.queue.Probe(h.view.AsHolder(ctx), int(n.bytes)), nil }
	case len(h.wanted) > 0:
		return func(ctx context.Context) (bool, error) { return h.claim(ctx, h.wanted) }
	case n.createsIn != 0 && h.idsLeft(h.dir(n.createsIn).host().Partition()) == 0:
		return func(ctx context.Context) (bool, error) { return h.awaitIDs(ctx, h.dir(n.createsIn)) }
	}
	return nil
}

// name needs a name's directory, and what the name leads to.
func (h *holding) name(at object.Spot) obstacle {
	if metacache.IsAlias(at.Name) || at.Name == api.SnapshotsDir { // only the cluster can judge those
		return impassable
	}
	if h.Losses.Concerns(at) { // it may lead to another file than the program believes
		return impassable
	}
	if o := h.directory(at.Dir); o != nil {
		return o
	}
	d := h.dir(at.Dir)
	switch e := d.Entry(at.Name); {
	case e != nil && e.Type == object.TypeDirectory:
		return h.directory(e.ID)
	case e != nil && h.view.File(e.ID) != nil:
		return h.file(e.ID)
	case e != nil && e.IsCoverable():
		return h.cover(at, e)
	case d.IsUnknown(at.Name):
		return h.fetch(at)
	case e == nil && !d.IsComplete():
		return h.fill(at.Dir)
	case e != nil || !d.Lacks(at.Name):
		return impassable
	}
	return nil
}

// inode needs a file or a directory, which it finds by its last name if it is not cached.
func (h *holding) inode(id object.InodeID) obstacle {
	switch {
	case h.view.File(id) != nil:
		return h.file(id)
	case h.dir(id) != nil:
		return h.directory(id)
	}
	names := h.NamesOf(id)
	if len(names) == 0 {
		return impassable
	}
	at := names[len(names)-1]
	d := h.dir(at.Dir)
	if d == nil {
		return h.fetch(object.Spot{Dir: at.Dir})
	}
	switch e := d.Entry(at.Name); {
	case e == nil && !d.IsComplete():
		return h.fill(at.Dir)
	case e == nil || e.ID != id:
	case e.Type == object.TypeDirectory:
		return h.directory(id)
	case h.view.File(id) != nil: // it was packed
		return h.file(id)
	case e.IsCoverable():
		return h.cover(at, e)
	}
	return impassable
}

// directory needs a directory's attributes under a lease, and its claim.
func (h *holding) directory(id object.InodeID) obstacle {
	d := h.dir(id)
	switch ended := h.view.Changing(id); {
	case id.Partition() == object.Control:
		return impassable
	case ended != nil:
		return h.await(ended)
	case d != nil && !d.IsLeased():
		return func(ctx context.Context) (bool, error) { return h.view.Use(ctx, id) || h.dir(id) == nil, nil }
	case d == nil || d.Attr() == nil:
		return h.fetch(object.Spot{Dir: id})
	case h.now() < d.claim.pausedUntil:
		return impassable
	case !d.claim.held:
		h.want(d, 0)
	}
	if !slices.Contains(h.dirs, d) {
		h.dirs = append(h.dirs, d)
	}
	return nil
}

// file needs a covered file's attributes and its claim, and with them the directory that covers it.
func (h *holding) file(id object.InodeID) obstacle {
	f := h.view.File(id)
	if h.CheckContent(id) != nil { // the loss may be newer than the caller's check
		return impassable
	}
	if ended := h.view.Changing(id); ended != nil {
		return h.await(ended)
	}
	if o := h.directory(f.Cover()); o != nil {
		return o
	}
	d := h.dir(f.Cover())
	switch claimed := d.claim.held && f.Claim.Round == d.claim.round; {
	case claimed && f.Claim.Refused:
		return impassable
	case h.view.Attr(id) == nil:
		return func(ctx context.Context) (_ bool, err error) {
			h.unlocked(func() { _, err = h.GetAttr(ctx, id) })
			return err == nil, nil // the change reports the error
		}
	case !claimed:
		h.want(d, id)
	}
	return nil
}

func (h *holding) await(event <-chan struct{}) obstacle {
	return func(ctx context.Context) (bool, error) { return h.mu.Await(ctx, event), nil }
}

// fetch returns the obstacle that a page of a directory removes.
func (h *holding) fetch(at object.Spot) obstacle {
	return func(ctx context.Context) (bool, error) {
		if h.isPending(at.Dir) { // afterwards the page may be needless, or the directory gone
			return true, h.queue.AwaitTurn(ctx)
		}
		return h.view.Fetch(ctx, at), nil
	}
}

// cover returns the obstacle of a file that the cache knows only by its name. Beyond the cached pages of a
// large directory, each new file is such, and most are changed only once.
func (h *holding) cover(at object.Spot, e *metacache.Entry) obstacle {
	complete := h.dir(at.Dir).IsComplete()
	return func(ctx context.Context) (bool, error) {
		if complete || e.EarnsPage() {
			return h.fetch(at)(ctx)
		}
		return h.fill(at.Dir)(ctx)
	}
}

// fill returns the obstacle of a name that the cached pages of a large directory lack. Unless it is time for
// another page, the change is sent by itself.
func (h *holding) fill(dir object.InodeID) obstacle {
	return func(ctx context.Context) (bool, error) {
		if err := h.queue.AwaitTurn(ctx); err != nil || h.view.NoteUnqueued(ctx, dir) { // the change would wait too
			return true, err
		}
		for _, at := range h.removed {
			h.view.Locate(ctx, at)
		}
		return false, nil
	}
}
