package tree_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// arrangeHeld returns an arrangement whose file was opened for writing and then put under a legal hold, and
// the ID of the held version.
func arrangeHeld(t *testing.T, n *Node, how, name string) (p Arrangement, id string) {
	p = Arrange(t, n, how, name)
	Must(t, errors.Join(n.SetLocks(t.Context(), "box", replication.Retention{}), n.Snap(t.Context(), p.F, p.Dir, "f"), n.Relock(t.Context(), p.F, nil, new(true))))
	return p, currentVersion(t, n, p.Prefix+"f")
}

func TestSuccessionKeepsTheLockedVersionThroughEveryCrash(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx := t.Context()
		for entries, crashed := 0, true; crashed; entries++ {
			p, id := arrangeHeld(t, n, how, fmt.Sprint("d", entries))
			wantHeld := func() {
				t.Helper()
				_, err := n.DeleteVersion(ctx, "box", p.Prefix+"f", id)
				assert.Kind(t, err, object.KindPermission)
			}
			assert.Kind(t, p.Write(ctx, 0, "x"), object.KindPermission)
			crashed = CrashAfter(n, entries, func() { _ = n.SnapLocked(ctx, p.F, p.Dir, "f") })
			wantHeld()
			for range 2 {
				Must(t, n.SnapLocked(ctx, p.F, p.Dir, "f"))
			}
			Must(t, p.Write(ctx, 0, "x"))
			p.Want("f x, " + Arranged)
			wantHeld()
			if currentVersion(t, n, p.Prefix+"f") == id {
				t.Errorf("after %d entries, the changed file has the ID of the held version", entries)
			}
		}
	})
}

func TestSuccessionLeavesTheLockOfAnotherKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		p, _ := arrangeHeld(t, n, "together", "d")
		_, err := n.Link(ctx, p.F, p.Dir, "link")
		Must(t, err)
		assert.Kind(t, n.SnapLocked(ctx, p.F, p.Dir, "f"), object.KindNotSupported)
		assert.Kind(t, p.Write(ctx, 0, "x"), object.KindPermission)
	})
}
