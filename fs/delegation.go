package fs

import (
	"context"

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
	if getsOnlyNames(user) {
		client = noSmallFiles{client}
	}
	c.delegations = delegation.New(delegation.Options{
		Client: client, Log: c.log, MemoryBytes: c.opts.MemoryBytes / 4,
		Begin:         func() (context.Context, func()) { return c.begin(caller{}) },
		KernelVersion: c.nodes.FullyCachedVersion,
		Queue:         c.opts.Writeback && !lacksLabels(user),
		Keep: func(ctx context.Context) (context.Context, func()) {
			ctx, token := c.opts.Backend.Keep(api.WithGrant(ctx, c.grantSecret))
			return ctx, token.Done
		},
		ReserveFile: func(ctx context.Context, in object.InodeID) (bool, func()) { return c.space.reserveFile(ctx, in) },
		PathOf:      c.pathOf, OnApplied: c.callsApplied, OnFailed: c.callFailed, Unreported: c.lostCalls.unreported,
	})
	c.delegated = &delegatedBackend{Backend: c.backend, cache: c.delegations, lost: &c.lostCalls, skipped: c.nameSkipped}
	c.backend = c.delegated
}

// lookupDelegated resolves a name if a delegation can. n is nil if the name does not exist.
func (c *core) lookupDelegated(ctx context.Context, dir object.InodeID, name string) (n *object.Inode, ok bool) {
	if c.delegations == nil || !c.delegations.Holds(ctx, dir) {
		return nil, false
	}
	return c.delegations.Lookup(ctx, dir, name)
}

// holdBeforeRemoval registers the open files with the cluster before a name is removed or replaced,
// so that they survive. It does nothing if a delegation shows that the name leads to none of them.
func (c *core) holdBeforeRemoval(ctx context.Context, at object.Spot) error {
	if c.delegations != nil {
		if ino, ok := c.delegations.Resolve(ctx, at); ok && c.files.get(ino) == nil {
			return nil
		}
	}
	return c.holds.Sync(ctx)
}

// makeEntry creates an inode at the cluster. With mayQueue, Options.Writeback may put that off.
func (c *core) makeEntry(ctx context.Context, at object.Spot, node api.NewNode, mayQueue bool) (*delegation.Created, error) {
	if mayQueue && c.delegated != nil {
		return c.delegated.create(ctx, at, node, true)
	}
	n, parent, err := c.backend.Make(ctx, at.Dir, at.Name, node)
	return &delegation.Created{Inode: n, Parent: parent}, err
}
