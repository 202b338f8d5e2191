package client

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// releaser makes a session.ReferenceBackend of any Backend.
type releaser struct{ cluster.Backend }

// ReleaseOf leaves the references of an earlier session to expire, unless the Backend can release them.
func (b releaser) ReleaseOf(ctx context.Context, session object.ClientID, inos []object.InodeID) error {
	if session == b.Session() {
		return b.Release(ctx, inos)
	}
	if rest, ok := b.Backend.(interface {
		ReleaseOf(context.Context, object.ClientID, []object.InodeID) error
	}); ok {
		return rest.ReleaseOf(ctx, session, inos)
	}
	return nil
}
