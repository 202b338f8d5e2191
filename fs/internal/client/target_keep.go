package client

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Keep makes the Root outlast its last object. A client knows its root by inode, so it would not find the
// directory that the next upload creates under the same name.
func (t *Target) Keep(ctx context.Context) error {
	b, ok := t.Backend.(interface {
		KeepDir(context.Context, object.InodeID) error
	})
	if !ok || !t.Root.Implicit {
		return nil
	}
	return b.KeepDir(ctx, t.Root.ID)
}
