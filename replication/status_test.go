package replication_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

func TestStatusDoesNotCountAStoppedReplica(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 3, func(_ int, cfg *Config) { cfg.Partitions = 1 })
		AwaitOverview(t, nodes[0], "a failure to spare", func(o *replication.Overview) bool {
			return o.Progress.Done() && o.Tolerance.Failures == 1 && o.Tolerance.WriteFailures == 1
		})
		nodes[2].Parts.Coord.Partitions()[1].Local().Group.Fail(errors.New("the disk is on fire"))
		if err := nodes[2].Ready(); err == nil || !strings.Contains(err.Error(), "on fire") {
			t.Errorf("its readiness: %v", err)
		}
		Must(t, nodes[2].Serving())
		o, err := nodes[0].View(t.Context())
		Must(t, err)
		if n := NodeIn(o, "n3"); o.Tolerance.Failures != 0 || o.Tolerance.WriteFailures != 0 || o.Partitions[1].Good != 2 ||
			n.StalledReplicas != 1 || !strings.Contains(n.Problem, "on fire") || o.Outage != (replication.Outage{}) {
			t.Errorf("%+v", o)
		}
		Must(t, nodes[1].Close())
		AwaitOverview(t, nodes[0], "the loss of the majority", func(o *replication.Overview) bool { return o.Outage.NoMajority == 1 })
	})
}
