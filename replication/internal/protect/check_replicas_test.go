package protect_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// replicaProblems checks through n, and returns the report with the texts of one kind of problem.
func replicaProblems(t *testing.T, n *Node, kind replication.ProblemKind) (r *replication.CheckReport, texts []string) {
	t.Helper()
	MustChange(t, n, func(context.Context) (err error) {
		r, err = n.Parts.Checker.CheckWithin(t.Context(), WholeCheck)
		return err
	})
	for _, p := range r.Problems {
		if p.Kind == kind {
			texts = append(texts, p.Text)
		}
	}
	return r, texts
}

// alterReplica changes one replica behind the log's back, as a build with other rules would.
func alterReplica(t *testing.T, n *Node, id object.PartitionID, value string) {
	t.Helper()
	store := n.Parts.Meta.Partition(id)
	txn := store.Begin()
	defer txn.Discard()
	Must(t, txn.Set([]byte("u0123456789abcdef"), []byte(value)))
	Must(t, txn.Commit(store.Applied()))
}

func TestCheckNamesTheReplicaThatDiffers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodesWith(t, ObjectSet{}, 3)
		alterReplica(t, nodes[1], 2, "x")
		for _, n := range nodes { // also through the node that differs
			r, texts := replicaProblems(t, n, replication.ProblemReplicas)
			if len(texts) != 1 || r.Replicas != 3*len(n.Parts.Coord.Partitions()) || !strings.HasSuffix(texts[0], "start with 'u'") ||
				!strings.HasPrefix(texts[0], "partition 2 differs on node n2 from the majority (n1, n3) at index") {
				t.Errorf("%s compared %d replicas, and found %q", n.Config.NodeID, r.Replicas, texts)
			}
		}
		alterReplica(t, nodes[2], 2, "y")
		if _, texts := replicaProblems(t, nodes[0], replication.ProblemReplicas); len(texts) != 1 || !strings.Contains(texts[0], "n1 and n2 and n3") {
			t.Errorf("with three different replicas it found %q", texts)
		}
	})
}

func TestReplicasCompareEqualUnderLoad(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodesWith(t, ObjectSet{}, 3)
		ctx, stop := context.WithCancel(t.Context())
		var writers, checks sync.WaitGroup
		for w := range 6 {
			writers.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					if err := PutResent(t, nodes[w%3], "box", fmt.Sprintf("d%d/%d", i%8, w), []byte{byte(i)}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for _, n := range nodes {
			checks.Go(func() {
				r, texts := replicaProblems(t, n, replication.ProblemReplicas)
				if len(texts) > 0 || r.Replicas != 3*len(n.Parts.Coord.Partitions()) {
					t.Errorf("%s compared %d replicas, and found %v", n.Config.NodeID, r.Replicas, r.Problems)
				}
			})
		}
		checks.Wait()
		stop()
		writers.Wait()
	})
}

func TestCheckReportsReplicasThatItCannotCompare(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ReleasedCluster(t, formats.AutomaticProtocol, 3)
		nodes[0], nodes[1] = SwitchTo(t, nodes[0], formats.Protocol), SwitchTo(t, nodes[1], formats.Protocol)
		r, _ := replicaProblems(t, nodes[0], replication.ProblemReplicas)
		if want := "node n3 runs a release before 0.4.0, so its 2 replicas were not compared"; len(r.Problems) > 0 ||
			r.Replicas != 4 || !slices.Equal(r.Uncompared, []string{want}) {
			t.Errorf("beside an old node: %+v", r)
		}
		Must(t, nodes[2].Close())
		r, texts := replicaProblems(t, nodes[0], replication.ProblemUnchecked)
		if len(texts) != 1 || !strings.HasPrefix(texts[0], "2 replicas on node n3 were not compared") || r.Replicas != 4 {
			t.Errorf("beside a stopped node: %+v", r)
		}
	})
}
