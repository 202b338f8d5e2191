package control

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// A full node sheds only what a plan can move, and starts again when a node joins.
func TestStepsOfAFullNode(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		zones string // of n1 to n4, of which n4 lacks the partition
		life  NodeState
		want  uint8
	}{
		"a taker in its zone":    {"abca", NodeUp, 6},
		"a taker in a new zone":  {"abcd", NodeUp, 6},
		"a taker in a used zone": {"abcb", NodeUp, 5},
		"a zone with fewer":      {"aabb", NodeUp, 6},
		"a zone with more":       {"abbb", NodeUp, 5},
		"a joining node":         {"abca", NodeJoining, 0},
	} {
		s, o := &State{}, &Observed{Nodes: map[NodeID]NodeSeen{}}
		for i, zone := range c.zones {
			s.Nodes = append(s.Nodes, Node{ID: nodeName(i + 1), Zone: string(zone), Weight: 1, Life: NodeUp})
			o.Nodes[nodeName(i+1)] = NodeSeen{Up: true, Steady: true, NearFull: i == 0, Free: 20}
		}
		s.Floor.Version, s.Nodes[0].Shed, s.Nodes[3].Life = formats.Growth.Protocol(), 5, c.life
		s.Target.Data = &placement.Map{Partitions: [][]NodeID{{"n1", "n2", "n3"}}}
		s.Partitions = []Partition{{}, {ID: 1, Replicas: []Replica{{ID: ReplicaID{Node: "n1"}, State: InForce}}}}
		v, got := &view{s: s, o: o, current: true}, uint8(5)
		if v.relieve(); len(v.actions) > 0 {
			got = v.actions[0].Command.Shed.Steps
		}
		if got != c.want {
			t.Errorf("%s: step %d, not %d", name, got, c.want)
		}
	}
}
