package replication

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// Each way to empty a prefix takes its first entry again and again. Stepping over the earlier deletions
// would cost half their number each time, for every scan.
func TestEmptyingAPrefixSkipsEarlierDeletions(t *testing.T) {
	need.Long(t)
	const objects, maxSteps = 400, 100
	numbered := func(i int) string { return fmt.Sprintf("dir/%04d", i) }
	takeVersion := func(t *testing.T, n *Node) {
		page, err := n.Versions(t.Context(), "box", VersionOptions{Prefix: "dir/", Limit: 1})
		must(t, err)
		_, err = n.DeleteVersion(t.Context(), "box", page.Versions[0].Key, page.Versions[0].ID)
		must(t, err)
	}
	for name, tc := range map[string]struct {
		versioned bool
		key       func(i int) string
		take      func(t *testing.T, n *Node)
	}{
		"objects": {key: numbered, take: func(t *testing.T, n *Node) {
			page, err := n.List(t.Context(), "box", ListOptions{Prefix: "dir/", Limit: 1})
			must(t, err)
			must(t, n.Delete(t.Context(), "box", page.Objects[0].Key, Conditions{}))
		}},
		"versions of one key": {versioned: true, key: func(int) string { return "dir/hot" }, take: takeVersion},
	} {
		simulateCase(t, name, func(t *testing.T) {
			n, ctx := newNode(t)
			if tc.versioned {
				must(t, n.SetVersioning(ctx, "box", true))
			}
			for i := range objects {
				mustPut(t, n, tc.key(i), nil)
			}
			before := n.meta.DeadSteps()
			for range objects {
				tc.take(t, n)
			}
			each := (n.meta.DeadSteps() - before) / objects
			if each > maxSteps {
				t.Errorf("each deletion stepped over %d deleted keys", each)
			}
		})
	}
}
