package replication

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The directories are in different partitions, so their version directories need transactions.
func TestFullDiskAllowsTheFirstRemovalInAVersionedDirectory(t *testing.T) {
	for name, c := range map[string]struct {
		remove func(arrangement) error
		want   string
	}{
		"unlink": {func(p arrangement) error { return p.n.Unlink(p.Context(), p.dir, "f") }, "f!, f f, g g"},
		"delete": {func(p arrangement) error { return p.n.Delete(p.Context(), "box", p.prefix+"f", Conditions{}) }, "f!, f f, g g"},
		"rename": {func(p arrangement) error { return p.n.Rename(p.Context(), p.dir, "f", p.dir, "g", RenameFlags{}) }, "g f, g g"},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := versionedNode(t), t.Context()
				p := arrangement{T: t, n: n, prefix: "a/b/", dir: dirIn(t, n, dirIn(t, n, boxRoot(t, n), "a", 1), "b", 2)}
				newFile(t, n, p.dir, "f", "f")
				newFile(t, n, p.dir, "g", "g")
				n.disks.AtReserve.Store(true)
				must(t, c.remove(p))
				p.want(c.want)
				_, err := n.Put(ctx, "box", "a/b/g", strings.NewReader("new"), PutOptions{Size: 3})
				assert.Kind(t, err, object.KindNoSpace)
			})
		})
	}
}
