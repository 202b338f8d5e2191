package tree_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func versionedNodeInOpenUpgrade(t *testing.T) *Node {
	n := NodeInOpenUpgrade(t)
	_, err := n.CreateBucket(t.Context(), "box", "me")
	Must(t, errors.Join(err, n.SetVersioning(t.Context(), "box", true)))
	return n
}

// TestVersionsOfAMount removes and replaces files by their directories, as a mount does: the versions stand under the path
// that a file has at that time.
func TestVersionsOfAMount(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		ctx := t.Context()
		MustPut(t, n, "a/b/f", []byte("1"))
		MustPut(t, n, "a/b/f", []byte("2"))
		dir, err := n.Resolve(ctx, "box", "a/b")
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Unlink(ctx, dir.ID, "f"); err != nil {
			t.Fatal(err)
		}
		WantVersions(t, n, "a/b/f!", "a/b/f 2", "a/b/f 1")
		if err := n.Unlink(ctx, dir.ID, "f"); !object.IsKind(err, object.KindNotFound) {
			t.Errorf("removing it twice: %v", err)
		}
		marker := n.LatestMarker(ctx, "box", "a/b/f")
		if was, err := n.DeleteVersion(ctx, "box", "a/b/f", marker); err != nil || !was {
			t.Errorf("%v, %v", was, err)
		}
		WantVersions(t, n, "a/b/f 2", "a/b/f 1")

		// An editor writes a new file, and renames it over the old one.
		MustPut(t, n, "a/b/new", []byte("3"))
		if err := n.Rename(ctx, dir.ID, "new", dir.ID, "f", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		WantVersions(t, n, "a/b/f 3", "a/b/f 2", "a/b/f 1")

		// Under another path begins another history.
		if err := n.RenameObject(ctx, "box", "a/b/", "box", "c/", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		if err := n.Unlink(ctx, dir.ID, "f"); err != nil {
			t.Fatal(err)
		}
		WantVersions(t, n, "a/b/f!", "a/b/f 2", "a/b/f 1", "c/f!", "c/f 3")
		MustPut(t, n, "d", []byte("4"))
		MustPut(t, n, "e", []byte("5"))
		if err := n.RenameObject(ctx, "box", "d", "box", "e", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		WantVersions(t, n, "a/b/f!", "a/b/f 2", "a/b/f 1", "c/f!", "c/f 3", "e 4", "e 5")
	})
}

// TestVersionsAfterRenames: what comes to a key last is its latest version, however old the file is, and what stood there before is the one before.
func TestVersionsAfterRenames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		ctx := t.Context()
		if _, err := n.CreateBucket(ctx, "box", "me"); err != nil {
			t.Fatal(err)
		}
		MustPut(t, n, "a", []byte("a")) // both of before, with the version null
		MustPut(t, n, "b", []byte("b"))
		if err := n.SetVersioning(ctx, "box", true); err != nil {
			t.Fatal(err)
		}
		rename := func(from, to string) {
			t.Helper()
			if err := n.RenameObject(ctx, "box", from, "box", to, replication.RenameFlags{}); err != nil {
				t.Fatal(err)
			}
		}
		rename("b", "a")
		WantVersions(t, n, "a b", "a a", "b!", "b b")
		MustPut(t, n, "g", []byte("older"))
		MustPut(t, n, "a", []byte("newer"))
		rename("g", "a")
		WantVersions(t, n, "a older", "a newer", "a b", "a a", "b!", "b b")
		marker, err := n.DeleteMarked(ctx, "box", "a", replication.Conditions{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.DeleteVersion(ctx, "box", "a", marker); err != nil {
			t.Fatal(err)
		}
		if got := MustGet(t, n, "a"); string(got) != "older" {
			t.Errorf("undeleted: %q", got)
		}
		// Suspended, what has no number is replaced for good, by a rename as well, and everything else is kept.
		if err := n.SetVersioning(ctx, "box", false); err != nil {
			t.Fatal(err)
		}
		MustPut(t, n, "a", []byte("null"))
		MustPut(t, n, "h", []byte("null2"))
		rename("h", "a")
		WantVersions(t, n, "a null2", "a older", "a newer", "a b", "b!", "b b")
	})
}

// TestVersionsOnConditions: a write on a condition replaces once, or not at all.
func TestVersionsOnConditions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		ctx := t.Context()
		put := func(body string, c replication.Conditions) (replication.Object, error) {
			return n.Put(ctx, "box", "k", strings.NewReader(body), replication.PutOptions{Size: int64(len(body)), Cond: c})
		}
		first, err := put("1", replication.Conditions{IfNoneMatch: []string{"*"}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := put("2", replication.Conditions{IfNoneMatch: []string{"*"}}); !object.IsKind(err, object.KindPrecondition) {
			t.Errorf("over an object: %v", err)
		}
		if _, err := put("2", replication.Conditions{IfMatch: []string{first.Inode.ETag()}}); err != nil {
			t.Errorf("over the right one: %v", err)
		}
		if _, err := put("3", replication.Conditions{IfMatch: []string{first.Inode.ETag()}}); !object.IsKind(err, object.KindPrecondition) {
			t.Errorf("over another one: %v", err)
		}
		if err := n.Delete(ctx, "box", "k", replication.Conditions{IfMatch: []string{first.Inode.ETag()}}); !object.IsKind(err, object.KindPrecondition) {
			t.Errorf("deleting another one: %v", err)
		}
		WantVersions(t, n, "k 2", "k 1")
	})
}

// TestVersionsAreHidden looks for them by every way that does not ask for versions.
func TestVersionsAreHidden(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		ctx := t.Context()
		MustPut(t, n, "f", []byte("1"))
		MustPut(t, n, "f", []byte("2"))
		b, err := n.Bucket(ctx, "box")
		if err != nil {
			t.Fatal(err)
		}
		for _, cursor := range []string{"", paths.VersionsDir, "\x00"} {
			if list, _, err := n.ReadDir(ctx, b.Root, cursor, 10, true); err != nil || len(list) != 1 {
				t.Errorf("behind %q: %+v, %v", cursor, list, err)
			}
		}
		for _, o := range []replication.ListOptions{{}, {Prefix: paths.VersionsDir}, {Prefix: paths.VersionsDir + "/"}, {After: paths.VersionsDir}, {After: paths.VersionsDir + "/a"}, {Delimiter: "/"}, {Prefix: "\x00"}} {
			if page, err := n.List(ctx, "box", o); err != nil || len(page.Prefixes) != 0 || len(page.Objects) > 1 || len(page.Objects) == 1 && page.Objects[0].Key != "f" {
				t.Errorf("%+v: %+v, %v", o, page, err)
			}
		}
		old := paths.VersionsDir + "/f\x00" + versions.FormatName(1, versions.KindNumbered)
		for what, f := range map[string]func() error{
			"look it up":  func() error { _, err := n.Lookup(ctx, b.Root, paths.VersionsDir); return err },
			"resolve it":  func() error { _, err := n.Resolve(ctx, "box", paths.VersionsDir); return err },
			"resolve one": func() error { _, err := n.Resolve(ctx, "box", old); return err },
			"get one":     func() error { _, err := n.Stat(ctx, "box", old); return err },
			"remove it":   func() error { return n.Rmdir(ctx, b.Root, paths.VersionsDir) },
			"move it": func() error {
				return n.Rename(ctx, b.Root, paths.VersionsDir, b.Root, "mine", replication.RenameFlags{})
			},
			"unlink it": func() error { return n.Unlink(ctx, b.Root, paths.VersionsDir) },
		} {
			if f() == nil {
				t.Errorf("one can %s", what)
			}
		}
		WantVersions(t, n, "f 2", "f 1")
		if err := n.Delete(ctx, "box", "f", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if err := n.DeleteBucket(ctx, "box"); !object.IsKind(err, object.KindNotEmpty) {
			t.Errorf("a bucket with versions: %v", err)
		}
		WantVersions(t, n, "f!", "f 2", "f 1")
	})
}

// TestNoVersionIsLost puts, deletes and moves on few keys at the same time: whatever was acknowledged is a version, once.
func TestNoVersionIsLost(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		const workers, each, keys = 6, 25, 3
		var mu sync.Mutex
		var want []string
		var wg sync.WaitGroup
		for w := range workers {
			wg.Go(func() {
				rng := rand.New(rand.NewPCG(uint64(w), 1))
				for i := range each {
					key, body := fmt.Sprintf("d%d/k", rng.IntN(keys)), fmt.Sprintf("%d-%d", w, i)
					if rng.IntN(4) == 0 {
						if _, err := n.DeleteMarked(context.Background(), "box", key, replication.Conditions{}); err != nil {
							t.Errorf("delete: %v", err)
						}
						continue
					}
					if _, err := n.Put(context.Background(), "box", key, strings.NewReader(body), replication.PutOptions{Size: -1}); err != nil {
						t.Errorf("put: %v", err)
						continue
					}
					mu.Lock()
					want = append(want, key+" "+body)
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		var got []string
		for _, v := range VersionsOf(t, n, 7) {
			if !strings.HasSuffix(v, "!") {
				got = append(got, v)
			}
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%d versions of %d puts: %q\nwant %q", len(got), len(want), got, want)
		}
		// All of them can be deleted, in any order, and then nothing is left.
		for o := (replication.VersionOptions{Limit: 5}); ; {
			page, err := n.Versions(t.Context(), "box", o)
			if err != nil {
				t.Fatal(err)
			}
			if len(page.Versions) == 0 {
				break
			}
			for _, v := range page.Versions {
				if _, err := n.DeleteVersion(t.Context(), "box", v.Key, v.ID); err != nil {
					t.Fatalf("%+v: %v", v, err)
				}
			}
		}
		if r := CheckAtRest(t, n); len(r.Problems) > 0 || r.Chunks+r.Extents > 0 {
			t.Errorf("%+v", r)
		}
		if err := n.DeleteBucket(t.Context(), "box"); err != nil {
			t.Error(err)
		}
	})
}

// TestVersionsOnThreeNodes: once a node says that a bucket keeps versions, all nodes keep them.
func TestVersionsOnThreeNodes(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		ctx := t.Context()
		for i := range 5 {
			bucket := fmt.Sprintf("box%d", i)
			if _, err := nodes[i%3].CreateBucket(ctx, bucket, ""); err != nil {
				t.Fatal(err)
			}
			put := func(n *Node, body string) {
				t.Helper()
				if _, err := n.Put(ctx, bucket, "k", strings.NewReader(body), replication.PutOptions{Size: -1}); err != nil {
					t.Fatal(err)
				}
			}
			put(nodes[0], "1")
			if err := nodes[i%3].SetVersioning(ctx, bucket, true); err != nil {
				t.Fatal(err)
			}
			put(nodes[(i+1)%3], "2")
			if err := nodes[(i+2)%3].Delete(ctx, bucket, "k", replication.Conditions{}); err != nil {
				t.Fatal(err)
			}
			if page, err := nodes[i%3].Versions(ctx, bucket, replication.VersionOptions{}); err != nil || len(page.Versions) != 3 {
				t.Errorf("%s: %+v, %v", bucket, page, err)
			}
			put(nodes[i%3], "3")
			o, err := nodes[0].Stat(ctx, bucket, "k")
			if err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			for _, n := range nodes { // each change in place keeps what the one before it made
				wg.Go(func() {
					if _, _, err := n.Write(replication.UnderKey(ctx, bucket, "k"), o.Inode.ID, 0, strings.NewReader("+"), replication.WriteOptions{Size: 1, Append: true}); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			var sizes []int64
			page, err := nodes[i%3].Versions(ctx, bucket, replication.VersionOptions{})
			for _, v := range page.Versions[:min(4, len(page.Versions))] {
				sizes = append(sizes, v.Inode.Size)
			}
			if err != nil || !slices.Equal(sizes, []int64{4, 3, 2, 1}) {
				t.Errorf("%s: versions of %v bytes, %v", bucket, sizes, err)
			}
		}
	})
}

// A writer that read a file before others changed it twice must not save that state again, above
// its successor.
func TestOvertakenWriterSavesNoVersion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, n := range []*Node{VersionedNode(t), versionedNodeInOpenUpgrade(t)} {
			ctx, file := t.Context(), MustPut(t, n, "k", []byte("1")).Inode.ID
			grow := func() {
				_, _, err := n.Write(replication.UnderKey(ctx, "box", "k"), file, 0, strings.NewReader("+"), replication.WriteOptions{Size: 1, Append: true})
				Must(t, err)
			}
			grow()
			BeforeEntry(n, ChangesName, func() { grow(); grow() })
			Must(t, n.Snap(ctx, file, BoxRoot(t, n), "k"))
			WantVersions(t, n, "k 1+++", "k 1++", "k 1+", "k 1")
		}
	})
}

// TestSnap keeps what files had that are written in place, beside everything else that happens to them.
func TestSnap(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		ctx := t.Context()
		b, err := n.Bucket(ctx, "box")
		if err != nil {
			t.Fatal(err)
		}
		write := func(name, body string, open bool) {
			t.Helper()
			f, err := n.Lookup(ctx, b.Root, name)
			if err != nil {
				t.Fatal(err)
			}
			if err := n.Snap(ctx, f.ID, b.Root, name); err != nil {
				t.Fatal(err)
			}
			if open {
				return
			}
			if _, _, err := n.Write(ctx, f.ID, 0, strings.NewReader(body), replication.WriteOptions{Size: int64(len(body)), Truncate: true}); err != nil {
				t.Fatal(err)
			}
		}
		MustPut(t, n, "f", []byte("1"))
		write("f", "", true)
		write("f", "", true)
		WantVersions(t, n, "f 1") // nothing was changed
		write("f", "2", false)
		WantVersions(t, n, "f 2", "f 1")
		// Opened, removed, brought back, and changed.
		write("f", "", true)
		marker, err := n.DeleteMarked(ctx, "box", "f", replication.Conditions{})
		if err != nil {
			t.Fatal(err)
		}
		WantVersions(t, n, "f!", "f 2", "f 1")
		if _, err := n.DeleteVersion(ctx, "box", "f", marker); err != nil {
			t.Fatal(err)
		}
		write("f", "3", false)
		WantVersions(t, n, "f 3", "f 2", "f 1")
		// Opened, renamed, and changed under its new name.
		write("f", "", true)
		if err := n.Rename(ctx, b.Root, "f", b.Root, "g", replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		write("g", "4", false)
		if got := VersionsOf(t, n, 1000); !slices.Equal(got[len(got)-2:], []string{"g 4", "g 3"}) {
			t.Errorf("%q", got)
		}

		// Several open it, write it and replace it at the same time: whatever was put whole is there.
		var wg sync.WaitGroup
		var mu sync.Mutex
		want := map[string]bool{}
		for w := range 6 {
			wg.Go(func() {
				for i := range 15 {
					body := fmt.Sprintf("%d-%d", w, i)
					if w%2 == 0 {
						if _, err := n.Put(context.Background(), "box", "h", strings.NewReader(body), replication.PutOptions{Size: -1}); err != nil {
							t.Error(err)
						}
						mu.Lock()
						want["h "+body] = true
						mu.Unlock()
						continue
					}
					if f, err := n.Lookup(context.Background(), b.Root, "h"); err == nil {
						if err := n.Snap(context.Background(), f.ID, b.Root, "h"); err != nil {
							t.Errorf("snap: %v", err)
						}
					}
				}
			})
		}
		wg.Wait()
		for _, v := range VersionsOf(t, n, 7) {
			delete(want, v)
		}
		if len(want) > 0 {
			t.Errorf("lost: %v", want)
		}
		if r := CheckAtRest(t, n); len(r.Problems) > 0 {
			t.Errorf("%+v", r)
		}
	})
}

// TestDeletingAllVersionsAtOnce: in whatever order they go, none comes back for good.
func TestDeletingAllVersionsAtOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		for range 20 {
			MustPut(t, n, "k", []byte("1"))
			MustPut(t, n, "k", []byte("2"))
			if _, err := n.DeleteMarked(t.Context(), "box", "k", replication.Conditions{}); err != nil {
				t.Fatal(err)
			}
			page, err := n.Versions(t.Context(), "box", replication.VersionOptions{})
			if err != nil || len(page.Versions) != 3 {
				t.Fatalf("%+v, %v", page, err)
			}
			var wg sync.WaitGroup
			for _, v := range page.Versions {
				wg.Go(func() {
					if _, err := n.DeleteVersion(context.Background(), "box", v.Key, v.ID); err != nil {
						t.Errorf("%+v: %v", v, err)
					}
				})
			}
			wg.Wait()
			if got := VersionsOf(t, n, 1000); len(got) > 0 {
				t.Fatalf("left: %q", got)
			}
		}
	})
}

// TestVersionsOfChangesInPlace changes objects by their keys: what was before stays, also where several do so at the same time.
func TestVersionsOfChangesInPlace(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		at := func(key string) (context.Context, object.InodeID) {
			t.Helper()
			o, err := n.Stat(t.Context(), "box", key)
			if err != nil {
				t.Fatal(err)
			}
			return replication.UnderKey(t.Context(), "box", key), o.Inode.ID
		}
		write := func(key string, off int64, body string, o replication.WriteOptions) error {
			t.Helper()
			ctx, ino := at(key)
			o.Size = int64(len(body))
			_, _, err := n.Write(ctx, ino, off, strings.NewReader(body), o)
			return err
		}
		set := func(key string, a replication.SetAttr) {
			t.Helper()
			ctx, ino := at(key)
			if _, err := n.SetAttr(ctx, ino, a); err != nil {
				t.Fatal(err)
			}
		}
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		MustPut(t, n, "d/f", nil)
		must(write("d/f", 0, "abc", replication.WriteOptions{Append: true}))
		must(write("d/f", 1, "X", replication.WriteOptions{}))
		must(write("d/f", 2, "", replication.WriteOptions{Truncate: true}))
		size, mode, text := int64(1), uint32(0o600), "text/plain"
		set("d/f", replication.SetAttr{Size: &size})
		want := []string{"d/f a", "d/f aX", "d/f aXc", "d/f abc", "d/f "}
		WantVersions(t, n, want...)

		// What does not happen, and what is no part of a version, leaves none.
		if err := write("d/f", 0, "no", replication.WriteOptions{Cond: replication.Conditions{IfMatch: []string{"other"}}}); !object.IsKind(err, object.KindPrecondition) {
			t.Errorf("a write on a condition that does not hold: %v", err)
		}
		set("d/f", replication.SetAttr{Mode: &mode})
		WantVersions(t, n, want...)

		// Type and metadata are parts of one.
		set("d/f", replication.SetAttr{ContentType: &text})
		set("d/f", replication.SetAttr{Meta: map[string]string{"a": "1"}})
		set("d/f", replication.SetAttr{Meta: map[string]string{}})
		page, err := n.Versions(t.Context(), "box", replication.VersionOptions{})
		must(err)
		var got []string
		for _, v := range page.Versions {
			if v.Key == "d/f" {
				got = append(got, v.Inode.ContentType+v.Inode.Meta["a"])
			}
		}
		if want := []string{"text/plain", "text/plain1", "text/plain", "", "", "", "", ""}; !slices.Equal(got, want) {
			t.Errorf("types and metadata %q, want %q", got, want)
		}

		const writers, writes = 4, 5
		MustPut(t, n, "log", []byte("0"))
		ctx, ino := at("log")
		var wg sync.WaitGroup
		for range writers {
			wg.Go(func() {
				for range writes {
					if _, _, err := n.Write(ctx, ino, 0, strings.NewReader("+"), replication.WriteOptions{Size: 1, Append: true}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		var lines []string
		for i := writers * writes; i >= 0; i-- {
			lines = append(lines, "log 0"+strings.Repeat("+", i))
		}
		all := VersionsOf(t, n, 1000)
		if got := all[len(all)-min(len(all), len(lines)):]; !slices.Equal(got, lines) {
			t.Errorf("%q\nwant %q", got, lines)
		}
		if r := CheckAtRest(t, n); len(r.Problems) > 0 {
			t.Errorf("%+v", r)
		}
	})
}

// TestMarkersAndQuotas: delete markers count as files. Who is at the quota can still delete, and adds none by deleting nothing.
func TestMarkersAndQuotas(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		ctx := t.Context()
		b, err := n.Bucket(ctx, "box")
		if err != nil {
			t.Fatal(err)
		}
		remove := func(key string, marked bool, inodes int64) {
			t.Helper()
			marker, err := n.DeleteMarked(ctx, "box", key, replication.Conditions{})
			if (marker != "") != marked || err != nil && !object.IsKind(err, object.KindNotFound) {
				t.Errorf("%s: marker %q, %v", key, marker, err)
			}
			if u, err := n.BucketUsage(ctx, b); err != nil || u.Inodes != inodes {
				t.Errorf("%s: %+v, %v; want %d files", key, u, err, inodes)
			}
		}
		MustPut(t, n, "a", []byte("1"))
		MustPut(t, n, "b", []byte("1"))
		if _, err := n.SetQuota(ctx, "box", replication.Quota{Inodes: 5}); err != nil {
			t.Fatal(err)
		}
		remove("never", true, 4) // with the directory of the versions
		remove("a", true, 5)
		remove("never", false, 5)
		remove("b", true, 6)
		if _, err := n.Put(ctx, "box", "c", strings.NewReader("1"), replication.PutOptions{Size: 1}); !object.IsKind(err, object.KindQuota) {
			t.Errorf("a file more: %v", err)
		}
		WantVersions(t, n, "a!", "a 1", "b!", "b 1", "never!")
		// Neither does who changes an object in place, which keeps what it was.
		if _, err := n.SetQuota(ctx, "box", replication.Quota{Inodes: 8}); err != nil {
			t.Fatal(err)
		}
		c := MustPut(t, n, "c", []byte("1"))
		meta := func(v string) error {
			_, err := n.SetAttr(replication.UnderKey(ctx, "box", "c"), c.Inode.ID, replication.SetAttr{Meta: map[string]string{"n": v}})
			return err
		}
		if err := meta("1"); err != nil {
			t.Error(err)
		}
		assert.Kind(t, meta("2"), object.KindQuota)
	})
}
