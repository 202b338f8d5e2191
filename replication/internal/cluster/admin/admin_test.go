package admin

import (
	"errors"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The control state alone rules out some targets of a leadership transfer.
func TestLeadershipTransferRejectsUnfitTargets(t *testing.T) {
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
		want string
	}{
		{0, "b", object.KindInvalid, "choose one of a"}, // joining
		{0, "e", object.KindInvalid, "no replica"},      // no replica
		{1, "c", object.KindBusy, "draining"},
		{1, "d", object.KindBusy, "gone"},
		{1, "x", object.KindNotFound, "cluster nodes"},
		{0, "", object.KindInvalid, "no other replica"}, // only a is up and in force
		{2, "a", object.KindNotFound, "no partition 2:"},
	} {
		if err := checkTransferTarget(s, try.p, try.to); !object.IsKind(err, try.kind) || !strings.Contains(err.Error(), try.want) {
			t.Errorf("partition %d to %q: %v", try.p, try.to, err)
		}
	}
	if err := checkTransferTarget(s, 1, "a"); err != nil {
		t.Error(err)
	}
}

// A node that is needed only for the width of a Reed-Solomon scheme gets different advice.
func TestDrainNoteExplainsErasureCodedGroups(t *testing.T) {
	t.Parallel()
	s := &control.State{Target: control.Target{Data: placement.NewMap(0)},
		Nodes: []control.Node{{ID: "n5", Life: control.NodeUp, Draining: true}}}
	for _, c := range []struct {
		data int
		want string
	}{{3, "change the storage"}, {0, "keep fewer copies"}} {
		slots := [][]control.NodeID{{"n1", "n2", "n3", "n4", "n5"}}
		s.Layouts = []*control.Layout{{Layout: &placement.Layout{Width: 5, Groups: []placement.Group{{Holders: slots[0]}}},
			Schemes: []int{c.data}, Target: slots}}
		if n := nodeStatus(s, &s.Nodes[0]); !strings.Contains(n.Note, c.want) || n.Empty {
			t.Errorf("%d data shards: %+v", c.data, n)
		}
	}
}

// A nearly full node gets a note if others have space. A draining node does not, because a note is
// read as the reason why its drain is stuck.
func TestNearlyFullNodeGetsANote(t *testing.T) {
	t.Parallel()
	near := peers.Response{Info: peers.Info{NearFull: true}}
	for what, c := range map[string]struct {
		state string
		other peers.Response
		want  bool
	}{"up": {"up", peers.Response{}, true}, "draining": {"draining", peers.Response{}, false}, "all nearly full": {"up", near,
		false}, "the other is unresponsive": {"up", peers.Response{Err: errors.New("no answer")}, false}} {
		o := &Overview{Nodes: []NodeStatus{{ID: "n1", State: c.state}, {ID: "n2", State: "up"}}}
		o.addNodeInfo(map[string]peers.Response{"n1": near, "n2": c.other})
		if strings.Contains(o.Nodes[0].Note, "nearly full") != c.want {
			t.Errorf("%s: %q", what, o.Nodes[0].Note)
		}
	}
}

func TestPlanAwaitsAJoiningNodeOnlyWhileItResponds(t *testing.T) {
	t.Parallel()
	s := &control.State{Nodes: []control.Node{{ID: "a", Life: control.NodeUp}, {ID: "b", Life: control.NodeJoining}}}
	for _, err := range []error{nil, errors.New("no response")} {
		e := newEvidence(map[string]peers.Response{"a": {}, "b": {Err: err}}, nil)
		if got, want := isPlanned(s, e), err != nil; got != want {
			t.Errorf("the joining node's error is %v: planned %v, want %v", err, got, want)
		}
	}
}
