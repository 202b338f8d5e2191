package client

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// isReverted reports whether a file fails with content.ErrReverted. The frontend may cache neither its
// pages nor its size: a read at the end of the file would then succeed without a call.
func (c *Client) isReverted(ino object.InodeID) bool { return c.Files.Reverted.Check(ino) != nil }

func (c *Client) reportReverted(ino object.InodeID, cause error) {
	if c.stopping.Load() {
		return
	}
	c.Events.DistrustPages(ino)
	c.opts.Log.Error("a file has lost accepted changes, and returns EIO until it is removed or replaced, or the next mount",
		"inode", ino, "path", c.lastPath(ino), "error", cause)
}

// pruneReverted forgets the reverted files that were removed, since they restrict the choice of a
// successor.
func (c *Client) pruneReverted(ctx context.Context) {
	for _, ino := range c.Files.Reverted.All() {
		n, err := c.Pipeline.GetAttr(ctx, ino)
		if (cluster.IsGone(err) || err == nil && n.Names() == 0) && !c.Inodes.IsOpen(ino) {
			c.Files.Reverted.Remove(ino)
		} else {
			c.opts.Log.Warn("a file that has lost changes goes on failing after the upgrade; release 0.4.0 cannot take the mount over until it is removed or replaced",
				"path", c.lastPath(ino))
		}
	}
}
