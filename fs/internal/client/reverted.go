package client

import (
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
