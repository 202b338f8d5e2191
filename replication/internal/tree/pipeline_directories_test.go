package tree_test

import (
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The entries that create a key's directories have no token, so no layer below repeats them.
func TestPutOutlivesAnUnknownOutcomeOfItsDirectory(t *testing.T) {
	for name, applied := range map[string]bool{"applied": true, "lost": false} {
		SimulateCase(t, name, func(t *testing.T) {
			n, _ := NewNode(t)
			var struck atomic.Bool
			WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				if c.Decide == nil || struck.Swap(true) {
					return propose()
				}
				if applied {
					_, _ = propose()
				}
				return nil, object.Errorf(object.KindTimeout, "the leader has stopped")
			})
			MustPut(t, n, "new/file", []byte("content"))
			if !struck.Load() {
				t.Error("no entry has failed")
			}
		})
	}
}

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
