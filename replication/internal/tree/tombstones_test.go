package tree_test

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// Each way to empty a prefix takes its first entry again and again. Stepping over the earlier deletions
// would cost half their number each time, for every scan.
func TestEmptyingAPrefixSkipsEarlierDeletions(t *testing.T) {
	need.Long(t)
	const objects, maxSteps = 400, 100
	numbered := func(i int) string { return fmt.Sprintf("dir/%04d", i) }
	takeVersion := func(t *testing.T, n *Node) {
		page, err := n.Versions(t.Context(), "box", replication.VersionOptions{Prefix: "dir/", Limit: 1})
		Must(t, err)
		_, err = n.DeleteVersion(t.Context(), "box", page.Versions[0].Key, page.Versions[0].ID)
		Must(t, err)
	}
	for name, tc := range map[string]struct {
		versioned bool
		key       func(i int) string
		take      func(t *testing.T, n *Node)
	}{
		"objects": {key: numbered, take: func(t *testing.T, n *Node) {
			page, err := n.List(t.Context(), "box", replication.ListOptions{Prefix: "dir/", Limit: 1})
			Must(t, err)
			Must(t, n.Delete(t.Context(), "box", page.Objects[0].Key, replication.Conditions{}))
		}},
		"versions of one key": {versioned: true, key: func(int) string { return "dir/hot" }, take: takeVersion},
	} {
		SimulateCase(t, name, func(t *testing.T) {
			n, ctx := NodeOf(t, 8)
			if tc.versioned {
				Must(t, n.SetVersioning(ctx, "box", true))
			}
			for i := range objects {
				MustPut(t, n, tc.key(i), nil)
			}
			before := n.Parts.Meta.DeadSteps()
			for range objects {
				tc.take(t, n)
			}
			each := (n.Parts.Meta.DeadSteps() - before) / objects
			if each > maxSteps {
				t.Errorf("each deletion stepped over %d deleted keys", each)
			}
		})
	}
}
