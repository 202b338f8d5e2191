package tree_test

import (
	"context"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestRenameOntoAnotherLinkSavesWhatArrivesMeanwhile(t *testing.T) {
	for replaced, want := range map[string][]string{
		"to":   {"to linked", "to late", "to linked"},
		"from": {"from!", "from late", "from linked", "to late", "to linked"},
	} {
		t.Run(replaced, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := VersionedNode(t), t.Context()
				MustPut(t, n, "from", []byte("linked"))
				Must(t, n.LinkObject(ctx, "box", "from", "box", "to"))
				for _, key := range []string{"from", "to"} {
					Must(t, n.RenameObject(ctx, "box", "from", "box", key, replication.RenameFlags{}))
				}
				WantVersions(t, n, "from linked", "to linked")
				BeforeEntry(n, ChangesName, func() { MustPut(t, n, replaced, []byte("late")) })
				Must(t, n.RenameObject(ctx, "box", "from", "box", "to", replication.RenameFlags{}))
				WantVersions(t, n, want...)
			})
		})
	}
}

func TestRenameOfADanglingNameSavesItsTarget(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		a, b := DirsApart(t, n)
		dangle(t, n, a, b, "from")
		MustPut(t, n, "a/to", []byte("target"))
		Must(t, n.RenameObject(ctx, "box", "a/from", "box", "a/to", replication.RenameFlags{}))
		Must(t, n.Delete(ctx, "box", "a/to", replication.Conditions{}))
		WantVersions(t, n, "a/to!", "a/to target")
	})
}

func TestChangeOfADanglingNameSavesWhatArrivesMeanwhile(t *testing.T) {
	for name, c := range map[string]struct {
		change func(ctx context.Context, n *Node, dir object.InodeID) error
		latest string
	}{
		"put": {func(ctx context.Context, n *Node, _ object.InodeID) error {
			_, err := n.Put(ctx, "box", "a/k", strings.NewReader("new"), replication.PutOptions{Size: 3})
			return err
		}, "a/k new"},
		"rename": {func(ctx context.Context, n *Node, _ object.InodeID) error {
			return n.RenameObject(ctx, "box", "a/other", "box", "a/k", replication.RenameFlags{})
		}, "a/k other"},
		"delete": {func(ctx context.Context, n *Node, _ object.InodeID) error {
			return n.Delete(ctx, "box", "a/k", replication.Conditions{})
		}, "a/k!"},
		"unlink": {func(ctx context.Context, n *Node, dir object.InodeID) error { return n.Unlink(ctx, dir, "k") }, "a/k!"},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := VersionedNode(t), t.Context()
				a, b := DirsApart(t, n)
				dangle(t, n, a, b, "k")
				want := []string{c.latest, "a/k late"}
				if MustPut(t, n, "a/other", []byte("other")); name != "rename" {
					want = append(want, "a/other other")
				}
				BeforeEntry(n, ChangesName, func() { MustPut(t, n, "a/k", []byte("late")) })
				Must(t, c.change(ctx, n, a))
				WantVersions(t, n, want...)
				WantSound(t, n)
			})
		})
	}
}

func TestUnlinkOfAFreeNameRemovesNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		Mkdirs(t, n, "dir")
		unlink := func(name string) error { return n.Unlink(ctx, BoxRoot(t, n), name) }
		assert.Kind(t, unlink("dir"), object.KindIsDirectory)
		BeforeEntry(n, (*namespace.Command).Unlinks, func() { MustPut(t, n, "k", []byte("late")) })
		assert.Kind(t, unlink("k"), object.KindNotFound)
	})
}
