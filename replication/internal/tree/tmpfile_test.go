package tree_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestTmpfile: a file without a name lives while it is held, gets a name by a link, also in
// another partition and after one that was refused, and goes when it never got one.
func TestTmpfile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.LeasePeriod = 5 * time.Second // nothing renews the session, which must last until the links are made
		n, ctx := NodeWith(t, cfg)
		tr := NewCrashTree(t, n, "")
		session := types.RandomID()
		nameless := func(linkable bool) *object.Inode {
			t.Helper()
			ino, err := n.Tmpfile(ctx, session, tr.A, replication.NewNode{Mode: 0o600}, linkable)
			if err != nil || ino.Nlink != 0 || ino.ID.Partition() != tr.A.Partition() {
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
		links(here.ID, tr.A, "here", 0)
		links(there.ID, tr.B, "g", object.KindExists) // the link that was counted is taken back
		links(there.ID, tr.B, "there", 0)
		links(never.ID, tr.A, "never", object.KindStale)
		if err := n.Unlink(ctx, tr.A, "here"); err != nil {
			t.Fatal(err)
		}
		links(here.ID, tr.A, "again", object.KindStale) // it is held, but lost its last name
		if err := n.Release(ctx, session, []object.InodeID{here.ID, there.ID, never.ID, gone.ID}); err != nil {
			t.Fatal(err)
		}
		CheckAtRest(t, n) // waits until no garbage is left
		for _, ino := range []*object.Inode{here, never, gone} {
			if _, err := n.GetAttr(ctx, ino.ID); !object.IsKind(err, object.KindStale) {
				t.Errorf("a file that nobody holds or names: %v", err)
			}
		}
		if ino, err := n.Lookup(ctx, tr.B, "there"); err != nil || ino.ID != there.ID || ino.Nlink != 1 {
			t.Errorf("the file that got a name: %+v, %v", ino, err)
		}
	})
}

// TestAccessed: a read raises the atime that was seen, and nothing else; one that was set since stays.
func TestAccessed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		tr := NewCrashTree(t, n, "")
		f, err := n.Lookup(ctx, tr.A, "f")
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ was, at, want int64 }{{f.Atime, 7, 7}, {f.Atime, 8, 7}, {7, 9, 9}} {
			if err := n.Accessed(ctx, []replication.Access{{Inode: f.ID, Was: c.was, At: c.at}, {Inode: f.ID + 1<<20, At: 1}}); err != nil {
				t.Fatal(err)
			}
			now, err := n.GetAttr(ctx, f.ID)
			if err != nil || now.Atime != c.want || now.Ctime != f.Ctime || now.Version != f.Version {
				t.Errorf("after %+v: %+v, %v", c, now, err)
			}
		}
	})
}

// An unlinked file that is open gets its content after the unlink.
func TestTmpfileLeavesNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions, cfg.LeasePeriod = 2, 3*time.Second
		n, ctx := NodeWith(t, cfg)
		d := Mkdirs(t, n, "a")
		f := NewFile(t, n, d, "tmp", "x")
		s := types.RandomID()
		if err := n.Hold(ctx, s, []object.InodeID{f.ID}); err != nil {
			t.Fatal(err)
		}
		if err := n.Unlink(ctx, d, "tmp"); err != nil {
			t.Fatal(err)
		}
		big := RandomBytes(3, 200000)
		if _, _, err := n.Write(ctx, f.ID, 0, bytes.NewReader(big), replication.WriteOptions{Size: int64(len(big))}); err != nil {
			t.Fatal(err)
		}
		if err := n.Release(ctx, s, []object.InodeID{f.ID}); err != nil {
			t.Fatal(err)
		}
		WaitFor(t, "chunks to be dropped", func() bool { return CountChunks(t, n) == 0 })
		if r := CheckAtRest(t, n); r.Extents != 0 {
			t.Fatalf("%d extents are left", r.Extents)
		}
	})
}
