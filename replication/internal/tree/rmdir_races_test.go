package tree_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The name has a directory at every instant before the rmdir takes effect.
func TestRmdirFindsTheDirectoryThatARenamePutsInItsPlace(t *testing.T) {
	t.Run("rename", func(t *testing.T) { raceRmdir(t, api.RenameFlags{}) })
	t.Run("exchange", func(t *testing.T) { raceRmdir(t, api.RenameFlags{Exchange: true}) })
}

func raceRmdir(t *testing.T, flags api.RenameFlags) {
	sim.Run(t, func(t *testing.T) {
		ctx, c := t.Context(), simcluster.Start(t, simcluster.Options{Nodes: 3}).Client(sim.Net(t).Local, api.ClientOptions{})
		b, err := c.CreateBucket(ctx, "box", "")
		if err != nil {
			t.Fatal(err)
		}
		root, renamed := object.InodeID(b.Root), make(chan error)
		for i := range 100 {
			from, to := fmt.Sprint("from", i), fmt.Sprint("to", i)
			for _, name := range []string{from, to} {
				if _, _, err := c.Make(ctx, root, name, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755}); err != nil {
					t.Fatal(err)
				}
			}
			go func() { renamed <- c.Rename(ctx, root, from, root, to, flags) }()
			time.Sleep(time.Duration(i) * 200 * time.Microsecond)
			if rmdir, rename := c.Rmdir(ctx, root, to), <-renamed; rmdir != nil || rename != nil && !(flags.Exchange && object.IsKind(rename, object.KindNotFound)) {
				t.Errorf("round %d: rmdir: %v; rename: %v", i, rmdir, rename)
			}
		}
	})
}
