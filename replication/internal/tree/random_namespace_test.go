package tree_test

import (
	"fmt"
	"math/rand"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestRandomNamespaceKeepsInvariants runs clients against each other.
func TestRandomNamespaceKeepsInvariants(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		dirs := []object.InodeID{Mkdirs(t, n)}
		for i := range 4 {
			dirs = append(dirs, Mkdirs(t, n, fmt.Sprintf("d%d", i)))
		}
		done := make(chan error, 6)
		for w := range 6 {
			go func() {
				rnd := rand.New(rand.NewSource(int64(w)))
				for range 60 {
					d1, d2 := dirs[rnd.Intn(len(dirs))], dirs[rnd.Intn(len(dirs))]
					n1, n2 := fmt.Sprintf("n%d", rnd.Intn(5)), fmt.Sprintf("n%d", rnd.Intn(5))
					var err error
					switch rnd.Intn(7) {
					case 0:
						_, _, err = n.Create(ctx, d1, n1, replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
					case 1:
						err = n.Rmdir(ctx, d1, n1)
					case 2:
						err = n.Rename(ctx, d1, n1, d2, n2, replication.RenameFlags{})
					case 3:
						var i *object.Inode
						if i, err = n.Lookup(ctx, d1, n1); err == nil {
							_, err = n.Link(ctx, i.ID, d2, n2)
						}
					case 4:
						err = n.Unlink(ctx, d1, n1)
					case 5:
						_, err = n.Put(ctx, "box", fmt.Sprintf("d%d/im/%s", rnd.Intn(4), n1), strings.NewReader(n1), replication.PutOptions{Size: -1})
					case 6:
						_, _, err = n.Create(ctx, d1, n1, replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, true)
					}
					if object.IsKind(err, object.KindInternal) || object.IsKind(err, object.KindTimeout) || object.IsKind(err, object.KindCorrupt) {
						done <- err
						return
					}
				}
				done <- nil
			}()
		}
		for range 6 {
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		ResolveAll(t, n)
		CheckAtRest(t, n)
	})
}
