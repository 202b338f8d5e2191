package admin

import (
	"errors"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/peers"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestMayLead: what the control state alone says about who may be given the leadership.
func TestMayLead(t *testing.T) {
	t.Parallel()
	in := func(node string, st control.ReplicaState) control.Replica {
		return control.Replica{ID: control.ReplicaID{Node: control.NodeID(node)}, State: st}
	}
	s := &control.State{Partitions: []control.Partition{
		{Replicas: []control.Replica{in("a", control.InForce), in("b", control.Joining), in("c", control.InForce)}},
		{ID: 1, Replicas: []control.Replica{in("a", control.InForce), in("c", control.InForce), in("d", control.InForce)}},
	}}
	for _, id := range []control.NodeID{"a", "b", "c", "d", "e"} {
		s.Nodes = append(s.Nodes, control.Node{ID: id, Life: control.NodeUp, Weight: 100})
	}
	s.Nodes[2].Draining, s.Nodes[3].Gone = true, true
	for _, try := range []struct {
		p    object.PartitionID
		to   string
		kind object.Kind
		says string
	}{
		{0, "b", object.KindInvalid, "choose one of a"},  // joining
		{0, "e", object.KindInvalid, "no replica"},       // nothing there
		{1, "c", object.KindBusy, "draining"},            //
		{1, "d", object.KindBusy, "gone"},                //
		{1, "x", object.KindNotFound, "cluster nodes"},   //
		{0, "", object.KindInvalid, "no other replica"},  // a alone is up and in force
		{2, "a", object.KindNotFound, "no partition 2:"}, //
	} {
		if err := mayLead(s, try.p, try.to); !object.IsKind(err, try.kind) || !strings.Contains(err.Error(), try.says) {
			t.Errorf("partition %d to %q: %v", try.p, try.to, err)
		}
	}
	if err := mayLead(s, 1, "a"); err != nil {
		t.Error(err)
	}
}

// TestDrainFromShards: who is needed for Reed-Solomon's number of shards alone is told another way to go.
func TestDrainFromShards(t *testing.T) {
	t.Parallel()
	s := &control.State{Target: control.Target{Data: placement.NewMap(0)}, Nodes: []control.Node{{ID: "n5", Life: control.NodeUp, Draining: true}}}
	for _, c := range []struct {
		data int
		says string
	}{{3, "stop this one"}, {0, "keep fewer copies"}} {
		slots := [][]control.NodeID{{"n1", "n2", "n3", "n4", "n5"}}
		s.Layouts = []*control.Layout{{Layout: &placement.Layout{Width: 5, Groups: []placement.Group{{Holders: slots[0]}}}, Schemes: []int{c.data}, Target: slots}}
		if n := nodeStatus(s, &s.Nodes[0]); !strings.Contains(n.Note, c.says) || n.Empty {
			t.Errorf("%d data shards: %+v", c.data, n)
		}
	}
}

// TestNotesOfFullNodes: a nearly full node says what that means where others have room; one that drains does not, since
// a note is taken for what keeps the drain from its end.
func TestNotesOfFullNodes(t *testing.T) {
	t.Parallel()
	near := peers.Response{Info: peers.Info{NearFull: true}}
	for what, c := range map[string]struct {
		state string
		other peers.Response
		says  bool
	}{"up": {"up", peers.Response{}, true}, "draining": {"draining", peers.Response{}, false}, "all are": {"up", near, false}, "the other is silent": {"up", peers.Response{Err: errors.New("no answer")}, false}} {
		o := &Overview{Nodes: []NodeStatus{{ID: "n1", State: c.state}, {ID: "n2", State: "up"}}}
		o.addFacts(map[string]peers.Response{"n1": near, "n2": c.other})
		if strings.Contains(o.Nodes[0].Note, "nearly full") != c.says {
			t.Errorf("%s: %q", what, o.Nodes[0].Note)
		}
	}
}
