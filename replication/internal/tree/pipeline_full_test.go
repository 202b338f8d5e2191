package tree_test

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The directories are in different partitions, so their version directories need transactions.
func TestFullDiskAllowsTheFirstRemovalInAVersionedDirectory(t *testing.T) {
	for name, c := range map[string]struct {
		remove func(Arrangement) error
		want   string
	}{
		"unlink": {func(p Arrangement) error { return p.Node.Unlink(p.Context(), p.Dir, "f") }, "f!, f f, g g"},
		"delete": {func(p Arrangement) error {
			return p.Node.Delete(p.Context(), "box", p.Prefix+"f", replication.Conditions{})
		}, "f!, f f, g g"},
		"rename": {func(p Arrangement) error {
			return p.Node.Rename(p.Context(), p.Dir, "f", p.Dir, "g", replication.RenameFlags{})
		}, "g f, g g"},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := VersionedNode(t), t.Context()
				p := Arrangement{T: t, Node: n, Prefix: "a/b/", Dir: DirIn(t, n, DirIn(t, n, BoxRoot(t, n), "a", 1), "b", 2)}
				NewFile(t, n, p.Dir, "f", "f")
				NewFile(t, n, p.Dir, "g", "g")
				n.Parts.DiskMonitor.AtReserve.Store(true)
				Must(t, c.remove(p))
				p.Want(c.want)
				_, err := n.Put(ctx, "box", "a/b/g", strings.NewReader("new"), replication.PutOptions{Size: 3})
				assert.Kind(t, err, object.KindNoSpace)
			})
		})
	}
}
