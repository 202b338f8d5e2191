package mounts_test

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keptFiles returns how many parked references the cluster lists for a session.
func keptFiles(t *testing.T, n *Node, s object.ClientID) int {
	list, err := n.Clients(t.Context())
	Must(t, err)
	for _, c := range list.Clients {
		if c.Session == s {
			return c.KeptFiles
		}
	}
	return 0
}

func awaitReclaimed(t *testing.T, n *Node, ino object.InodeID) {
	t.Helper()
	WaitFor(t, "the file to go", func() bool {
		_, err := n.GetAttr(t.Context(), ino)
		return object.IsKind(err, object.KindStale)
	})
}

func TestParkedReferenceEndsByReleaseEvictionOrAge(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		dir := Mkdirs(t, n, "d")
		limit := absence.Leases * n.Config.LeasePeriod
		for name, end := range map[string]func(object.ClientID, object.InodeID){
			"release": func(s object.ClientID, ino object.InodeID) { Must(t, n.Release(ctx, s, []object.InodeID{ino})) },
			"eviction": func(s object.ClientID, _ object.InodeID) {
				if e, err := n.EvictClient(ctx, s); err != nil || !e.KeptFiles {
					t.Fatalf("%+v, %v", e, err)
				}
			},
			"age": func(object.ClientID, object.InodeID) {},
		} {
			f, session, silent := NewFile(t, n, dir, name, "content").ID, types.RandomID(), time.Now()
			Must(t, n.Hold(ctx, session, []object.InodeID{f}))
			WaitFor(t, "the reference to be parked", func() bool { return keptFiles(t, n, session) == 1 })
			Must(t, n.Unlink(ctx, dir, name))
			time.Sleep(100 * n.Config.LeasePeriod)
			if FileContent(t, n, f) != "content" {
				t.Fatal("the file has changed")
			}
			end(session, f)
			awaitReclaimed(t, n, f)
			if kept := time.Since(silent); kept > limit != (name == "age") {
				t.Errorf("%s: the file was kept for %v", name, kept)
			}
		}
		CheckAtRest(t, n)
	})
}

// A session that moves to another node leaves its references behind.
func TestReferenceReleasedElsewhereKeepsNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := ThreeNodes(t), t.Context()
		first, second := nodes[0], nodes[1]
		_, err := first.CreateBucket(ctx, "box", "me")
		Must(t, err)
		dir, session := Mkdirs(t, first), types.RandomID()
		early, late, reopened := NewFile(t, first, dir, "early", "x").ID, NewFile(t, first, dir, "late", "x").ID, NewFile(t, first, dir, "reopened", "x").ID
		Must(t, second.Release(ctx, session, []object.InodeID{reopened}))
		time.Sleep(time.Second)
		Must(t, first.Hold(ctx, session, []object.InodeID{early, late, reopened}))
		time.Sleep(time.Second)
		Must(t, second.Release(ctx, session, []object.InodeID{early}))
		for _, name := range []string{"early", "late", "reopened"} {
			Must(t, first.Unlink(ctx, dir, name))
		}
		awaitReclaimed(t, first, early)
		if kept := keptFiles(t, first, session); kept != 2 {
			t.Fatalf("%d files are kept", kept)
		}
		Must(t, second.Release(ctx, session, []object.InodeID{late}))
		awaitReclaimed(t, first, late)
		if FileContent(t, first, reopened) != "x" {
			t.Fatal("the open file has changed")
		}
	})
}

// A mount that returns must learn which of its changes were applied before its session ended.
func TestTokensOutlastTheirSession(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		f := NewFile(t, n, Mkdirs(t, n), "f", "x").ID
		sleeper, other, k := NewLocker(t, n), NewLocker(t, n), ExclusiveLock(1, 0, 9)
		sleeper.Lock(f, k)
		token := sleeper.Next()
		appendOnce := func() {
			_, at, err := n.Write(token, f, 0, strings.NewReader("y"), replication.WriteOptions{Size: 1, Append: true})
			if err != nil || at != 1 {
				t.Fatalf("the append is at %d: %v", at, err)
			}
		}
		appendOnce()
		lapse(t, sleeper)
		other.Lock(f, k)
		leaseGone(t, n, sleeper.Session)
		appendOnce()
		if got := FileContent(t, n, f); got != "xy" {
			t.Fatalf("the file has %q", got)
		}
	})
}
