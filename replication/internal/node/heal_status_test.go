package node_test

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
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

func TestSchemeLimitsWritingOnlyWhileABucketHasIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		AwaitPlacement(t, nodes[0], 3, nodes...)
		shards, err := object.ParseScheme("rs:2+1")
		Must(t, err)
		BucketWithScheme(t, nodes[0], "box", shards)
		for _, step := range []struct {
			scheme   object.Scheme
			failures int
		}{{object.DefaultScheme, 1}, {shards, 0}, {object.DefaultScheme, 1}} {
			_, err := nodes[0].SetScheme(t.Context(), "box", step.scheme)
			Must(t, err)
			AwaitOverview(t, nodes[1], "the promise for writing", func(o *replication.Overview) bool { return o.Tolerance.WriteFailures == step.failures })
		}
		_, err = nodes[0].SetScheme(t.Context(), "box", shards)
		Must(t, err)
		Mkdirs(t, nodes[0], "dir")
		pause := func(on bool) {
			_, err := nodes[0].PauseJob(t.Context(), "rewrite", on)
			Must(t, err)
		}
		pause(true)
		_, err = nodes[0].SetScheme(t.Context(), "box", object.DefaultScheme)
		Must(t, err)
		time.Sleep(10 * time.Second) // the status forgets what it has found
		if o, err := nodes[1].View(t.Context()); err != nil || o.Tolerance.WriteFailures != 0 {
			t.Errorf("while a directory still has the scheme: %+v, %v", o, err)
		}
		pause(false)
		AwaitOverview(t, nodes[1], "the re-encoding", func(o *replication.Overview) bool { return o.Tolerance.WriteFailures == 1 })
		Must(t, nodes[2].Close())
		AwaitOverview(t, nodes[1], "no outage", func(o *replication.Overview) bool { return o.Outage == replication.Outage{} })
	})
}
