package client

import (
	"context"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/locks"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Entry is an inode under a name. It gives the frontend a reference to the inode, until Forget.
type Entry struct {
	At    object.Spot // without a Name if it has none
	Inode *object.Inode
	Sent  time.Time // when the request for it was sent, at the latest
	// NameTTL and AttrTTL say for how long the frontend may cache the name and the attributes.
	NameTTL, AttrTTL time.Duration
}

// Lookup resolves a name. If an object and a directory share it, the directory wins. A frontend must
// not cache a missing name: a program that acquires a lock must find the journal that the previous
// owner left.
func (c *Client) Lookup(caller context.Context, at object.Spot) (Entry, error) {
	if len(at.Name) > object.MaxName {
		return Entry{}, syscall.ENAMETOOLONG
	}
	c.dirs.lookupsIn(at.Dir).Add(1)
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, stamp, err := c.Cache.LookupRecent(ctx, at, c.Pipeline)
	if err != nil {
		return Entry{}, err
	}
	return c.reference(at, n, stamp, false), nil
}

// Resolve returns the inode that a name leads to now, or 0, without a reference.
func (c *Client) Resolve(caller context.Context, at object.Spot) (object.InodeID, error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	return c.Pipeline.Resolve(ctx, at)
}

// Reader reads names and attributes as this client sees them, and gives the frontend no references.
type Reader interface {
	metacache.Source
	GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error)
}

// Reader returns the client's Reader. Its contexts must come from Ops.
func (c *Client) Reader() Reader { return c.Pipeline }

// Forget drops references to an inode.
func (c *Client) Forget(ino object.InodeID, count uint64) { c.Inodes.Forget(ino, count) }

// IsUnlinked reports whether a file has no links and is not open here. The frontend then reached it
// through an outdated name while another client keeps it alive, and must repeat the lookup. Otherwise
// SQLite would replay a journal that was deleted under a lock.
func (c *Client) IsUnlinked(n *object.Inode) bool {
	return n.Nlink == 0 && !n.IsDir() && n.Type != object.TypeFIFO && !c.Inodes.IsOpen(n.ID)
}

// reference returns the entry of an inode. stamp is from before that was requested.
func (c *Client) reference(at object.Spot, n *object.Inode, stamp metacache.Stamp, open bool) Entry {
	c.Inodes.Remember(n.ID)
	ttl := c.Cache.Left(stamp)
	// Its event has passed, or may not come: nothing would correct it.
	if !c.Events.Cover(n) || c.Cache.LongTTL() && c.Cache.Outdated(n, stamp) {
		ttl = min(ttl, metacache.ShortTTL)
	}
	nameTTL := min(ttl, c.trackName(n, at))
	if n.IsDir() {
		c.Inodes.SetDentry(n.ID, at)
	}
	c.Cache.PutXattrs(n, stamp, open)
	return Entry{At: at, Inode: c.show(c.view(n)), Sent: stamp.Sent, NameTTL: nameTTL, AttrTTL: c.AttrTTL(n.ID, ttl)}
}

// trackName records a name given to the frontend, if it will be needed, and returns its TTL.
func (c *Client) trackName(n *object.Inode, at object.Spot) time.Duration {
	// Only one name per inode is tracked.
	recallable := c.Cache.LongTTL() && (n.IsDir() || n.Nlink == 1)
	if recallable || n.Keeps || !n.IsDir() && (c.Inodes.PathHints || locks.IsSharedMemory(at.Name)) {
		// A frontend keeps only one name for a directory.
		if before := c.Inodes.SetName(n.ID, at, n.Keeps); before != nil && c.Cache.LongTTL() && !n.IsDir() {
			c.opts.Frontend.InvalidateName(*before, 0)
		}
	}
	if c.Cache.LongTTL() && !recallable {
		return metacache.ShortTTL
	}
	return c.Cache.TTL()
}

// Readlink returns a link's target. atime says that this counts as a read.
func (c *Client) Readlink(caller context.Context, ino object.InodeID, atime bool) (string, error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, err := c.Pipeline.GetAttr(ctx, ino)
	switch {
	case err != nil:
		return "", err
	case n.Type != object.TypeSymlink:
		return "", syscall.EINVAL
	case atime:
		c.atimes.noteRead(n)
	}
	return n.Target, nil
}
