package integration

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The releases before whiteouts must not take such a rename for a plain one.
func TestReleasedNodesRefuseAWhiteout(t *testing.T) {
	t.Parallel()
	for _, release := range []released.Release{released.First, released.Second} {
		ctx, n := t.Context(), newNode(t)
		n.Binary = releasedBinary(t, release)
		check(t, n.Start(ctx))
		c := client(t, n, api.ClientOptions{})
		b, err := c.CreateBucket(ctx, "box", "")
		check(t, err)
		_, err = c.Put(ctx, "box", "from", strings.NewReader("text"), api.PutOptions{})
		check(t, err)
		root := object.InodeID(b.Root)
		if err := c.Rename(ctx, root, "from", root, "to", api.RenameFlags{Whiteout: true}); !object.IsKind(err, object.KindNotSupported) {
			t.Errorf("%s responds %v", release.Name(), err)
		}
		if file, err := c.Lookup(ctx, root, "from"); err != nil || file.Type != object.TypeRegular {
			t.Errorf("%s leaves %+v at the old name: %v", release.Name(), file, err)
		}
	}
}
