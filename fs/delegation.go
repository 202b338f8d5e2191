package fs

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/fs/internal/delegation"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// useDelegations puts a cache of delegated directories in front of the backend, if the options and
// the backend allow it. It runs before any component captures the backend.
func (c *core) useDelegations(user api.Login) {
	client, ok := c.backend.(delegation.Client)
	if !ok || c.opts.NoDelegations {
		return
	}
	if readsSome(user) {
		client = noSmallFiles{client}
	}
	c.delegations = delegation.New(delegation.Options{
		Client: client, Log: c.log, MemoryBytes: c.opts.MemoryBytes / 4,
		DeferCreates:  !c.opts.SyncCreate && !c.opts.Sync,
		Begin:         func() (context.Context, func()) { return c.begin(caller{}) },
		KernelVersion: c.nodes.FullyCachedVersion,
		OnCommit:      c.createCommitted,
		OnLost:        c.createLost,
		Blocked:       c.lostCreates.blocked,
		Queue:         c.opts.Writeback && !isRestricted(user),
		Keep: func(ctx context.Context) (context.Context, func()) {
			ctx, token := c.opts.Backend.Keep(ctx)
			return ctx, token.Done
		},
		PathOf: c.pathOf, OnApplied: c.callsApplied, OnFailed: c.callFailed,
	})
	c.delegated = &delegatedBackend{Backend: c.backend, cache: c.delegations}
	c.backend = c.delegated
}

// noSmallFiles is the client of a user who may read only some buckets. The route that reads several
// files at once is closed to such users.
type noSmallFiles struct{ delegation.Client }

func (noSmallFiles) SmallFiles(context.Context, []object.InodeID, int) ([]api.SmallFile, error) {
	return nil, nil
}

// lookupDelegated resolves a name if a delegation can. n is nil if the name does not exist.
func (c *core) lookupDelegated(ctx context.Context, dir object.InodeID, name string) (n *object.Inode, ok bool) {
	if c.delegations == nil || !c.delegations.Holds(ctx, dir) {
		return nil, false
	}
	return c.delegations.Lookup(ctx, dir, name)
}

// commitCreates makes a deferred create durable. With inos, it does so only if that is one of those
// files or in one of those directories.
func (c *core) commitCreates(ctx context.Context, inos ...object.InodeID) error {
	switch {
	case c.delegations == nil:
		return nil
	case len(inos) == 0:
		return c.delegations.Commit(ctx)
	}
	return c.delegations.CommitFor(ctx, inos...)
}

// makeEntry creates an inode at the cluster. With mayDefer, a delegation may put that off until the
// file is closed.
func (c *core) makeEntry(ctx context.Context, at object.Spot, node api.NewNode, mayDefer bool) (*delegation.Created, error) {
	if mayDefer && c.delegated != nil {
		return c.delegated.create(ctx, at, node, true)
	}
	n, parent, err := c.backend.Make(ctx, at.Dir, at.Name, node)
	return &delegation.Created{Inode: n, Parent: parent}, err
}

// createCommitted replaces a provisional inode.
func (c *core) createCommitted(provisional, n *object.Inode) {
	c.inval.noteOwn(n)
	c.nodes.NoteFlush(n, provisional.Ctime)
	if fl := c.files.get(n.ID); fl != nil {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		fl.update(n)
	}
}

// flushEverything commits what is deferred or queued, and flushes all files as flushAll does.
func (c *core) flushEverything(ctx context.Context) error {
	return errors.Join(c.commitCreates(ctx), c.writeback.flushAll(ctx))
}
