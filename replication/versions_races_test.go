package replication

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// beforeEntry calls do once, before a node proposes the first entry that match accepts.
func beforeEntry(n *Node, match func(*namespace.Command) bool, do func()) {
	var done atomic.Bool
	watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
		if match(c) && !done.Swap(true) {
			do()
		}
		return propose()
	})
}

// changesName accepts the first entry of a rename, a put or an unlink.
func changesName(c *namespace.Command) bool {
	return c.Move != nil || c.Put != nil || c.Unlink != nil || c.Batch != nil || c.Prepare != nil
}

func TestRenameOntoAnotherLinkSavesWhatArrivesMeanwhile(t *testing.T) {
	for replaced, want := range map[string][]string{
		"to":   {"to linked", "to late", "to linked"},
		"from": {"from!", "from late", "from linked", "to late", "to linked"},
	} {
		t.Run(replaced, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := versionedNode(t), t.Context()
				mustPut(t, n, "from", []byte("linked"))
				must(t, n.LinkObject(ctx, "box", "from", "box", "to"))
				for _, key := range []string{"from", "to"} {
					must(t, n.RenameObject(ctx, "box", "from", "box", key, RenameFlags{}))
				}
				wantVersions(t, n, "from linked", "to linked")
				beforeEntry(n, changesName, func() { mustPut(t, n, replaced, []byte("late")) })
				must(t, n.RenameObject(ctx, "box", "from", "box", "to", RenameFlags{}))
				wantVersions(t, n, want...)
			})
		})
	}
}

func TestRenameOfADanglingNameSavesItsTarget(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		a, b := apart(t, n)
		dangle(t, n, a, b, "from")
		mustPut(t, n, "a/to", []byte("target"))
		must(t, n.RenameObject(ctx, "box", "a/from", "box", "a/to", RenameFlags{}))
		must(t, n.Delete(ctx, "box", "a/to", Conditions{}))
		wantVersions(t, n, "a/to!", "a/to target")
	})
}

func TestChangeOfADanglingNameSavesWhatArrivesMeanwhile(t *testing.T) {
	for name, c := range map[string]struct {
		change func(ctx context.Context, n *Node, dir object.InodeID) error
		latest string
	}{
		"put": {func(ctx context.Context, n *Node, _ object.InodeID) error {
			_, err := n.Put(ctx, "box", "a/k", strings.NewReader("new"), PutOptions{Size: 3})
			return err
		}, "a/k new"},
		"rename": {func(ctx context.Context, n *Node, _ object.InodeID) error {
			return n.RenameObject(ctx, "box", "a/other", "box", "a/k", RenameFlags{})
		}, "a/k other"},
		"delete": {func(ctx context.Context, n *Node, _ object.InodeID) error {
			return n.Delete(ctx, "box", "a/k", Conditions{})
		}, "a/k!"},
		"unlink": {func(ctx context.Context, n *Node, dir object.InodeID) error { return n.Unlink(ctx, dir, "k") }, "a/k!"},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := versionedNode(t), t.Context()
				a, b := apart(t, n)
				dangle(t, n, a, b, "k")
				want := []string{c.latest, "a/k late"}
				if mustPut(t, n, "a/other", []byte("other")); name != "rename" {
					want = append(want, "a/other other")
				}
				beforeEntry(n, changesName, func() { mustPut(t, n, "a/k", []byte("late")) })
				must(t, c.change(ctx, n, a))
				wantVersions(t, n, want...)
				wantSound(t, n)
			})
		})
	}
}

func TestUnlinkOfAFreeNameRemovesNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		mkdirs(t, n, "dir")
		unlink := func(name string) error { return n.Unlink(ctx, boxRoot(t, n), name) }
		assert.Kind(t, unlink("dir"), object.KindIsDirectory)
		beforeEntry(n, (*namespace.Command).Unlinks, func() { mustPut(t, n, "k", []byte("late")) })
		assert.Kind(t, unlink("k"), object.KindNotFound)
	})
}
