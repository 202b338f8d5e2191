package tree_test

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

func TestRestoredDirectoryHasItsEvent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "implicit/explicit/", nil)
		_, err := n.CreateSnapshot(ctx, "box", "saved")
		Must(t, err)
		r := NewReceiver(t)
		r.Tell(t, n, "box", nil)
		Must(t, n.Delete(ctx, "box", "implicit/explicit/", replication.Conditions{}))
		r.Wait(t, "ObjectRemoved:Delete implicit/explicit/")
		_, err = n.RestoreSnapshot(ctx, "box", "saved", replication.RestoreOptions{})
		Must(t, err)
		r.Wait(t, "ObjectCreated:Put implicit/explicit/ 0")
	})
}
