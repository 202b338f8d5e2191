package delegation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// commitDelay is how long a create stays deferred, and the delay between attempts to commit it.
	commitDelay = 500 * time.Millisecond
	// maxMerged is the most content that travels with a create. A recall may wait for it.
	maxMerged = 1 << 20
	// emptyETag is the MD5 of nothing.
	emptyETag = "d41d8cd98f00b204e9800998ecf8427e"
)

// ErrNotSent is in the error of a change that had to follow a deferred or queued call, and so was
// never sent.
var ErrNotSent = errors.New("an earlier call is not committed")

func notSent(cause error) error { return fmt.Errorf("%w: %w", ErrNotSent, cause) }

// Lost describes a deferred create that will never be committed.
type Lost struct {
	At    object.Spot
	Inode *object.Inode // provisional
	Cause error
}

// deferred is a create that has returned but is not committed. There is at most one, because every
// later change commits it first.
type deferred struct {
	dir    *dir
	name   string
	node   api.NewNode
	inode  *object.Inode // provisional
	holder string
	timer  *time.Timer

	attempt *attempt // in flight
	unsure  bool     // an earlier attempt may have committed it
	// discarded is why it must not be sent any more, and lost why it has failed.
	discarded, lost error
}

type attempt struct {
	done chan struct{}
	err  error // why the create is still deferred, unless the attempt carried content
}

// deferCreate creates a provisional file, if d is delegated exclusively and has no such name.
func (c *Cache) deferCreate(d *dir, name string, node api.NewNode) *object.Inode {
	claim, claimed := c.claims[d.id]
	if c.Queue || !d.claim.held || !claimed || c.deferred != nil || c.lowSpace || !d.isUnlisted(name) ||
		c.dirAttr(d) == nil || c.idsLeft(d.id.Partition()) == 0 {
		return nil
	}
	n := c.provisional(d, node)
	claim.usedAt = now()
	c.claims[d.id] = claim
	p := &deferred{dir: d, name: name, node: node, inode: n, holder: c.holder}
	p.timer = time.AfterFunc(commitDelay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.deferred == p {
			c.startCommit(p)
		}
	})
	c.deferred = p
	c.touch(d.id)
	return new(*n)
}

// provisional returns a new inode in d, as the cluster will make it. An ID must be left.
func (c *Cache) provisional(d *dir, node api.NewNode) *object.Inode {
	r, at := c.ranges[d.id.Partition()], time.Now().UnixNano()
	n := &object.Inode{ID: r.next, Type: object.FileType(node.Type), Mode: node.Mode, UID: node.UID, GID: node.GID, Nlink: 1,
		Atime: at, Mtime: at, Ctime: at, Btime: at, Version: r.next.Born(), Change: r.next.Born(), ETagValue: emptyETag}
	n.Inherit(d.attr, node.Umasked)
	r.next++
	r.left--
	return n
}

// Commit returns once every call that has returned is durable, or was reported to OnLost or
// OnFailed.
func (c *Cache) Commit(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.commit(ctx)
}

// CommitFor is Commit if such a call changes one of these files or directories.
func (c *Cache) CommitFor(ctx context.Context, inos ...object.InodeID) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.drainFor(ctx, inos...); err != nil {
		return err
	}
	return c.commitFor(ctx, inos...)
}

// commitFor is CommitFor for the deferred create alone, which the cache does not show.
func (c *Cache) commitFor(ctx context.Context, inos ...object.InodeID) error {
	if p := c.deferred; p == nil || !slices.Contains(inos, p.inode.ID) && !slices.Contains(inos, p.dir.id) {
		return nil
	}
	return c.commit(ctx)
}

// commit is Commit. It releases mu while it waits.
func (c *Cache) commit(ctx context.Context) error {
	for p := c.deferred; p != nil && c.deferred == p; {
		a := c.startCommit(p)
		if !c.wait(ctx, a.done) {
			return context.Cause(ctx)
		}
		if a.err != nil {
			return a.err
		}
	}
	return c.drain(ctx)
}

// AwaitTurn must precede a change that is not sent through BeginChange. It commits what is
// deferred or queued. Its errors wrap ErrNotSent.
func (c *Cache) AwaitTurn(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.awaitTurn(ctx)
}

func (c *Cache) awaitTurn(ctx context.Context) error {
	p := c.deferred
	err := c.commit(ctx)
	switch {
	case err != nil:
	case p != nil && object.IsKind(p.lost, object.KindExists):
		err = errNameTaken
	default:
		err = c.Blocked()
	}
	if err != nil {
		return notSent(err)
	}
	return nil
}

var errNameTaken = object.Errorf(object.KindInternal, "another client has taken the name of a new file")

// Discard makes a deferred create and the queued calls fail with cause, unless they are committed.
func (c *Cache) Discard(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deferred != nil {
		c.deferred.discarded = cause
	}
	c.seal()
	for _, b := range c.batches {
		b.discarded = cause
	}
}

// settleRecalled commits the calls whose delegation is gone, and reports whether recalls
// may be acknowledged. It waits only briefly, because the lease needs renewing meanwhile.
func (c *Cache) settleRecalled() bool {
	orphaned := func() bool { return c.deferred != nil && !c.holds(c.deferred.dir) || c.queued(c.recalled) }
	if orphaned() {
		ctx, cancel := context.WithTimeout(c.ctx, pollWait)
		defer cancel()
		var err error
		if c.Queue {
			err = c.await(ctx, c.recalled)
		} else {
			err = c.commit(ctx)
		}
		if err != nil && orphaned() {
			c.wait(ctx, nil) // a failure must not turn the renewals into a busy loop
		}
	}
	return !orphaned()
}

// startCommit returns the attempt in flight, or starts one without content. That runs on its own,
// because the caller's context may have an idempotency token, or be interrupted.
func (c *Cache) startCommit(p *deferred) *attempt {
	if p.attempt != nil {
		return p.attempt
	}
	a := &attempt{done: make(chan struct{})}
	started := c.background(func() {
		ctx, done := c.begin()
		defer done()
		c.mu.Lock()
		defer c.mu.Unlock()
		var n *object.Inode
		err := p.discarded
		if err == nil {
			n, err = c.sendDeferred(ctx, p, api.SetAttr{}, nil)
		}
		if err != nil && p.unsure && !isTransient(err) {
			n, err = c.findCommitted(ctx, p, err)
		}
		if isTransient(err) {
			a.err = err
		} else if err == nil {
			c.mu.Unlock()
			c.OnCommit(p.inode, n)
			c.mu.Lock()
		}
		c.endAttempt(p, a.err == nil, err)
	})
	if started {
		p.attempt = a
	} else {
		a.err = object.Errorf(object.KindUnavailable, "the mount is shutting down")
		close(a.done)
	}
	return a
}

// isTransient reports whether a create that failed with err may succeed later.
func isTransient(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindInternal, object.KindCanceled, object.KindOverload,
		object.KindSessionEnded:
		return err != nil
	}
	return false
}

// sendDeferred sends a deferred create, releasing mu meanwhile.
func (c *Cache) sendDeferred(ctx context.Context, p *deferred, attr api.SetAttr, content []byte) (*object.Inode, error) {
	attr.Atime = cmp.Or(attr.Atime, &p.inode.Atime)
	if len(content) == 0 {
		attr.Mtime = cmp.Or(attr.Mtime, &p.inode.Mtime)
	}
	ch := c.beginChange(p.holder, nil, object.Spot{Dir: p.dir.id, Name: p.name})
	out, err := c.sendCreate(ctx, ch, p.dir, api.DelegatedCreate{Node: p.node, Attr: attr, Inode: api.ID(p.inode.ID)}, content)
	if err != nil {
		p.unsure = p.unsure || ch.indeterminate(err)
		return nil, err
	}
	return out.Inode, nil
}

// findCommitted returns the file if an earlier attempt has created it, and otherwise refusal.
func (c *Cache) findCommitted(ctx context.Context, p *deferred, refusal error) (*object.Inode, error) {
	c.mu.Unlock()
	defer c.mu.Lock()
	n, err := c.Client.GetAttr(ctx, p.inode.ID)
	if err != nil && !isTransient(err) {
		err = refusal
	}
	return n, err
}

// endAttempt ends the attempt in flight. If it is final, the create was committed, or is lost
// because of err.
func (c *Cache) endAttempt(p *deferred, final bool, err error) {
	if final && err != nil {
		p.lost = err
		c.mu.Unlock()
		c.OnLost(Lost{At: object.Spot{Dir: p.dir.id, Name: p.name}, Inode: p.inode, Cause: err})
		c.mu.Lock()
	}
	if final {
		p.timer.Stop()
		c.deferred = nil
	} else {
		p.timer.Reset(commitDelay)
	}
	close(p.attempt.done)
	p.attempt = nil
}

// WriteWhole commits a deferred create together with the file's first write, which starts at offset
// 0. It returns nil, and has not read body, if the caller must send the write itself.
func (c *Cache) WriteWhole(ctx context.Context, ino object.InodeID, body io.Reader, o api.WriteOptions) (*object.Inode, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.deferred
	if p == nil || p.inode.ID != ino || p.attempt != nil || p.unsure || p.discarded != nil || !canMerge(o) {
		return nil, nil
	}
	content := make([]byte, o.Size)
	if _, err := io.ReadFull(body, content); err != nil { // it is in memory
		return nil, err
	}
	p.attempt = &attempt{done: make(chan struct{})}
	n, err := c.sendDeferred(ctx, p, o.Attr, content)
	// Any other error may be the content's, so the create is tried again without it.
	taken := object.IsKind(err, object.KindExists) && !p.unsure
	if c.endAttempt(p, err == nil || taken, err); taken {
		return nil, notSent(errNameTaken)
	}
	return n, err
}

// canMerge reports whether a write to an empty file can be part of its creation.
func canMerge(o api.WriteOptions) bool {
	cond, a := o.Cond, o.Attr
	matches := len(cond.IfMatch) == 0 || slices.Contains(cond.IfMatch, emptyETag)
	return matches && len(cond.IfNoneMatch) == 0 && cond.IfUnmodifiedSince.IsZero() && o.SHA256 == nil &&
		0 < o.Size && o.Size <= maxMerged && a.Size == nil && a.ContentType == nil && a.Meta == nil
}
