package replication

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestTmpfile: a file without a name lives while it is held, gets a name by a link, also in
// another partition and after one that was refused, and goes when it never got one.
func TestTmpfile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.LeasePeriod = 5 * time.Second // nothing renews the session, which must last until the links are made
		n, ctx := nodeWith(t, cfg)
		tr := plant(t, n, "")
		session := types.RandomID()
		nameless := func(linkable bool) *object.Inode {
			t.Helper()
			ino, err := n.Tmpfile(ctx, session, tr.a, NewNode{Mode: 0o600}, linkable)
			if err != nil || ino.Nlink != 0 || ino.ID.Partition() != tr.a.Partition() {
				t.Fatalf("a file without a name: %+v, %v", ino, err)
			}
			return ino
		}
		links := func(ino, dir object.InodeID, name string, want object.Kind) {
			t.Helper()
			if _, err := n.Link(ctx, ino, dir, name); (err == nil) != (want == 0) || err != nil && !object.IsKind(err, want) {
				t.Fatalf("link to %s: %v", name, err)
			}
		}
		here, there, never, gone := nameless(true), nameless(true), nameless(false), nameless(true)
		links(here.ID, tr.a, "here", 0)
		links(there.ID, tr.b, "g", object.KindExists) // the link that was counted is taken back
		links(there.ID, tr.b, "there", 0)
		links(never.ID, tr.a, "never", object.KindStale)
		if err := n.Unlink(ctx, tr.a, "here"); err != nil {
			t.Fatal(err)
		}
		links(here.ID, tr.a, "again", object.KindStale) // it is held, but lost its last name
		if err := n.Release(ctx, session, []object.InodeID{here.ID, there.ID, never.ID, gone.ID}); err != nil {
			t.Fatal(err)
		}
		checkAtRest(t, n) // waits until no garbage is left
		for _, ino := range []*object.Inode{here, never, gone} {
			if _, err := n.GetAttr(ctx, ino.ID); !object.IsKind(err, object.KindStale) {
				t.Errorf("a file that nobody holds or names: %v", err)
			}
		}
		if ino, err := n.Lookup(ctx, tr.b, "there"); err != nil || ino.ID != there.ID || ino.Nlink != 1 {
			t.Errorf("the file that got a name: %+v, %v", ino, err)
		}
	})
}

// TestAccessed: a read raises the atime that was seen, and nothing else; one that was set since stays.
func TestAccessed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		tr := plant(t, n, "")
		f, err := n.Lookup(ctx, tr.a, "f")
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ was, at, want int64 }{{f.Atime, 7, 7}, {f.Atime, 8, 7}, {7, 9, 9}} {
			if err := n.Accessed(ctx, []Access{{Inode: f.ID, Was: c.was, At: c.at}, {Inode: f.ID + 1<<20, At: 1}}); err != nil {
				t.Fatal(err)
			}
			now, err := n.GetAttr(ctx, f.ID)
			if err != nil || now.Atime != c.want || now.Ctime != f.Ctime || now.Version != f.Version {
				t.Errorf("after %+v: %+v, %v", c, now, err)
			}
		}
	})
}
