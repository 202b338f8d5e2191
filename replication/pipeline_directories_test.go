package replication

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestRestoredDirectoryHasItsEvent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mustPut(t, n, "implicit/explicit/", nil)
		_, err := n.CreateSnapshot(ctx, "box", "saved")
		must(t, err)
		r := newReceiver(t)
		r.tell(t, n, "box", nil)
		must(t, n.Delete(ctx, "box", "implicit/explicit/", Conditions{}))
		r.wait(t, "ObjectRemoved:Delete implicit/explicit/")
		_, err = n.RestoreSnapshot(ctx, "box", "saved", RestoreOptions{})
		must(t, err)
		r.wait(t, "ObjectCreated:Put implicit/explicit/ 0")
	})
}
