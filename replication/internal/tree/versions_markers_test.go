package tree_test

import (
	"context"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The bucket is demoted, or the disk fills, between a deletion and its marker.
func TestDeletionSucceedsAlthoughItsMarkerIsRefused(t *testing.T) {
	onVersionedNode(t, func(t *testing.T, n *Node) {
		ctx := t.Context()
		MustPut(t, n, "f", []byte("1"))
		for _, kind := range []object.Kind{object.KindReadOnly, object.KindNoSpace} {
			refuseMarkers := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
				if cmd, err := namespace.DecodeCommand(entry); err == nil && (cmd.Put != nil || cmd.Batch != nil && cmd.Grows()) {
					return nil, object.Errorf(kind, "refused")
				}
				return n.Parts.Coord.Access.Propose(ctx, id, entry)
			}
			n.Parts.Coord.Hooks.Propose.Store(&refuseMarkers)
			marker, err := n.DeleteMarked(ctx, "box", "f", replication.Conditions{})
			Must(t, err)
			if _, err := n.DeleteMarked(ctx, "box", "missing", replication.Conditions{}); !object.IsKind(err, kind) {
				t.Errorf("a deletion that has changed nothing: %v, want %s", err, kind)
			}
			WantVersions(t, n, "f!", "f 1")
			n.Parts.Coord.Hooks.Propose.Store(nil)
			_, err = n.DeleteVersion(ctx, "box", "f", marker)
			Must(t, err)
			WantVersions(t, n, "f 1")
		}
	})
}
