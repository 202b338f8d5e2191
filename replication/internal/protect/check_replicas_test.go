package protect_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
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
		nodes := ReleasedCluster(t, formats.Protocol, 3)
		Must(t, nodes[2].Close())
		r, texts := replicaProblems(t, nodes[0], replication.ProblemUnchecked)
		if len(texts) != 1 || !strings.HasPrefix(texts[0], "2 replicas on node n3 were not compared") || r.Replicas != 4 {
			t.Errorf("beside a stopped node: %+v", r)
		}
	})
}

func TestReplicaIsHashedForAsLongAsItMakesProgress(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var hung atomic.Bool
		nodes := Members(t, 2, func(i int, cfg *Config) {
			cfg.Partitions, cfg.Logger = 1, nil
			cfg.Starting = func(n *Node) {
				n.Parts.Checker.OnHashStep = func(ctx context.Context) {
					if i == 1 && hung.Load() {
						<-ctx.Done()
					} else if !hung.Load() {
						_ = wait.Sleep(ctx, 4*time.Minute) // the hashing notices the end of ctx
					}
				}
			}
		})
		AwaitPlacement(t, nodes[0], 2, nodes...)
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		for i := range 1600 { // a name and an inode each, so three steps
			MustPut(t, nodes[0], fmt.Sprint(i), nil)
		}
		began := time.Now()
		r, err := nodes[0].Check(t.Context())
		if took := time.Since(began); err != nil || len(r.Problems) > 0 || r.Replicas != 4 || took < 12*time.Minute {
			t.Fatalf("after %s: %+v, %v", took, r, err)
		}
		hung.Store(true)
		r, err = nodes[0].Check(t.Context())
		if err != nil || len(r.Problems) != 1 || !strings.Contains(r.Problems[0].Text, "on node n2 were not compared") ||
			!strings.Contains(r.Problems[0].Text, "no progress") {
			t.Errorf("with a hung disk: %+v, %v", r, err)
		}
	})
}
