package node_test

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// Two damaged nodes of three stay damaged. They still vote and forward requests, so there is no outage.
func TestStatusDoesNotCountDamagedNodes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		files := putInline(t, nodes...)
		files.damage(t, nodes[:2]...)
		for _, n := range nodes[:2] {
			awaitStuck(t, n, "no healthy majority")
			if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "damaged") {
				t.Errorf("the readiness of %s: %v", n.NodeID(), err)
			}
			Must(t, n.Serving())
		}
		files.check(t, nodes...)
		for _, n := range nodes {
			o, err := n.View(t.Context())
			Must(t, err)
			if got := o.Tolerance; got.Failures+got.WriteFailures+got.Losses != 0 || !strings.Contains(got.WriteLimit, "cannot count on n1, n2") {
				t.Errorf("%s promises %+v", n.NodeID(), got)
			}
			if first := o.Nodes[0]; !first.Metadata.Stuck || !strings.Contains(first.Problem, "no healthy majority") || o.Outage != (replication.Outage{}) {
				t.Errorf("%s reports %+v, %+v", n.NodeID(), first, o.Outage)
			}
		}
	})
}
