package tree_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// strayFile makes box/a/moved, whose inode lives in another partition than the
// directory a, with a mode and an owner of its own.
func strayFile(t *testing.T, n *Node) object.InodeID {
	t.Helper()
	a, b := DirsApart(t, n)
	NewFile(t, n, b, "moved", "old")
	if err := n.Rename(t.Context(), b, "moved", a, "moved", replication.RenameFlags{}); err != nil {
		t.Fatal(err)
	}
	ino, err := n.Lookup(t.Context(), a, "moved")
	if err != nil || ino.ID.Partition() == a.Partition() {
		t.Fatalf("%v: the file did not move away from its inode", err)
	}
	mode, uid, gid := uint32(0o4751), uint32(7), uint32(8)
	if _, err := n.SetAttr(t.Context(), ino.ID, replication.SetAttr{Mode: &mode, UID: &uid, GID: &gid}); err != nil {
		t.Fatal(err)
	}
	return ino.ID
}

func wantOwner(t *testing.T, i *object.Inode) {
	t.Helper()
	if i.Mode != 0o4751 || i.UID != 7 || i.GID != 8 {
		t.Fatalf("mode %o, owner %d:%d were not inherited", i.Mode, i.UID, i.GID)
	}
}

func TestPutInheritsFromAnotherPartition(t *testing.T) {
	t.Parallel()
	for name, cond := range map[string]func(was *object.Inode) replication.Conditions{
		"unconditional": func(*object.Inode) replication.Conditions { return replication.Conditions{} },
		"any":           func(*object.Inode) replication.Conditions { return replication.Conditions{IfMatch: []string{"*"}} },
		"conditional": func(was *object.Inode) replication.Conditions {
			return replication.Conditions{IfMatch: []string{was.ETag()}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				old := strayFile(t, n)
				was, err := n.Stat(ctx, "box", "a/moved")
				if err != nil {
					t.Fatal(err)
				}
				o, err := n.Put(ctx, "box", "a/moved", strings.NewReader("new"), replication.PutOptions{Size: 3, Cond: cond(was.Inode)})
				if err != nil {
					t.Fatal(err)
				}
				wantOwner(t, o.Inode)
				if got := string(MustGet(t, n, "a/moved")); got != "new" || o.Inode.ID == old {
					t.Fatalf("%q in inode %s", got, o.Inode.ID)
				}
				WaitFor(t, "the replaced inode to go", func() bool {
					_, err := n.GetAttr(ctx, old)
					return object.IsKind(err, object.KindStale)
				})
				// A mode that the caller gives stands, whatever was there.
				if o, err = n.Put(ctx, "box", "a/moved", strings.NewReader("x"), replication.PutOptions{Size: 1, Mode: 0o600}); err != nil || o.Inode.Mode != 0o600 {
					t.Fatal(o.Inode, err)
				}
				CheckAtRest(t, n)
			})
		})
	}
}

// TestInheritedModeStandsStill: between the look at the old file and the swap
// nobody changes its mode, or the new file would have one that was there before.
func TestInheritedModeStandsStill(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		ino := strayFile(t, n)
		r, err := n.Parts.Coord.Propose(ctx, ino.Partition(), &namespace.Command{Prepare: &namespace.Prepare{Decider: object.Control,
			Halves: []namespace.Half{{Hold: &namespace.Hold{Inode: ino, Still: true}}}}})
		if err != nil || r.Failed {
			t.Fatal(r, err)
		}
		mode, atime := uint32(0o600), int64(1)
		chmod := &namespace.Command{SetAttr: &namespace.SetAttr{Inode: ino, Mode: &mode}}
		if r, err := n.Parts.Coord.Propose(ctx, ino.Partition(), chmod); err != nil || r.Meet == nil {
			t.Fatal("a mode was changed under a successor's eyes:", r, err)
		}
		touch := &namespace.Command{SetAttr: &namespace.SetAttr{Inode: ino, Atime: &atime}}
		if r, err := n.Parts.Coord.Propose(ctx, ino.Partition(), touch); err != nil || r.Failed {
			t.Fatal("what nobody inherits was held up:", r, err)
		}
		// A chmod settles a transaction that nobody drives, and goes through.
		if i, err := n.SetAttr(ctx, ino, replication.SetAttr{Mode: &mode}); err != nil || i.Mode != mode {
			t.Fatal(i, err)
		}
		CheckAtRest(t, n)
	})
}

func TestCrashWhileInheriting(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for crashAt := 1; ; crashAt++ {
			crashed := crashOnce(t, CrashOp{Name: "put over a stray file", Do: func(ctx context.Context, n *Node, tr CrashTree) error {
				if _, err := n.Put(ctx, "box", "a/moved", strings.NewReader("new"), replication.PutOptions{Size: 3}); err != nil {
					return err
				}
				o, err := n.Stat(ctx, "box", "a/moved")
				if err == nil && o.Inode.Mode != 0o644 {
					err = errors.New("another mode")
				}
				return err
			}, Look: func(ctx context.Context, n *Node, tr CrashTree) (string, error) {
				return tr.Names(ctx, n, tr.A, "moved")
			}, Before: "old1", After: "new1"}, crashAt)
			if !crashed {
				if crashAt < 4 {
					t.Fatalf("the PUT has only %d steps: is it no transaction?", crashAt)
				}
				return
			}
		}
	})
}

// TestPutsOfAStrayFile race PUTs, chmods and reads over a file whose inode
// lives elsewhere at first.
func TestPutsOfAStrayFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		strayFile(t, n)
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range 10 {
					o, err := n.Put(ctx, "box", "a/moved", strings.NewReader("new"), replication.PutOptions{Size: 3})
					if err != nil {
						t.Error(err)
						return
					}
					if o.Inode.Mode != 0o4751 || o.Inode.UID != 7 {
						t.Errorf("mode %o, owner %d", o.Inode.Mode, o.Inode.UID)
					}
					if _, err := n.Stat(ctx, "box", "a/moved"); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		CheckAtRest(t, n)
	})
}

func TestObjectsInheritOwnership(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		drop := CreateIn(t, n, BoxRoot(t, n), "drop", replication.NewNode{Type: object.TypeDirectory, Mode: 0o2770, UID: 11, GID: 12})
		acl := object.ACL{{Tag: object.ACLUserObj, Perm: 7}, {Tag: object.ACLUser, Perm: 7, ID: 13}, {Tag: object.ACLGroupObj, Perm: 5},
			{Tag: object.ACLMask, Perm: 7}, {Tag: object.ACLOther}}
		Must(t, n.SetXattr(ctx, drop, object.XattrDefaultACL, acl.Encode(), false, false))
		want := func(path, attributes string) {
			t.Helper()
			i, err := n.Resolve(ctx, "box", path)
			Must(t, err)
			if got := fmt.Sprintf("%o %d:%d acl=%v", i.Mode, i.UID, i.GID, i.Xattrs[object.XattrACL] != nil); got != attributes {
				t.Errorf("%s is %s, want %s", path, got, attributes)
			}
		}

		PutWith(t, n, "drop/day/a", "a", replication.PutOptions{})
		want("drop/day", "2770 11:12 acl=true")
		want("drop/day/a", "660 11:12 acl=true")

		PutWith(t, n, "plain", "a", replication.PutOptions{})
		_, err := n.Copy(ctx, "box", "plain", "box", "drop/copy", replication.CopyOptions{})
		Must(t, err)
		want("drop/copy", "660 11:12 acl=true")

		up, err := n.CreateUpload(ctx, "box", "drop/parts", replication.PutOptions{Meta: map[string]string{"gid": "99", "mtime": "1000"}})
		Must(t, err)
		part, err := n.PutPart(ctx, "box", "drop/parts", up.ID, 1, bytes.NewReader([]byte("a")), 1)
		Must(t, err)
		whole, err := n.CompleteUpload(ctx, "box", "drop/parts", up.ID, []replication.Part{part}, replication.Conditions{})
		Must(t, err)
		if want("drop/parts", "660 11:99 acl=true"); whole.Inode.Mtime != 1000e9 {
			t.Errorf("an upload has the mtime %d", whole.Inode.Mtime)
		}

		for mode, attributes := range map[string]string{"106755": "755", "36333": "755", "0640": "640", "fast": "644", "41471": "644"} {
			PutWith(t, n, "mode"+mode, "a", replication.PutOptions{Meta: map[string]string{"mode": mode, "uid": "5"}})
			want("mode"+mode, attributes+" 5:0 acl=false")
		}
		PutWith(t, n, "drop/day/", "", replication.PutOptions{Meta: map[string]string{"mode": "16872", "uid": "5"}})
		want("drop/day", "2750 5:12 acl=true")

		// What replaces a file keeps its permissions, wherever its inode lives. Another owner clears setuid.
		_, err = n.SetAttr(ctx, StatKey(t, n, "drop/day/a").ID, replication.SetAttr{Mode: new(uint32(0o4750))})
		Must(t, err)
		Must(t, n.RenameObject(ctx, "box", "drop/day/a", "box", "moved", replication.RenameFlags{}))
		PutWith(t, n, "moved", "b", replication.PutOptions{Meta: map[string]string{"uid": "0"}})
		want("moved", "750 0:12 acl=true")
	})
}
