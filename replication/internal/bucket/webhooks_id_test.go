package bucket_test

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

func TestWebhookIDsDifferBetweenClusters(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		a, b := OpenNode(t, NewConfig(t)), OpenNode(t, NewConfig(t))
		id := func(n *Node, time int64) string {
			notice := &namespace.Posted{ID: namespace.NoticeID{Index: 7}}
			notice.Time = time
			return n.Parts.Outbox.EventOf(n.Parts.Coord.Partitions()[1], &replication.Webhook{}, notice).ID
		}
		first := id(a, 1)
		if again := id(a, 1); again != first {
			t.Errorf("one event has the ids %s and %s", first, again)
		}
		if id(b, 1) == first {
			t.Errorf("two clusters use the id %s", first)
		}
		if id(a, 2) == first {
			t.Errorf("a cluster that was restored from a copy uses the id %s again", first)
		}
	})
}
