package tree_test

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestRefusedPutLeavesNoDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		_, err := n.Put(ctx, "box", "x/y", strings.NewReader("x"), replication.PutOptions{Size: 1, Cond: replication.Conditions{IfMatch: []string{"abc"}}})
		assert.Kind(t, err, object.KindPrecondition)
		MustPut(t, n, "f", []byte("f"))
		assert.Kind(t, n.RenameObject(ctx, "box", "f/", "box", "p/q/", replication.RenameFlags{}), object.KindNotFound)
		_, err = n.Copy(ctx, "box", "f", "box", "p/q/r", replication.CopyOptions{Cond: replication.Conditions{IfMatch: []string{"abc"}}})
		assert.Kind(t, err, object.KindPrecondition)
		if err := n.Delete(ctx, "box", "f", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if err := n.DeleteBucket(ctx, "box"); err != nil {
			t.Fatal(err)
		}
	})
}

func TestDeepKeys(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		key := strings.Repeat("d/", 300) + "f"
		MustPut(t, n, key, []byte("x"))
		if err := n.Delete(ctx, "box", key, replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if err := n.DeleteBucket(ctx, "box"); err != nil {
			t.Fatal(err)
		}
	})
}

func TestListBehindAMarker(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NodeOf(t, 2)
		MustPut(t, n, "dir/", nil)
		MustPut(t, n, "dir/a", []byte("1"))
		for _, o := range []replication.ListOptions{{Prefix: "dir/", Delimiter: "/", Limit: 1}, {Prefix: "dir/", Delimiter: "/"}} {
			if got := strings.Join(ListKeys(t, n, o), " "); got != "dir/ dir/a" {
				t.Fatal(got)
			}
		}
		if got := strings.Join(ListKeys(t, n, replication.ListOptions{Prefix: "dir/", Delimiter: "/", After: "dir/"}), " "); got != "dir/a" {
			t.Fatal(got)
		}
	})
}

func TestEmptyImplicitDirectoriesDoNotKeepABucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		_, err := n.Put(ctx, "box", "a/b/", strings.NewReader(""), replication.PutOptions{Cond: replication.Conditions{IfMatch: []string{"x"}}})
		assert.Kind(t, err, object.KindPrecondition)
		if _, err := n.Resolve(ctx, "box", "a"); !object.IsKind(err, object.KindNotFound) {
			t.Fatal("a refused marker made a directory")
		}
		// A crash between the directories and the object.
		p, err := n.Parts.Paths.Locate(ctx, "box", "c/d/e/f")
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Parts.Dentries.MakeMissing(ctx, txn.Mutation{}, &p, n.Parts.Coord.RandomPartition()); err != nil {
			t.Fatal(err)
		}
		// A marker that is deleted while its last child goes.
		MustPut(t, n, "m/", nil)
		MustPut(t, n, "m/x", []byte("x"))
		dir := Mkdirs(t, n, "m")
		if err := n.Delete(ctx, "box", "m/x", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		r, err := n.Parts.Coord.Propose(ctx, dir.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: dir, Unmark: true}})
		if err != nil || !r.Again {
			t.Fatal("an empty directory became implicit", err)
		}
		if err := n.Delete(ctx, "box", "m/", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if err := n.DeleteBucket(ctx, "box"); err != nil {
			t.Fatal(err)
		}
	})
}
