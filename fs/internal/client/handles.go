package client

import (
	"context"
	"slices"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file serves file handles (open_by_handle_at, NFS), which have an inode ID and no name. See
// "File handles" in fs/DESIGN.md.

var errNoName = object.Errorf(object.KindStale, "the file has no name in the mounted directory")

// LookupID returns an inode, or its parent, if that is in the mounted tree. The entry has no TTL,
// because an event may have passed meanwhile.
func (c *Client) LookupID(caller context.Context, ino object.InodeID, parent bool) (Entry, error) {
	if parent && ino == c.Root.ID {
		return Entry{}, syscall.ENOENT
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, err := c.Pipeline.GetAttr(ctx, ino)
	if err == nil && parent {
		n, err = c.Pipeline.GetAttr(ctx, n.Parent)
	}
	if err == nil {
		c.Inodes.Remember(n.ID) // first, so that the table keeps a name that the check finds
		if err = c.checkHandle(ctx, n); err != nil {
			c.Inodes.Forget(n.ID, 1)
		}
	}
	switch {
	case isUnreachable(err), object.IsKind(err, object.KindInvalid):
		return Entry{}, syscall.ESTALE
	case err != nil:
		return Entry{}, err
	}
	c.Events.Cover(n)
	return Entry{Inode: c.show(c.view(n))}, nil
}

// isUnreachable reports whether err says that an inode or a name does not exist for this user.
func isUnreachable(err error) bool {
	return cluster.IsGone(err) || cluster.IsMissing(err) || object.IsKind(err, object.KindPermission)
}

// checkHandle fails unless an inode is in the mounted tree.
func (c *Client) checkHandle(ctx context.Context, n *object.Inode) error {
	switch {
	case n.IsDir():
		return c.checkInside(ctx, n.ID)
	case c.Inodes.IsOpen(n.ID):
		return nil
	case n.Names() == 0:
		return errNoName
	case c.Root.ID == object.RootInode, c.Root.ID == c.BucketRoot && n.IsIn(c.BucketRoot):
		return nil
	}
	_, err := c.locate(ctx, n, nil)
	return err
}

// checkInside fails unless a directory is the root, or lies below it.
func (c *Client) checkInside(ctx context.Context, dir object.InodeID) error {
	for depth := 0; dir != c.Root.ID; depth++ {
		if dir == 0 || dir == object.RootInode || depth > object.MaxPath { // parents that are moving could form a loop
			return errNoName
		}
		n, err := c.Pipeline.GetAttr(ctx, dir)
		if err != nil {
			return err
		}
		dir = n.Parent
	}
	return nil
}

// locate returns and records a current name of a file in the mounted tree. last, if not nil, is a name under
// which this client has found it.
func (c *Client) locate(ctx context.Context, n *object.Inode, last *object.Spot) (at object.Spot, err error) {
	if last != nil {
		if ino, err := c.Pipeline.Resolve(ctx, *last); err != nil || ino == n.ID {
			return *last, err
		}
	}
	names, err := c.latestNames(ctx, n.ID)
	if err != nil {
		return at, err
	}
	err = errNoName
	for i := 0; i < len(names) && isUnreachable(err); i++ {
		at, err = names[i], c.checkInside(ctx, names[i].Dir)
	}
	if isUnreachable(err) && len(names) < int(n.Names()) {
		at, err = c.search(ctx, n.ID)
	}
	if err == nil {
		c.Inodes.SetName(n.ID, at, n.Keeps)
	}
	return at, err
}

// latestNames returns those names of a file that the cluster remembers, and a lookup confirms.
func (c *Client) latestNames(ctx context.Context, ino object.InodeID) (current []object.Spot, _ error) {
	finder, ok := c.Backend.(cluster.NameFinder)
	if !ok {
		return nil, nil
	}
	hints, err := finder.LatestNames(ctx, ino)
	if err != nil {
		return nil, err
	}
	for _, hint := range hints {
		for _, name := range []string{hint.Name, escape.Alias(hint.Name, false)} {
			at := object.Spot{Dir: hint.Dir, Name: name}
			if !cluster.IsLegalName(name) || slices.Contains(current, at) {
				continue
			}
			if found, err := c.Pipeline.Resolve(ctx, at); err != nil {
				return nil, err
			} else if found == ino {
				current = append(current, at)
				break
			}
		}
	}
	return current, nil
}

// search looks through the mounted tree for a name of a file. The timeout applies to each page.
func (c *Client) search(ctx context.Context, ino object.InodeID) (object.Spot, error) {
	type unread struct {
		dir    object.InodeID
		cursor string
	}
	for stack := []unread{{dir: c.Root.ID}}; len(stack) > 0; {
		at := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		page, next, err := c.searchPage(ctx, at.dir, at.cursor)
		if err != nil && !isUnreachable(err) {
			return object.Spot{}, err
		}
		if op.NoteProgress(ctx); next != "" {
			stack = append(stack, unread{at.dir, next})
		}
		for _, e := range page {
			if e.Inode == ino {
				return object.Spot{Dir: at.dir, Name: e.Name}, nil
			} else if e.Type == object.TypeDirectory {
				stack = append(stack, unread{dir: e.Inode})
			}
		}
	}
	return object.Spot{}, errNoName
}

// searchPage reads a page for a search. Searches take turns, so that together they send one request at
// a time.
func (c *Client) searchPage(ctx context.Context, dir object.InodeID, cursor string) ([]object.DirEntry, string, error) {
	select {
	case c.searching <- struct{}{}:
		defer func() { <-c.searching }()
	case <-ctx.Done():
		return nil, "", context.Cause(ctx)
	}
	return c.Pipeline.ReadDir(ctx, dir, cursor, pageSize, false)
}
