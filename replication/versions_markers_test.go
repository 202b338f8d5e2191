package replication

import (
	"context"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The bucket is demoted, or the disk fills, between a deletion and its marker.
func TestDeletionSucceedsAlthoughItsMarkerIsRefused(t *testing.T) {
	eachProtocol(t, func(t *testing.T, n *Node) {
		ctx := t.Context()
		mustPut(t, n, "f", []byte("1"))
		for _, kind := range []object.Kind{object.KindReadOnly, object.KindNoSpace} {
			refuseMarkers := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
				if cmd, err := namespace.DecodeCommand(entry); err == nil && (cmd.Put != nil || cmd.Batch != nil && cmd.Grows()) {
					return nil, object.Errorf(kind, "refused")
				}
				return n.coord.Access.Propose(ctx, id, entry)
			}
			n.coord.Hooks.Propose.Store(&refuseMarkers)
			marker, err := n.DeleteMarked(ctx, "box", "f", Conditions{})
			must(t, err)
			if _, err := n.DeleteMarked(ctx, "box", "missing", Conditions{}); !object.IsKind(err, kind) {
				t.Errorf("a deletion that has changed nothing: %v, want %s", err, kind)
			}
			wantVersions(t, n, "f!", "f 1")
			n.coord.Hooks.Propose.Store(nil)
			_, err = n.DeleteVersion(ctx, "box", "f", marker)
			must(t, err)
			wantVersions(t, n, "f 1")
		}
	})
}
