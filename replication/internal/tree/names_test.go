package tree_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestRenameOfFilesAcrossPartitions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		a, b := DirsApart(t, n)
		f := NewFile(t, n, a, "f", "one")
		g := NewFile(t, n, b, "g", "two")
		assert.Kind(t, n.Rename(ctx, a, "f", b, "g", replication.RenameFlags{NoReplace: true}), object.KindExists)
		if err := n.Rename(ctx, a, "f", b, "g", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Lookup(ctx, a, "f"); !object.IsKind(err, object.KindNotFound) {
			t.Fatal(err)
		}
		ino, err := n.Lookup(ctx, b, "g")
		if err != nil || ino.ID != f.ID || FileContent(t, n, ino.ID) != "one" {
			t.Fatal(ino, err)
		}
		WaitFor(t, "the replaced inode to go", func() bool {
			_, err := n.GetAttr(ctx, g.ID)
			return object.IsKind(err, object.KindStale)
		})
		// And back, over an inode that lives elsewhere by now.
		h := NewFile(t, n, a, "h", "three")
		if err := n.Rename(ctx, a, "h", b, "g", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		if got := FileContent(t, n, h.ID); got != "three" {
			t.Fatal(got)
		}
		WaitFor(t, "the inode of the other partition to go", func() bool {
			_, err := n.GetAttr(ctx, f.ID)
			return object.IsKind(err, object.KindStale)
		})
		if err := n.Unlink(ctx, b, "g"); err != nil {
			t.Fatal(err)
		}
		assert.Kind(t, n.Unlink(ctx, b, "g"), object.KindNotFound)
	})
}

func TestHardLinksAcrossPartitions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		a, b := DirsApart(t, n)
		f := NewFile(t, n, a, "f", "content")
		if _, err := n.Link(ctx, f.ID, b, "g"); err != nil {
			t.Fatal(err)
		}
		_, err := n.Link(ctx, f.ID, b, "g")
		assert.Kind(t, err, object.KindExists)
		ino, err := n.GetAttr(ctx, f.ID)
		if err != nil || ino.Nlink != 2 {
			t.Fatalf("nlink %d, %v", ino.Nlink, err)
		}
		if err := n.Unlink(ctx, a, "f"); err != nil {
			t.Fatal(err)
		}
		if got := FileContent(t, n, f.ID); got != "content" {
			t.Fatal(got)
		}
		if err := n.Unlink(ctx, b, "g"); err != nil {
			t.Fatal(err)
		}
		WaitFor(t, "the inode to go", func() bool {
			_, err := n.GetAttr(ctx, f.ID)
			return object.IsKind(err, object.KindStale)
		})
		_, err = n.Link(ctx, f.ID, b, "h")
		assert.Kind(t, err, object.KindStale)
	})
}

func TestDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		a, b := DirsApart(t, n)
		NewFile(t, n, a, "f", "x")
		root := Mkdirs(t, n)
		assert.Kind(t, n.Rmdir(ctx, root, "a"), object.KindNotEmpty)
		assert.Kind(t, n.Unlink(ctx, root, "a"), object.KindIsDirectory)
		assert.Kind(t, n.Rmdir(ctx, a, "f"), object.KindNotDirectory)
		_, _, err := n.Create(ctx, a, "f", replication.NewNode{Type: object.TypeDirectory}, true)
		assert.Kind(t, err, object.KindExists)
		sub := Mkdirs(t, n, "a", "sub", "deep")
		// Over an empty directory, into another one, never below itself.
		assert.Kind(t, n.Rename(ctx, root, "a", sub, "x", replication.RenameFlags{}), object.KindLoop)
		Mkdirs(t, n, "target")
		if err := n.Rename(ctx, root, "a", root, "target", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		if got := MustGet(t, n, "target/f"); string(got) != "x" {
			t.Fatal(got)
		}
		if err := n.Rename(ctx, root, "target", b, "moved", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		d, err := n.Lookup(ctx, b, "moved")
		if err != nil || d.ID != a || d.Parent != b {
			t.Fatal(d, err)
		}
	})
}

func TestRmdirAgainstCreate(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := Mkdirs(t, n)
		for i := range 30 {
			name := fmt.Sprintf("d%d", i)
			d := Mkdirs(t, n, name)
			var wg sync.WaitGroup
			var rmErr, putErr error
			wg.Add(2)
			go func() { defer wg.Done(); rmErr = n.Rmdir(ctx, root, name) }()
			go func() {
				defer wg.Done()
				_, _, putErr = n.Create(ctx, d, "f", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, true)
			}()
			wg.Wait()
			if putErr != nil {
				assert.Kind(t, putErr, object.KindStale)
			}
			if (rmErr == nil) == (putErr == nil) {
				t.Fatalf("rmdir: %v, create: %v: exactly one must succeed", rmErr, putErr)
			}
		}
	})
}

func TestImplicitDirectoriesUnderContention(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		var wg sync.WaitGroup
		for w := range 8 {
			wg.Go(func() {
				for i := range 25 {
					key := fmt.Sprintf("p/q/r/%d", w)
					if _, err := n.Put(ctx, "box", key, strings.NewReader(key), replication.PutOptions{Size: -1}); err != nil {
						t.Errorf("put %d: %v", i, err)
					}
					if err := n.Delete(ctx, "box", key, replication.Conditions{}); err != nil {
						t.Errorf("delete %d: %v", i, err)
					}
				}
			})
		}
		wg.Wait()
		if _, err := n.Resolve(ctx, "box", "p"); !object.IsKind(err, object.KindNotFound) {
			t.Fatalf("p is left: %v", err)
		}
	})
}

func TestConditionsAreAtomic(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		var wins atomic.Int32
		var wg sync.WaitGroup
		for range 32 {
			wg.Go(func() {
				_, err := n.Put(ctx, "box", "d/once", strings.NewReader("x"), replication.PutOptions{Size: 1, Cond: replication.Conditions{IfNoneMatch: []string{"*"}}})
				if err == nil {
					wins.Add(1)
				} else if !object.IsKind(err, object.KindPrecondition) {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if wins.Load() != 1 {
			t.Fatalf("%d puts succeeded", wins.Load())
		}
		// A counter by compare-and-swap on an inode that lives in another partition than its name.
		a, b := DirsApart(t, n)
		NewFile(t, n, a, "n", "0")
		if err := n.Rename(ctx, a, "n", b, "n", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		bucket, err := n.Resolve(ctx, "box", "")
		if err != nil {
			t.Fatal(err)
		}
		var key string
		entries, _, err := n.ReadDir(ctx, bucket.ID, "", 0, false)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if e.Inode == b {
				key = e.Name + "/n"
			}
		}
		var total atomic.Int32
		for range 8 {
			wg.Go(func() {
				for range 10 {
					for {
						r, err := n.OpenObject(ctx, "box", key)
						if err != nil {
							t.Error(err)
							return
						}
						var v int
						fmt.Sscan(string(ReadAll(t, r)), &v)
						etag := r.Inode().ETag()
						r.Close()
						_, err = n.Put(ctx, "box", key, strings.NewReader(fmt.Sprint(v+1)), replication.PutOptions{Size: -1, Cond: replication.Conditions{IfMatch: []string{etag}}})
						if err == nil {
							total.Add(1)
							break
						}
						if !object.IsKind(err, object.KindPrecondition) && !object.IsKind(err, object.KindConflict) {
							t.Error(err)
							return
						}
					}
				}
			})
		}
		wg.Wait()
		if got := string(MustGet(t, n, key)); got != "80" || total.Load() != 80 {
			t.Fatalf("counted to %s after %d increments", got, total.Load())
		}
	})
}

func TestCopySharesChunks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		want := RandomBytes(5, 3<<20)
		MustPut(t, n, "src/f", want)
		before := CountChunks(t, n)
		for i := range 6 { // lands in several partitions
			if _, err := n.Copy(ctx, "box", "src/f", "box", fmt.Sprintf("dst%d/g", i), replication.CopyOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		// A copy of a copy, then every other one goes.
		if _, err := n.Copy(ctx, "box", "dst0/g", "box", "again/h", replication.CopyOptions{}); err != nil {
			t.Fatal(err)
		}
		if c := CountChunks(t, n); c != before {
			t.Fatalf("%d chunks, %d before", c, before)
		}
		for _, k := range []string{"src/f", "dst0/g", "dst1/g", "dst2/g", "dst3/g", "dst4/g", "dst5/g"} {
			if err := n.Delete(ctx, "box", k, replication.Conditions{}); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(MustGet(t, n, "again/h"), want) {
			t.Fatal("the copy differs")
		}
		ino, err := n.Resolve(ctx, "box", "again/h")
		if err != nil {
			t.Fatal(err)
		}
		f := NewFile(t, n, Mkdirs(t, n), "part", "head")
		for off := int64(0); off < 1<<20; {
			_, m, err := n.CopyRange(ctx, ino.ID, off+100, f.ID, 4+off, 1<<20-off)
			if err != nil {
				t.Fatal(err)
			}
			off += m
		}
		if got := FileContent(t, n, f.ID); got != "head"+string(want[100:100+1<<20]) {
			t.Fatal("copied range differs")
		}
		for _, k := range []string{"again/h", "part"} {
			if err := n.Delete(ctx, "box", k, replication.Conditions{}); err != nil {
				t.Fatal(err)
			}
		}
		WaitFor(t, "chunks to be dropped", func() bool { return CountChunks(t, n) == 0 })
	})
}

func TestMultipart(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		up, err := n.CreateUpload(ctx, "box", "big/file", replication.PutOptions{ContentType: "text/x"})
		if err != nil {
			t.Fatal(err)
		}
		var want []byte
		var parts []replication.Part
		for i := 1; i <= 5; i++ {
			data := RandomBytes(int64(i), i*50000-49000)
			want = append(want, data...)
			if i == 2 { // replaced
				if _, err := n.PutPart(ctx, "box", "big/file", up.ID, i, strings.NewReader("old"), 3); err != nil {
					t.Fatal(err)
				}
			}
			p, err := n.PutPart(ctx, "box", "big/file", up.ID, i, bytes.NewReader(data), -1)
			if err != nil {
				t.Fatal(err)
			}
			parts = append(parts, p)
		}
		_, err = n.CompleteUpload(ctx, "box", "big/file", up.ID, []replication.Part{parts[1], parts[0]}, replication.Conditions{})
		assert.Kind(t, err, object.KindInvalid)
		list, err := n.Uploads(ctx, "box", "", "", 0)
		if err != nil || len(list) != 1 || list[0].Key != "big/file" {
			t.Fatal(list, err)
		}
		o, err := n.CompleteUpload(ctx, "box", "big/file", up.ID, parts, replication.Conditions{})
		if err != nil || o.Inode.ContentType != "text/x" {
			t.Fatal(o, err)
		}
		if !bytes.Equal(MustGet(t, n, "big/file"), want) {
			t.Fatal("the object differs from its parts")
		}
		_, err = n.CompleteUpload(ctx, "box", "big/file", up.ID, parts, replication.Conditions{})
		assert.Kind(t, err, object.KindNotFound)
		if err := n.Delete(ctx, "box", "big/file", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		WaitFor(t, "chunks to be dropped", func() bool { return CountChunks(t, n) == 0 })
	})
}

func TestTokenMakesRetriesExactlyOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		f := NewFile(t, n, Mkdirs(t, n), "f", "")
		session := types.RandomID()
		for seq := uint64(1); seq <= 20; seq++ {
			for try := range 3 {
				ctx := replication.WithToken(ctx, replication.Token{Session: session, Seq: seq, Ack: seq - 1, Retry: try > 0})
				_, at, err := n.Write(ctx, f.ID, 0, strings.NewReader("x"), replication.WriteOptions{Size: 1, Append: true})
				if err != nil || at != int64(seq-1) {
					t.Fatal(at, err)
				}
			}
		}
		if got := FileContent(t, n, f.ID); got != strings.Repeat("x", 20) {
			t.Fatal(got)
		}
		a, b := DirsApart(t, n)
		NewFile(t, n, a, "m", "")
		for try := range 3 { // a rename that happened is not "not found" to its retry
			ctx := replication.WithToken(ctx, replication.Token{Session: session, Seq: 30, Ack: 20, Retry: try > 0})
			if err := n.Rename(ctx, a, "m", b, "m", replication.RenameFlags{}); err != nil {
				t.Fatal(try, err)
			}
		}
	})
}

func TestBucketsAndNames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		_, err := n.CreateBucket(ctx, "box", "x")
		assert.Kind(t, err, object.KindBucketExists)
		for _, bad := range []string{"", "ab", "Upper", "a..b", "-ab", "under_score"} {
			_, err := n.CreateBucket(ctx, bad, "x")
			assert.Kind(t, err, object.KindInvalid)
		}
		_, err = n.Put(ctx, "none", "k", strings.NewReader("x"), replication.PutOptions{Size: 1})
		assert.Kind(t, err, object.KindBucketNotFound)
		MustPut(t, n, "k", nil)
		assert.Kind(t, n.DeleteBucket(ctx, "box"), object.KindNotEmpty)
		if err := n.Delete(ctx, "box", "k", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if err := n.DeleteBucket(ctx, "box"); err != nil {
			t.Fatal(err)
		}
		if list, err := n.Buckets(ctx); err != nil || len(list) != 0 {
			t.Fatal(list, err)
		}
		_, err = n.GetAttr(ctx, object.NewInodeID(999, 1, 0))
		assert.Kind(t, err, object.KindStale)
	})
}

func TestMarkersAndSiblings(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "a", []byte("object"))
		MustPut(t, n, "a/x", []byte("below"))
		if string(MustGet(t, n, "a")) != "object" || string(MustGet(t, n, "a/x")) != "below" {
			t.Fatal("an object beside a directory of its name")
		}
		root := Mkdirs(t, n)
		ino, err := n.Lookup(ctx, root, "a")
		if err != nil || !ino.IsDir() {
			t.Fatal("the mount must see the directory", err)
		}
		_, _, err = n.Create(ctx, root, "a", replication.NewNode{Type: object.TypeRegular}, true)
		assert.Kind(t, err, object.KindExists)
		entries, _, err := n.ReadDir(ctx, root, "", 0, true)
		if err != nil || len(entries) != 1 || !entries[0].Attr.IsDir() {
			t.Fatal(entries, err)
		}
		_, err = n.Stat(ctx, "box", "a/")
		assert.Kind(t, err, object.KindNotFound)
		MustPut(t, n, "a/", nil)
		if err := n.Delete(ctx, "box", "a/x", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(ListKeys(t, n, replication.ListOptions{}), " "); got != "a a/" {
			t.Fatal(got)
		}
		if err := n.Delete(ctx, "box", "a/", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(ListKeys(t, n, replication.ListOptions{}), " "); got != "a" {
			t.Fatal(got)
		}
	})
}

func TestEvents(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		s := n.Subscribe(nil)
		defer s.Close()
		root := Mkdirs(t, n)
		f := NewFile(t, n, root, "f", "x")
		seen := false
		for !seen {
			list, err := s.Next(ctx)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range list {
				seen = seen || e.Kind == replication.EventEntry && e.Dir == root && e.Name == "f" && e.Inode == f.ID
			}
		}
		s2 := n.Subscribe(map[object.PartitionID]uint64{root.Partition(): 0})
		list, err := s2.Next(ctx)
		if err != nil || list[0].Partition != root.Partition() {
			t.Fatal(list, err)
		}
		short, cancel := context.WithCancel(ctx)
		cancel()
		if _, err := n.Subscribe(nil).Next(short); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	})
}

// TestRenameIntoWhatVanished: a path led to a directory that vanished before the
// rename looked into it: the path is walked anew. The client sees no KindStale of
// a directory that it never named by its number.
func TestRenameIntoWhatVanished(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "a", []byte("here"))
		from, err := n.Parts.Paths.Locate(ctx, "box", "a")
		if err != nil {
			t.Fatal(err)
		}
		to, key := from, ""
		for i := 0; to.Dir.Partition() == from.Dir.Partition(); i++ {
			key = fmt.Sprintf("dir%d/b", i)
			MustPut(t, n, key, []byte("there"))
			if to, err = n.Parts.Paths.Locate(ctx, "box", key); err != nil {
				t.Fatal(err)
			}
		}
		file, _, err := n.Parts.Paths.Entries(ctx, from.Dir, "a")
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Delete(ctx, "box", key, replication.Conditions{}); err != nil { // and dir with it
			t.Fatal(err)
		}
		rn := rename.Request{Dir: from.Dir, Name: "a", NewDir: to.Dir, NewName: "b", Via: to.Via}
		if _, err := n.Parts.Rename.MoveFile(ctx, txn.Mutation{}, rn, file); !errors.Is(err, txn.ErrAgain) {
			t.Errorf("into a directory that vanished: %v", err)
		}
		if _, _, err := n.Parts.Paths.EntriesUnder(ctx, to.Via, to.Dir, "b"); !errors.Is(err, txn.ErrAgain) {
			t.Errorf("out of a directory that vanished: %v", err)
		}
		rn.Via = txn.Resolution{} // by number, as a mount names it
		if _, err := n.Parts.Rename.MoveFile(ctx, txn.Mutation{}, rn, file); !object.IsKind(err, object.KindStale) {
			t.Errorf("into a directory by number: %v", err)
		}
		if err := n.RenameObject(ctx, "box", "a", "box", key, replication.RenameFlags{}); err != nil {
			t.Error(err)
		}
		if got := MustGet(t, n, key); string(got) != "here" {
			t.Errorf("%s holds %q", key, got)
		}
	})
}

// TestRenameOfWhatMovedThere: two clients rename a file to the same name of
// another directory. One looked at the old name before the other moved the file and
// at the new one after it: that is no file of two names, of which a rename does
// nothing, and it did not succeed.
func TestRenameOfWhatMovedThere(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		a, b := DirsApart(t, n)
		NewFile(t, n, a, "f", "one")
		seen, _, err := n.Parts.Paths.Entries(ctx, a, "f")
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Rename(ctx, a, "f", b, "g", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		_, err = n.Parts.Rename.MoveFile(ctx, txn.Mutation{}, rename.Request{Dir: a, Name: "f", NewDir: b, NewName: "g"}, seen)
		assert.Kind(t, err, object.KindNotFound)
		// Of a file that has both names, it does nothing.
		g, err := n.Lookup(ctx, b, "g")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.Link(ctx, g.ID, a, "f"); err != nil {
			t.Fatal(err)
		}
		_, err = n.Link(ctx, g.ID, b, "g")
		assert.Kind(t, err, object.KindExists)
		if err := n.Rename(ctx, a, "f", b, "g", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		for dir, name := range map[object.InodeID]string{a: "f", b: "g"} {
			if ino, err := n.Lookup(ctx, dir, name); err != nil || ino.ID != g.ID || ino.Nlink != 2 {
				t.Errorf("%s: %+v, %v", name, ino, err)
			}
		}
	})
}

// TestListIsOneLook: a listing of one directory is one look at it: of a file that is
// renamed to and fro, and replaced by one whose inode lives elsewhere, every listing
// shows one name.
func TestListIsOneLook(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 4)
		a, b := DirsApart(t, n)
		NewFile(t, n, a, "x", "one")
		NewFile(t, n, a, "z", "always")
		stop := make(chan struct{})
		done := make(chan error, 2)
		var moved, replaced atomic.Int64
		go func() {
			var err error
			for i := 0; err == nil; i++ {
				select {
				case <-stop:
					done <- nil
					return
				default:
				}
				from, to := "x", "y"
				if i%2 == 1 {
					from, to = to, from
				}
				err = n.Rename(ctx, a, from, a, to, replication.RenameFlags{})
				moved.Add(1)
			}
			done <- err
		}()
		go func() {
			var err error
			for i := 0; err == nil; i++ {
				select {
				case <-stop:
					done <- nil
					return
				default:
				}
				if _, err = n.CreateWith(ctx, b, "new", replication.NewNode{Mode: 0o600}, strings.NewReader("new"), replication.WriteOptions{Size: 3}); err == nil {
					err = n.Rename(ctx, b, "new", a, "z", replication.RenameFlags{})
					replaced.Add(1)
				}
			}
			done <- err
		}()
		for ; len(done) == 0 && (moved.Load() < 500 || replaced.Load() < 100); time.Sleep(sim.SyncLatency) {
			page, err := n.List(ctx, "box", replication.ListOptions{Prefix: "a/"})
			if err != nil {
				t.Fatal(err)
			}
			var keys []string
			for _, o := range page.Objects {
				keys = append(keys, strings.TrimPrefix(o.Key, "a/"))
			}
			if got := strings.Join(keys, " "); got != " x z" && got != " y z" {
				t.Errorf("a listing shows %q", got)
				break
			}
		}
		close(stop)
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}
