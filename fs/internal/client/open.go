package client

import (
	"context"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Handle is one open of a file.
type Handle = content.Handle

// Opening is a file that is about to be opened. In between, the frontend can check its permissions,
// and the path that has led to it.
type Opening struct {
	Inode *object.Inode // as the cluster has it
	Flags uint32        // of open(2)
	// ByHandle may be set if no current name has led to it.
	ByHandle bool

	stamp metacache.Stamp
	whole []byte // its content, if that came with it
}

// writes reports whether the flags of an open(2) modify the file. O_TRUNC does even with O_RDONLY.
func writes(flags uint32) bool { return flags&(syscall.O_ACCMODE|syscall.O_TRUNC) != syscall.O_RDONLY }

// BeginOpen fetches a file for open(2) with some flags, which provides close-to-open consistency. The
// same response carries the content if the file is small, opened for reading, and in neither the page
// cache nor the disk cache.
func (c *Client) BeginOpen(caller context.Context, ino object.InodeID, flags uint32) (o Opening, err error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	o = Opening{Flags: flags, stamp: c.Cache.Stamp()}
	switch {
	case writes(flags):
		o.Inode, err = c.Pipeline.GetRoom(ctx, ino)
	case c.opts.CacheTTL == 0:
		o.Inode, err = c.Pipeline.GetAttr(ctx, ino)
	default:
		known := c.Inodes.FullyCachedVersion(ino)
		if known == 0 {
			known = c.reader.VersionOnDisk(ino)
		}
		o.Inode, o.whole, err = c.Pipeline.Open(ctx, ino, simhook.Size(simhook.OpenBytes, readahead.SmallFile), known)
	}
	return o, err
}

// Open opens a file. killSuid is as in content.Write, for O_TRUNC.
func (c *Client) Open(caller context.Context, o Opening, killSuid op.Caller) (*Handle, error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, truncates := o.Inode, o.Flags&syscall.O_TRUNC != 0
	if truncates && n.Size > 0 {
		if err := c.admitTruncation(ctx, n.ID, 0, true); err != nil {
			return nil, err
		}
	}
	if writes(o.Flags) {
		if err := c.saveVersion(ctx, n, o.ByHandle); err != nil {
			return nil, err
		}
	}
	h := c.reader.Open(n, o.whole, writes(o.Flags))
	c.Events.CoverOpen(n, o.stamp)
	if c.Cache.Put(n, o.stamp); h.Writable {
		c.Cache.PutXattrs(n, o.stamp, true) // for aclAsMode
		h.NoteOpen(op.UserOf(ctx), c.opts.Frontend.NamesOf(n.ID)...)
	}
	if truncates {
		c.Writer.Empty(h.File, killSuid)
	}
	return h, nil
}

// KeepPages reports whether the frontend may keep its cached content of a file that it has opened.
// Its cache is of that version from then on.
func (c *Client) KeepPages(o Opening) bool {
	same := c.Inodes.KeepPages(o.Inode.ID, o.Inode.Version)
	if c.Cache.Outdated(o.Inode, o.stamp) { // its event came before the file was open
		c.Events.DistrustPages(o.Inode.ID)
	}
	return same && !c.opts.StrictAtime && !c.isReverted(o.Inode.ID)
}

// Create creates and opens a regular file, or fails with KindExists.
func (c *Client) Create(caller context.Context, at object.Spot, node api.NewNode, flags uint32) (*Handle, Entry, error) {
	if losses := &c.Pipeline.Losses; flags&(syscall.O_EXCL|syscall.O_TRUNC) == 0 && losses.Count() > 0 && losses.Concerns(at) {
		return nil, Entry{}, errCallFailed // the program would take an empty file for the one that is lost
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, stamp, err := c.create(ctx, at, node, flags&syscall.O_ACCMODE != syscall.O_RDONLY)
	if err != nil {
		return nil, Entry{}, err
	}
	c.Pipeline.Losses.ReportRecreated(at)
	return c.openNew(ctx, at, n, stamp, flags), c.reference(at, n, stamp, true), nil
}

// Tmpfile creates and opens an unnamed regular file. It can be linked unless flags has O_EXCL.
func (c *Client) Tmpfile(caller context.Context, dir object.InodeID, node api.NewNode, flags uint32) (*Handle, Entry, error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	node.Exclusive = flags&syscall.O_EXCL != 0
	stamp := c.Cache.Stamp()
	n, err := c.Pipeline.Do(ctx, pipeline.Op{}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) { return b.Tmpfile(ctx, dir, node) })
	if err != nil {
		return nil, Entry{}, err
	}
	c.Events.NoteOwn(n)
	defer c.references.MarkRegistered(n.ID)
	return c.openNew(ctx, object.Spot{Dir: dir}, n, stamp, flags), c.reference(object.Spot{Dir: dir}, n, stamp, true), nil
}

func (c *Client) openNew(ctx context.Context, at object.Spot, n *object.Inode, stamp metacache.Stamp, flags uint32) *Handle {
	h := c.reader.Open(n, nil, writes(flags))
	h.NoteOpen(op.UserOf(ctx), at)
	c.Events.CoverOpen(n, stamp)
	c.Inodes.KeepPages(n.ID, n.Version)
	return h
}

// Existing looks up, past the TTL, a name that a Create has found taken. reference returns its entry.
// usable is false if only a Lookup makes the file usable for writing.
func (c *Client) Existing(caller context.Context, at object.Spot) (n *object.Inode, usable bool, reference func() Entry, err error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	stamp := c.Cache.Stamp()
	n, err = c.Pipeline.Lookup(ctx, at.Dir, at.Name)
	return n, err == nil && !n.Keeps, func() Entry { return c.reference(at, n, stamp, true) }, err
}

// OpenVersion opens a noncurrent version for reading.
func (c *Client) OpenVersion(caller context.Context, ino object.InodeID) (*Handle, error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, err := c.Pipeline.GetAttr(ctx, ino)
	if err != nil {
		return nil, err
	}
	return c.reader.Open(n, nil, false), nil
}

// saveVersionOfClosed is saveVersion for a file that was not opened. Its lookup does not rule a version out:
// its create may be queued, or its directory may have moved.
func (c *Client) saveVersionOfClosed(ctx context.Context, ino object.InodeID) error {
	if at, versioned := c.Inodes.LastName(ino); versioned && !c.opts.ByHandle {
		return c.snap(ctx, ino, *at)
	}
	n, err := c.Pipeline.GetRoom(ctx, ino)
	if err != nil {
		return err
	}
	return c.saveVersion(ctx, n, false)
}

// saveVersion saves a file's content as a version before it is modified, if its bucket is versioned. n is
// from GetRoom, and byHandle as in Opening.
func (c *Client) saveVersion(ctx context.Context, n *object.Inode, byHandle bool) error {
	at, versioned := c.Inodes.LastName(n.ID)
	if !versioned && !n.Keeps {
		return nil
	}
	if at == nil { // the client has not known that: the create was queued, or the setting is new
		if names := c.opts.Frontend.NamesOf(n.ID); len(names) > 0 {
			at = &names[len(names)-1]
		}
	}
	if (at == nil || byHandle || c.opts.ByHandle) && n.Names() > 0 {
		found, err := c.locate(ctx, n, at)
		if err != nil {
			return err
		}
		at = &found
	}
	if at == nil {
		return nil
	}
	return c.snap(ctx, n.ID, *at)
}

// snap saves a file's content as a version of a name.
func (c *Client) snap(ctx context.Context, ino object.InodeID, at object.Spot) error {
	err := c.Pipeline.Revise(ctx, ino, at)
	if cluster.IsGone(err) {
		return nil // its directory was removed or moved; the new name starts a new history
	}
	return err
}

// saveLocked saves the content of a file that was locked while it was open as a version, which takes the lock.
func (c *Client) saveLocked(ctx context.Context, ino object.InodeID) error {
	n, err := c.Pipeline.GetAttr(ctx, ino)
	if err != nil {
		return err
	}
	if n.Names() == 0 {
		return errNoName
	}
	last, _ := c.Inodes.LastName(ino)
	at, err := c.locate(ctx, n, last)
	if err != nil {
		return err
	}
	_, err = c.Pipeline.Do(ctx, pipeline.Op{}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) {
		saver, ok := b.(cluster.LockSaver)
		if !ok {
			return nil, object.Errorf(object.KindPermission, "the file is locked, and the backend cannot save it as a version")
		}
		return nil, saver.SnapLocked(ctx, ino, at.Dir, at.Name)
	})
	return err
}
