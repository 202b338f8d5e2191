package replication

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A successor fenced a slow rename, which then released its record itself. The next rename must
// still invalidate the paths that were resolved before it.
func TestRenameAfterAFencedOneRejectsOldPaths(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, flags := range []RenameFlags{{}, {Exchange: true}} {
			n, err := speaking(t, testConfig(t), transport.MinVersion, formats.Splits.Protocol()-1)
			must(t, err)
			ctx := t.Context()
			_, err = n.CreateBucket(ctx, "box", "me")
			must(t, err)
			box, moved := mkdirs(t, n), mkdirs(t, n, "from")
			mkdirs(t, n, "slow")
			must(t, n.Rename(ctx, box, "slow", box, "to", RenameFlags{}))
			slow, err := n.paths.CurrentEpoch(ctx)
			must(t, err)
			must(t, n.rename.RaiseEpochs(ctx, slow+1))

			resolved, err := n.paths.Locate(ctx, "box", "from/key")
			must(t, err)
			must(t, n.Rename(ctx, box, "from", box, "to", flags))
			if to := mkdirs(t, n, "to"); to != moved {
				t.Errorf("%+v: the new name leads to %v, want %v", flags, to, moved)
			}
			_, err = n.coord.Commit(ctx, txn.Mutation{}.Via(resolved.Via), resolved.Dir.Partition(), &namespace.Command{
				Put: &namespace.Put{Dir: resolved.Dir, Name: resolved.Name, Node: object.Inode{Type: object.TypeRegular}}})
			if !object.IsKind(err, object.KindConflict) {
				t.Errorf("%+v: a put under the old path: %v", flags, err)
			}
		}
	})
}
