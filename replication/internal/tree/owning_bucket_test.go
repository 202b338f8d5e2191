package tree_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestHomesOfAMove: what is under a directory whose rename to another bucket was left half way is in both; the next rename ends that.
func TestHomesOfAMove(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := nodeWithoutPathEpochs(t, NewConfig(t)), t.Context()
		box, deep := Mkdirs(t, n), Mkdirs(t, n, "d", "deep")
		d := Mkdirs(t, n, "d")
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
			rec, err := n.Parts.Rename.BeginRename(ctx, cmd)
			if err != nil {
				t.Fatal(err)
			}
			want("a rename has begun, and nothing happened yet", deep, box)
			if moved { // and its coordinator dies before the parent pointer follows
				file, sub, err := n.Parts.Paths.Entries(ctx, box, "d")
				if err != nil || sub == nil {
					t.Fatal(file, sub, err)
				}
				rn := rename.Request{Dir: box, Name: "d", NewDir: other.Root, NewName: "d", Mount: true}
				put := &namespace.PutDentry{Dir: other.Root, Name: "d", Inode: d, Type: object.TypeDirectory, Mount: true}
				if _, err := n.Parts.Coord.Transact(ctx, txn.Mutation{}, txn.Transaction{Operations: []txn.Operation{rn.SourceIntent(sub)}, Decider: other.Root.Partition(), Via: txn.Resolution{Epoch: rec.Epoch}, KeepsRecord: true,
					BeforeDecide: func(c context.Context, _ namespace.TxID) error { return n.Parts.Rename.RaiseEpochs(c, rec.Epoch) },
					Decide:       func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{PutDentry: put} }}); err != nil {
					t.Fatal(err)
				}
				want("it has happened, and nobody told the directory", deep, box, other.Root)
			}
			x := Mkdirs(t, n, "x")
			want("beside it", x, box)
			epoch, err := n.Parts.Paths.CurrentEpoch(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if ofX, ofDeep := paths.CachedBucket(n.Parts.Paths, epoch, x), paths.CachedBucket(n.Parts.Paths, epoch, deep); ofX != box || moved && ofDeep != 0 {
				t.Errorf("remembered while a rename has not ended: %v, %v", ofX, ofDeep)
			}
			if err := n.Rename(ctx, box, "x", box, "y", replication.RenameFlags{}); err != nil { // settles the one before
				t.Fatal(err)
			}
			if err := n.Rename(ctx, box, "y", box, "x", replication.RenameFlags{}); err != nil {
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
		n, ctx := NewNode(t)
		box, sub := Mkdirs(t, n), Mkdirs(t, n, "sub")
		once := replication.WithToken(ctx, replication.Token{Session: types.RandomID(), Seq: 1})
		for _, name := range []string{"first", "second"} {
			d := Mkdirs(t, n, "d")
			if err := n.Rename(once, box, "d", sub, name, replication.RenameFlags{}); err != nil {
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
		n := VersionedNode(t)
		ctx := t.Context()
		for _, body := range []string{"1", "2"} {
			MustPut(t, n, "dir/a", []byte(body))
		}
		dir := Mkdirs(t, n)
		for _, name := range []string{paths.VersionsDir, "dir"} {
			var err error
			if dir, err = n.Parts.Paths.WithVersions().Subdir(ctx, dir, name); err != nil || dir == 0 {
				t.Fatalf("%q: %v, %v", name, dir, err)
			}
			_, err = n.DirHomes(ctx, dir)
			assert.Kind(t, err, object.KindStale)
		}
		list, _, err := n.Parts.Paths.WithVersions().ReadPage(ctx, dir, "", 10, false, false)
		if err != nil || len(list) != 1 {
			t.Fatalf("%+v, %v", list, err)
		}
		_, err = n.FileHomes(ctx, list[0].Inode, object.Spot{Dir: dir, Name: list[0].Name})
		assert.Kind(t, err, object.KindStale)
	})
}

// TestDamagedParentsEndARename: parents that lead round in a circle are reported, whatever the
// length of the way to it; renames elsewhere go on.
func TestDamagedParentsEndARename(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		deep := []string{"p0", "p1", "p2", "p3", "p4", "p5", "p6"}
		var ids []object.InodeID
		for i := range deep {
			ids = append(ids, Mkdirs(t, n, deep[:i+1]...))
		}
		box := Mkdirs(t, n)
		Mkdirs(t, n, "d")
		for _, back := range []int{2, 4, 6} { // the parent of p2 is a directory below it, or itself
			if _, err := n.Parts.Coord.Apply(ctx, ids[2].Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: ids[2], Parent: ids[back]}}); err != nil {
				t.Fatal(err)
			}
			for _, to := range ids[2:] {
				assert.Kind(t, n.Rename(ctx, box, "d", to, "d", replication.RenameFlags{}), object.KindCorrupt)
			}
		}
		if err := n.Rename(ctx, box, "d", ids[1], "d", replication.RenameFlags{}); err != nil {
			t.Error("above the damage: ", err)
		}
		assert.Kind(t, n.Rename(ctx, box, "p0", ids[1], "x", replication.RenameFlags{}), object.KindLoop)
	})
}

// TestSettledRenameFollowsItsBucket: the coordinator of a directory's rename vanishes once that
// has happened; whoever settles it has the data follow the new bucket.
func TestSettledRenameFollowsItsBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		coded := MustScheme(t, "replicated:2")
		a, b := DirsApart(t, n)
		if _, err := n.Parts.Coord.Apply(ctx, b.Partition(), &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: []object.InodeID{b}, Scheme: coded}}); err != nil {
			t.Fatal(err)
		}
		d, _, err := n.Create(ctx, a, "d", replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
		if err != nil || d.Scheme == coded {
			t.Fatal(d, err)
		}
		var gone atomic.Bool
		lift := Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			if cmd.Rewrite != nil || cmd.EndRename != nil {
				gone.Store(true)
			}
			if gone.Load() {
				return nil, object.Errorf(object.KindUnavailable, "the coordinator is gone")
			}
			return send()
		})
		if err := n.Rename(ctx, a, "d", b, "d", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		lift()
		if !gone.Load() {
			t.Fatal("nothing was left to do")
		}
		time.Sleep(20 * time.Second) // the control leader resolves the record
		if ino, err := n.Lookup(ctx, b, "d"); err != nil || ino.ID != d.ID || ino.Scheme != coded {
			t.Errorf("%+v, %v: want the scheme %v", ino, err, coded)
		}
	})
}

// TestRenamedFileFollowsItsBucket: the coordinator vanishes as soon as a file's rename into a
// directory that is kept otherwise has happened, in another partition; or the name was never beside
// the file. The file follows all the same.
func TestRenamedFileFollowsItsBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		other := MustScheme(t, "replicated:2")
		a, b := DirsApart(t, n)
		kept := func(dir object.InodeID, scheme object.Scheme) {
			t.Helper()
			if _, err := n.Parts.Coord.Apply(ctx, dir.Partition(), &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: []object.InodeID{dir}, Scheme: scheme}}); err != nil {
				t.Fatal(err)
			}
		}
		kept(b, other)
		f := NewFile(t, n, a, "f", "one").ID
		var gone atomic.Bool
		lift := Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			if gone.Load() {
				return nil, object.Errorf(object.KindUnavailable, "the coordinator is gone")
			}
			gone.Store(cmd.Decide != nil && cmd.Decide.PutDentry != nil)
			return send()
		})
		if err := n.Rename(ctx, a, "f", b, "f", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		AwaitNoTransactions(t, n)
		lift()
		if !gone.Load() {
			t.Fatal("nothing was left to do")
		}
		ResolveAll(t, n)
		is := func(dir object.InodeID, scheme object.Scheme) {
			t.Helper()
			if ino, err := n.Lookup(ctx, dir, "f"); err != nil || ino.ID != f || ino.Scheme != scheme {
				t.Errorf("%+v, %v: want the scheme %v", ino, err, scheme)
			}
		}
		is(b, other)

		beside := b // in the partition of b, where the file's name is and the file is not
		for i := 0; beside == b || beside.Partition() != b.Partition(); i++ {
			beside = Mkdirs(t, n, fmt.Sprint("beside", i))
		}
		if err := n.Rename(ctx, b, "f", beside, "f", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		is(beside, object.DefaultScheme)
		CheckAtRest(t, n)
	})
}
