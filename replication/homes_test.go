package replication

import (
	"context"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestHomesOfAMove: what is under a directory whose rename to another bucket was left half way is in both; the next rename ends that.
func TestHomesOfAMove(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, err := speaking(t, testConfig(t), transport.MinVersion, formats.Splits.Protocol()-1)
		must(t, err)
		ctx := t.Context()
		_, err = n.CreateBucket(ctx, "box", "me")
		must(t, err)
		box, deep := mkdirs(t, n), mkdirs(t, n, "d", "deep")
		d := mkdirs(t, n, "d")
		other, err := n.CreateBucket(ctx, "other", "")
		if err != nil {
			t.Fatal(err)
		}
		want := func(what string, dir object.InodeID, roots ...object.InodeID) {
			t.Helper()
			got, err := n.DirHomes(ctx, dir)
			slices.Sort(got)
			slices.Sort(roots)
			if err != nil || !slices.Equal(got, roots) {
				t.Errorf("%s: %v, %v; want %v", what, got, err, roots)
			}
		}
		want("before", deep, box)
		want("a bucket's root", box, box)
		want("the top", object.RootInode, object.RootInode)
		for _, moved := range []bool{false, true} {
			cmd := &namespace.BeginRename{Nonce: types.RandomID(), Inode: d, Dir: box, Name: "d", NewDir: other.Root, NewName: "d"}
			rec, err := n.rename.BeginRename(ctx, cmd)
			if err != nil {
				t.Fatal(err)
			}
			want("a rename has begun, and nothing happened yet", deep, box)
			if moved { // and its coordinator dies before the parent pointer follows
				file, sub, err := n.paths.Entries(ctx, box, "d")
				if err != nil || sub == nil {
					t.Fatal(file, sub, err)
				}
				rn := rename.Request{Dir: box, Name: "d", NewDir: other.Root, NewName: "d", Mount: true}
				put := &namespace.PutDentry{Dir: other.Root, Name: "d", Inode: d, Type: object.TypeDirectory, Mount: true}
				if _, err := n.coord.Transact(ctx, txn.Mutation{}, txn.Transaction{Operations: []txn.Operation{rn.SourceIntent(sub)}, Decider: other.Root.Partition(), Via: txn.Resolution{Epoch: rec.Epoch}, KeepsRecord: true,
					BeforeDecide: func(c context.Context, _ namespace.TxID) error { return n.rename.RaiseEpochs(c, rec.Epoch) },
					Decide:       func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{PutDentry: put} }}); err != nil {
					t.Fatal(err)
				}
				want("it has happened, and nobody told the directory", deep, box, other.Root)
			}
			x := mkdirs(t, n, "x")
			want("beside it", x, box)
			epoch, err := n.paths.CurrentEpoch(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if ofX, ofDeep := paths.CachedBucket(n.paths, epoch, x), paths.CachedBucket(n.paths, epoch, deep); ofX != box || moved && ofDeep != 0 {
				t.Errorf("remembered while a rename has not ended: %v, %v", ofX, ofDeep)
			}
			if err := n.Rename(ctx, box, "x", box, "y", RenameFlags{}); err != nil { // settles the one before
				t.Fatal(err)
			}
			if err := n.Rename(ctx, box, "y", box, "x", RenameFlags{}); err != nil {
				t.Fatal(err)
			}
			now := box
			if moved {
				now = other.Root
			}
			want("settled", deep, now)
		}
	})
}

// TestTokenMovesOneDirectory: a rename that is sent again, without saying so, when another directory has got the name, moves nothing, and
// leaves that one its parent: whoever could change it would decide which bucket the directory counts as being in.
func TestTokenMovesOneDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		box, sub := mkdirs(t, n), mkdirs(t, n, "sub")
		once := WithToken(ctx, Token{Session: types.RandomID(), Seq: 1})
		for _, name := range []string{"first", "second"} {
			d := mkdirs(t, n, "d")
			if err := n.Rename(once, box, "d", sub, name, RenameFlags{}); err != nil {
				t.Fatal(err)
			}
			want := sub
			if name == "second" {
				want = box
			}
			if i, err := n.GetAttr(ctx, d); err != nil || i.Parent != want {
				t.Errorf("the %s directory has the parent %v, %v; want %v", name, i.Parent, err, want)
			}
		}
	})
}

// TestVersionsHaveNoHome: whoever guesses the numbers of the directories that earlier versions stand in gets nowhere.
func TestVersionsHaveNoHome(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		ctx := t.Context()
		for _, body := range []string{"1", "2"} {
			mustPut(t, n, "dir/a", []byte(body))
		}
		dir := mkdirs(t, n)
		for _, name := range []string{paths.VersionsDir, "dir"} {
			var err error
			if dir, err = n.paths.WithVersions().Subdir(ctx, dir, name); err != nil || dir == 0 {
				t.Fatalf("%q: %v, %v", name, dir, err)
			}
			_, err = n.DirHomes(ctx, dir)
			assert.Kind(t, err, object.KindStale)
		}
		list, _, err := n.paths.WithVersions().ReadPage(ctx, dir, "", 10, false, false)
		if err != nil || len(list) != 1 {
			t.Fatalf("%+v, %v", list, err)
		}
		_, err = n.FileHomes(ctx, list[0].Inode, object.Spot{Dir: dir, Name: list[0].Name})
		assert.Kind(t, err, object.KindStale)
	})
}
