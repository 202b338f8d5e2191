package client

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These precede the calls that destroy data. See "Behind a loss" in fs/DESIGN.md.

// admitRemoval waits for the overdue data of a user who removes or replaces a name. It returns the file that has
// the name, or the zero value if there is none or it does not matter.
func (c *Client) admitRemoval(ctx context.Context, at object.Spot) (object.Inode, error) {
	if !c.Writer.MayRefuseDestruction() {
		return object.Inode{}, nil
	}
	n, err := c.Pipeline.Lookup(ctx, at.Dir, at.Name)
	switch {
	case cluster.IsGone(err), err == nil && n.IsDir():
		return object.Inode{}, nil
	case err != nil:
		return object.Inode{}, queue.NotSent(err)
	}
	c.Pipeline.Losses.NoteNames(n.ID, at)
	return *n, c.Writer.AwaitStored(ctx, queue.Destroyer{User: op.UserOf(ctx), File: n.ID})
}

// admitTruncation fails behind a loss. It waits for overdue data, unless the truncation is buffered, whose flush does.
func (c *Client) admitTruncation(ctx context.Context, ino object.InodeID, size int64, buffered bool) error {
	d := queue.Destroyer{User: op.UserOf(ctx), File: ino}
	if !buffered {
		if err := c.Writer.AwaitStored(ctx, d); err != nil {
			return err
		}
	}
	if losses := &c.Pipeline.Losses; size > 0 {
		d.File = 0
	} else if losses.AnyUnreported() {
		losses.NoteNames(ino, c.opts.Frontend.NamesOf(ino)...)
	}
	return c.Pipeline.CheckSuccess(d)
}
