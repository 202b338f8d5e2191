package nodetest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// FreeAddress is an address at which nothing listens.
func FreeAddress(t testing.TB) string {
	t.Helper()
	if sim.Active(t) {
		return sim.Net(t).FreeAddress()
	}
	l := sim.Listen(t)
	defer l.Close()
	return l.Addr().String()
}

// MemberConfig is that of a node which others reach.
func MemberConfig(t testing.TB, id string) Config {
	t.Helper()
	cfg := NewConfig(t)
	cfg.NodeID, cfg.API, cfg.Peer, cfg.LeasePeriod = id, "127.0.0.1:1", FreeAddress(t), 30*time.Second
	cfg.Partitions = 4 // forming a cluster moves each of them, which is most of a test's cost
	return cfg
}

// OpenMember opens a node, anew or on its directories again, until the test ends.
func OpenMember(t testing.TB, cfg Config) *Node {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	n, err := Open(ctx, cfg)
	if err != nil {
		t.Fatalf("node %s: %v", cfg.NodeID, err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// JoinNode opens another node of the cluster of first, or (nil) founds one; id is its name.
func JoinNode(t testing.TB, first *Node, id string) *Node {
	t.Helper()
	cfg := MemberConfig(t, id)
	if first != nil {
		cfg.Join = []string{first.Config.Peer}
	}
	return OpenMember(t, cfg)
}

// Members is a cluster of so many nodes, n1 and so on: the first founded it, the others
// joined, one after the other. Change, if there is one, changes the configuration of each.
func Members(t testing.TB, count int, change func(i int, cfg *Config)) (nodes []*Node) {
	t.Helper()
	for i := range count {
		cfg := MemberConfig(t, fmt.Sprintf("n%d", i+1))
		if i > 0 {
			cfg.Join = []string{nodes[0].Config.Peer}
		}
		if change != nil {
			change(i, &cfg)
		}
		nodes = append(nodes, OpenMember(t, cfg))
	}
	return nodes
}

// ThreeNodes is a cluster of three.
func ThreeNodes(t testing.TB) []*Node {
	t.Helper()
	return Members(t, 3, nil)
}

// TwoNodes is a cluster of two with the bucket "box".
func TwoNodes(t testing.TB, change func(i int, cfg *Config)) []*Node {
	t.Helper()
	nodes := Members(t, 2, change)
	if _, err := nodes[0].CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	return nodes
}

// AwaitReplicas waits until the plan is carried out, and the control group has so many voters
// and every other partition so many replicas.
func AwaitReplicas(t testing.TB, n *Node, voters, replicas int) {
	t.Helper()
	there := func() error {
		s, err := n.Control(t.Context())
		if err != nil {
			return err
		}
		for _, p := range s.Partitions {
			good := 0
			for _, r := range p.Replicas {
				if r.State == control.InForce {
					good++
				}
			}
			// The control group has those besides that only follow it.
			if p.ID == object.Control && good != voters || p.ID != object.Control && (good != replicas || good != len(p.Replicas)) {
				return fmt.Errorf("partition %d is on %+v", p.ID, p.Replicas)
			}
		}
		// Between two moves of a plan a partition may have as many, elsewhere than in the end.
		if o, err := n.View(t.Context()); err != nil || !o.Progress.Planned || o.Progress.PartitionsLeft > 0 {
			return fmt.Errorf("the plan is under way: %+v, %w", o, err)
		}
		return nil
	}
	Eventually(t, fmt.Sprintf("%d replicas of every partition", replicas), there)
}

// AwaitThreeReplicas waits until every partition has three replicas in force.
func AwaitThreeReplicas(t testing.TB, n *Node) {
	t.Helper()
	AwaitReplicas(t, n, 3, 3)
}

// NodesOf is a cluster of so many nodes with that replication factor, all of them
// up and every partition with all its replicas.
func NodesOf(t testing.TB, count, rf, partitions int) []*Node {
	t.Helper()
	nodes := Members(t, count, func(_ int, cfg *Config) {
		cfg.ReplicationFactor, cfg.Partitions, cfg.ChunkSize, cfg.BufferMemory = rf, partitions, 1<<20, 16<<20
	})
	AwaitReplicas(t, nodes[0], min(count, control.MaxVoters), rf)
	return nodes
}

// ControlOf waits until the node can read the control state.
func ControlOf(t *testing.T, n *Node) *control.State {
	t.Helper()
	var s *control.State
	Eventually(t, "the control state", func() (err error) {
		s, err = n.Control(t.Context())
		return err
	})
	return s
}

// AwaitLeader waits until a node leads a partition.
func AwaitLeader(t *testing.T, n *Node, p object.PartitionID) {
	t.Helper()
	WaitFor(t, "the leadership of "+n.Config.NodeID, func() bool { return n.Parts.Coord.Partitions()[p].LeaderReplica() != nil })
}

// AwaitPlannedLeaders waits until each partition of a settled cluster has come to its preferred leader.
func AwaitPlannedLeaders(t *testing.T, nodes []*Node) {
	t.Helper()
	s, err := nodes[0].Control(t.Context())
	Must(t, err)
	for p := range object.PartitionID(len(s.Partitions)) {
		for _, n := range nodes {
			if n.Config.NodeID == string(s.Target.Of(p)[0]) {
				AwaitLeader(t, n, p)
			}
		}
	}
}

// LeaderOf is the node that leads a partition.
func LeaderOf(t testing.TB, nodes []*Node, id object.PartitionID) (leader *Node) {
	t.Helper()
	Eventually(t, fmt.Sprintf("a leader of partition %d", id), func() error {
		for _, n := range nodes {
			if !n.Parts.Closing.Load() && n.Parts.Coord.Partitions()[id].LeaderReplica() != nil {
				leader = n
				return nil
			}
		}
		return errors.New("none")
	})
	return leader
}

// AwaitOverview waits until an overview from a node shows something. Its time is long: a
// drain moves a thousand chunk groups.
func AwaitOverview(t *testing.T, n *Node, what string, ok func(*replication.Overview) bool) *replication.Overview {
	t.Helper()
	for deadline := time.Now().Add(4 * time.Minute); ; time.Sleep(200 * time.Millisecond) {
		o, err := n.View(t.Context())
		if err == nil && ok(o) {
			return o
		}
		if time.Now().After(deadline) {
			t.Fatalf("gave up waiting for %s: %v", what, err)
		}
	}
}

// NodeIn returns a node's status, which is zero if the overview lacks it.
func NodeIn(o *replication.Overview, id string) *replication.NodeStatus {
	for i := range o.Nodes {
		if o.Nodes[i].ID == id {
			return &o.Nodes[i]
		}
	}
	return &replication.NodeStatus{}
}

// AwaitApplied waits until all replicas of each partition have applied as much.
func AwaitApplied(t testing.TB, nodes ...*Node) {
	t.Helper()
	WaitFor(t, "all replicas to have the same", func() bool {
		for id := range nodes[0].Parts.Coord.Partitions() {
			applied := map[uint64]bool{}
			for _, n := range nodes {
				if r := n.Parts.Coord.Partitions()[id].Local(); r != nil {
					applied[r.Machine.Applied()] = true
				}
			}
			if len(applied) != 1 {
				return false
			}
		}
		return true
	})
}
