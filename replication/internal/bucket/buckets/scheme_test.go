package buckets

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stateOf returns a control state with a placement of width 3 over its first replicas nodes.
func stateOf(nodes, replicas int) *control.State {
	s := &control.State{}
	var list []placement.Node
	for i := range nodes {
		id := control.NodeID("n" + string(rune('a'+i)))
		s.Nodes = append(s.Nodes, control.Node{ID: id, Life: control.NodeUp, Weight: 1})
		list = append(list, placement.Node{ID: id, Weight: 1})
	}
	l, err := placement.NewLayout(list[:replicas], 3, 4, 1)
	if err != nil {
		panic(err)
	}
	s.Layouts = []*control.Layout{{Layout: l, Schemes: []int{0}}}
	return s
}

func TestSchemeRequiresEnoughNodes(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		nodes    int
		storage  string
		possible bool
		hint     string
	}{
		{1, "replicated:1", true, ""}, {1, "replicated:3", true, ""}, {1, "replicated:4", false, "replicated:3"},
		{4, "replicated:4", true, ""}, {5, "replicated:9", false, "replicated:5"},
		{1, "rs:2+1", false, "choose copies"}, {2, "rs:2+1", false, "choose copies"}, {3, "rs:2+1", true, ""},
		{5, "rs:4+2", false, "rs:4+1"}, {6, "rs:4+2", true, ""},
	} {
		err := checkNodeCount(stateOf(test.nodes, 1), mustScheme(t, test.storage))
		if (err == nil) != test.possible {
			t.Errorf("%s on %d nodes: %v", test.storage, test.nodes, err)
		}
		if err != nil && (!object.IsKind(err, object.KindInvalid) || !strings.Contains(err.Error(), test.hint) ||
			!strings.Contains(err.Error(), "add nodes")) {
			t.Errorf("%s on %d nodes: %v", test.storage, test.nodes, err)
		}
	}
	// Draining, removed and zero-weight nodes do not count.
	s := stateOf(6, 3)
	s.Nodes[0].Draining, s.Nodes[1].Gone, s.Nodes[2].Weight = true, true, 0
	if err := checkNodeCount(s, mustScheme(t, "rs:2+1")); err != nil {
		t.Error(err)
	}
	assert.Kind(t, checkNodeCount(s, mustScheme(t, "rs:2+2")), object.KindInvalid)
}

func TestSchemeAdvisesWaitingForJoiningNodes(t *testing.T) {
	t.Parallel()
	s := stateOf(3, 2)
	s.Nodes[2].Life = control.NodeJoining
	for scheme, advice := range map[string]string{"rs:2+1": "try again", "rs:2+2": "add nodes"} {
		if err := checkNodeCount(s, mustScheme(t, scheme)); err == nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("%s: %v, want the advice %q", scheme, err, advice)
		}
	}
}

func TestErasureCodingWaitsForFullPlacement(t *testing.T) {
	t.Parallel()
	for replicas, want := range map[int]bool{1: false, 2: false, 3: true} {
		err := CheckPlacementComplete(stateOf(3, replicas), mustScheme(t, "rs:2+1"))
		if (err == nil) != want || err != nil && !object.IsKind(err, object.KindUnavailable) {
			t.Errorf("%d replica nodes: %v", replicas, err)
		}
		if err := CheckPlacementComplete(stateOf(3, replicas), object.DefaultScheme); err != nil {
			t.Error("copies do not wait:", err)
		}
	}
}

func mustScheme(t testing.TB, text string) object.Scheme {
	t.Helper()
	s, err := object.ParseScheme(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
