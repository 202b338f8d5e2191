package metacache

import (
	"context"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Rename commits what is queued and sends a rename. It caches the inodes in the response, so that
// the calls that follow need no request to read them.
func (c *Cache) Rename(ctx context.Context, from, to object.Spot, f api.RenameFlags, send func(context.Context) (*api.Renamed, error)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.dirs[from.Dir]; d != nil && c.beginLate(c.entry(d, from.Name)) {
		defer c.endLate()
	}
	if err := c.awaitCommitted(ctx, nil, from, to); err != nil {
		return err
	}
	// The leader covers a file for the directory in which it has found it.
	var covered *object.Inode
	var inodes []object.InodeID
	if d := c.dirs[from.Dir]; d != nil && from.Dir == to.Dir && c.entry(d, from.Name) != nil {
		if covered = c.entry(d, from.Name).attr; covered != nil {
			inodes = append(inodes, covered.ID)
		}
	}
	ch := c.beginChange(c.holder, inodes, from, to)
	ctx = ch.requestContext(ctx)
	c.mu.Unlock()
	resp, err := send(ctx)
	c.mu.Lock()
	if err == nil {
		for _, dir := range resp.Dirs {
			ch.Returned(dir.Inode())
		}
		if !f.Exchange && from != to {
			ch.moved(resp.Attr.Inode(), covered)
		}
		if f.Whiteout { // the old name is not free, and the response lacks its inode
			ch.names[0].resolved = false
		}
	}
	ch.end(err)
	return err
}

// moved records that the change has renamed its first name to its second, which now leads to n.
// covered is the file's earlier state, if the delegation still covers it. Either may be nil.
func (ch *Change) moved(n, covered *object.Inode) {
	// A rename between two links of a file does nothing.
	from, to := &ch.names[0], &ch.names[1]
	from.resolved = from.before != nil && to.known && (to.before == nil || to.before.id != from.before.id)
	to.resolved, to.after = n != nil, n
	// In a versioned bucket the target may be a copy.
	if to.covered = n != nil && covered != nil && n.ID == covered.ID; to.covered {
		to.after = cacheable(n, covered)
		ch.Returned(to.after)
	}
}
