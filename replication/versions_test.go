package replication

import (
	"bytes"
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
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func versionedNodeInOpenUpgrade(t *testing.T) *Node {
	n := nodeInOpenUpgrade(t)
	_, err := n.CreateBucket(t.Context(), "box", "me")
	must(t, errors.Join(err, n.SetVersioning(t.Context(), "box", true)))
	return n
}

func versionedNode(t *testing.T) *Node {
	t.Helper()
	n := openNode(t, testConfig(t))
	if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	if err := n.SetVersioning(t.Context(), "box", true); err != nil {
		t.Fatal(err)
	}
	return n
}

// versionsOf are the contents of all versions, "KEY BODY", or "KEY!" of a delete marker, the latest of each key first.
func versionsOf(t *testing.T, n *Node, limit int) []string {
	t.Helper()
	return versionsIn(t, n, VersionOptions{Limit: limit})
}

func versionsIn(t *testing.T, n *Node, o VersionOptions) (list []string) {
	t.Helper()
	for {
		page, err := n.Versions(t.Context(), "box", o)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range page.Versions {
			if v.Inode.IsDir() {
				continue
			}
			if v.Marker {
				list = append(list, v.Key+"!")
				continue
			}
			r, err := n.OpenVersion(t.Context(), "box", v.Key, v.ID)
			if err != nil {
				t.Fatalf("%+v: %v", v, err)
			}
			var b bytes.Buffer
			if err := r.WriteRange(t.Context(), &b, 0, r.Inode().Size); err != nil {
				t.Fatal(err)
			}
			r.Close()
			list = append(list, v.Key+" "+b.String())
		}
		if page.Next == "" {
			return list
		}
		if page.Next == o.After && page.NextID == o.AfterID {
			t.Fatalf("the listing does not advance after %q", list)
		}
		o.After, o.AfterID = page.Next, page.NextID
	}
}

func wantVersions(t *testing.T, n *Node, want ...string) {
	t.Helper()
	for _, limit := range []int{1000, 1} {
		if got := versionsOf(t, n, limit); !slices.Equal(got, want) {
			t.Errorf("in pages of %d: %q\nwant %q", limit, got, want)
		}
	}
}

// TestVersionsOfAMount removes and replaces files by their directories, as a mount does: the versions stand under the path
// that a file has at that time.
func TestVersionsOfAMount(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		ctx := t.Context()
		mustPut(t, n, "a/b/f", []byte("1"))
		mustPut(t, n, "a/b/f", []byte("2"))
		dir, err := n.Resolve(ctx, "box", "a/b")
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Unlink(ctx, dir.ID, "f"); err != nil {
			t.Fatal(err)
		}
		wantVersions(t, n, "a/b/f!", "a/b/f 2", "a/b/f 1")
		if err := n.Unlink(ctx, dir.ID, "f"); !object.IsKind(err, object.KindNotFound) {
			t.Errorf("removing it twice: %v", err)
		}
		marker := n.LatestMarker(ctx, "box", "a/b/f")
		if was, err := n.DeleteVersion(ctx, "box", "a/b/f", marker); err != nil || !was {
			t.Errorf("%v, %v", was, err)
		}
		wantVersions(t, n, "a/b/f 2", "a/b/f 1")

		// An editor writes a new file, and renames it over the old one.
		mustPut(t, n, "a/b/new", []byte("3"))
		if err := n.Rename(ctx, dir.ID, "new", dir.ID, "f", RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		wantVersions(t, n, "a/b/f 3", "a/b/f 2", "a/b/f 1")

		// Under another path begins another history.
		if err := n.RenameObject(ctx, "box", "a/b/", "box", "c/", RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		if err := n.Unlink(ctx, dir.ID, "f"); err != nil {
			t.Fatal(err)
		}
		wantVersions(t, n, "a/b/f!", "a/b/f 2", "a/b/f 1", "c/f!", "c/f 3")
		mustPut(t, n, "d", []byte("4"))
		mustPut(t, n, "e", []byte("5"))
		if err := n.RenameObject(ctx, "box", "d", "box", "e", RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		wantVersions(t, n, "a/b/f!", "a/b/f 2", "a/b/f 1", "c/f!", "c/f 3", "e 4", "e 5")
	})
}

// TestVersionsAfterRenames: what comes to a key last is its latest version, however old the file is, and what stood there before is the one before.
func TestVersionsAfterRenames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openNode(t, testConfig(t))
		ctx := t.Context()
		if _, err := n.CreateBucket(ctx, "box", "me"); err != nil {
			t.Fatal(err)
		}
		mustPut(t, n, "a", []byte("a")) // both of before, with the version null
		mustPut(t, n, "b", []byte("b"))
		if err := n.SetVersioning(ctx, "box", true); err != nil {
			t.Fatal(err)
		}
		rename := func(from, to string) {
			t.Helper()
			if err := n.RenameObject(ctx, "box", from, "box", to, RenameFlags{}); err != nil {
				t.Fatal(err)
			}
		}
		rename("b", "a")
		wantVersions(t, n, "a b", "a a", "b!", "b b")
		mustPut(t, n, "g", []byte("older"))
		mustPut(t, n, "a", []byte("newer"))
		rename("g", "a")
		wantVersions(t, n, "a older", "a newer", "a b", "a a", "b!", "b b")
		marker, err := n.DeleteMarked(ctx, "box", "a", Conditions{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.DeleteVersion(ctx, "box", "a", marker); err != nil {
			t.Fatal(err)
		}
		if got := mustGet(t, n, "a"); string(got) != "older" {
			t.Errorf("undeleted: %q", got)
		}
		// Suspended, what has no number is replaced for good, by a rename as well, and everything else is kept.
		if err := n.SetVersioning(ctx, "box", false); err != nil {
			t.Fatal(err)
		}
		mustPut(t, n, "a", []byte("null"))
		mustPut(t, n, "h", []byte("null2"))
		rename("h", "a")
		wantVersions(t, n, "a null2", "a older", "a newer", "a b", "b!", "b b")
	})
}

// TestVersionsOnConditions: a write on a condition replaces once, or not at all.
func TestVersionsOnConditions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		ctx := t.Context()
		put := func(body string, c Conditions) (Object, error) {
			return n.Put(ctx, "box", "k", strings.NewReader(body), PutOptions{Size: int64(len(body)), Cond: c})
		}
		first, err := put("1", Conditions{IfNoneMatch: []string{"*"}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := put("2", Conditions{IfNoneMatch: []string{"*"}}); !object.IsKind(err, object.KindPrecondition) {
			t.Errorf("over an object: %v", err)
		}
		if _, err := put("2", Conditions{IfMatch: []string{first.Inode.ETag()}}); err != nil {
			t.Errorf("over the right one: %v", err)
		}
		if _, err := put("3", Conditions{IfMatch: []string{first.Inode.ETag()}}); !object.IsKind(err, object.KindPrecondition) {
			t.Errorf("over another one: %v", err)
		}
		if err := n.Delete(ctx, "box", "k", Conditions{IfMatch: []string{first.Inode.ETag()}}); !object.IsKind(err, object.KindPrecondition) {
			t.Errorf("deleting another one: %v", err)
		}
		wantVersions(t, n, "k 2", "k 1")
	})
}

// TestVersionsAreHidden looks for them by every way that does not ask for versions.
func TestVersionsAreHidden(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		ctx := t.Context()
		mustPut(t, n, "f", []byte("1"))
		mustPut(t, n, "f", []byte("2"))
		b, err := n.Bucket(ctx, "box")
		if err != nil {
			t.Fatal(err)
		}
		for _, cursor := range []string{"", paths.VersionsDir, "\x00"} {
			if list, _, err := n.ReadDir(ctx, b.Root, cursor, 10, true); err != nil || len(list) != 1 {
				t.Errorf("behind %q: %+v, %v", cursor, list, err)
			}
		}
		for _, o := range []ListOptions{{}, {Prefix: paths.VersionsDir}, {Prefix: paths.VersionsDir + "/"}, {After: paths.VersionsDir}, {After: paths.VersionsDir + "/a"}, {Delimiter: "/"}, {Prefix: "\x00"}} {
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
			"move it":     func() error { return n.Rename(ctx, b.Root, paths.VersionsDir, b.Root, "mine", RenameFlags{}) },
			"unlink it":   func() error { return n.Unlink(ctx, b.Root, paths.VersionsDir) },
		} {
			if f() == nil {
				t.Errorf("one can %s", what)
			}
		}
		wantVersions(t, n, "f 2", "f 1")
		if err := n.Delete(ctx, "box", "f", Conditions{}); err != nil {
			t.Fatal(err)
		}
		if err := n.DeleteBucket(ctx, "box"); !object.IsKind(err, object.KindNotEmpty) {
			t.Errorf("a bucket with versions: %v", err)
		}
		wantVersions(t, n, "f!", "f 2", "f 1")
	})
}

// TestNoVersionIsLost puts, deletes and moves on few keys at the same time: whatever was acknowledged is a version, once.
func TestNoVersionIsLost(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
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
						if _, err := n.DeleteMarked(context.Background(), "box", key, Conditions{}); err != nil {
							t.Errorf("delete: %v", err)
						}
						continue
					}
					if _, err := n.Put(context.Background(), "box", key, strings.NewReader(body), PutOptions{Size: -1}); err != nil {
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
		for _, v := range versionsOf(t, n, 7) {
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
		for o := (VersionOptions{Limit: 5}); ; {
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
		if r := checkAtRest(t, n); len(r.Problems) > 0 || r.Chunks+r.Extents > 0 {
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
		nodes := threeNodes(t)
		ctx := t.Context()
		for i := range 5 {
			bucket := fmt.Sprintf("box%d", i)
			if _, err := nodes[i%3].CreateBucket(ctx, bucket, ""); err != nil {
				t.Fatal(err)
			}
			put := func(n *Node, body string) {
				t.Helper()
				if _, err := n.Put(ctx, bucket, "k", strings.NewReader(body), PutOptions{Size: -1}); err != nil {
					t.Fatal(err)
				}
			}
			put(nodes[0], "1")
			if err := nodes[i%3].SetVersioning(ctx, bucket, true); err != nil {
				t.Fatal(err)
			}
			put(nodes[(i+1)%3], "2")
			if err := nodes[(i+2)%3].Delete(ctx, bucket, "k", Conditions{}); err != nil {
				t.Fatal(err)
			}
			if page, err := nodes[i%3].Versions(ctx, bucket, VersionOptions{}); err != nil || len(page.Versions) != 3 {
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
					if _, _, err := n.Write(UnderKey(ctx, bucket, "k"), o.Inode.ID, 0, strings.NewReader("+"), WriteOptions{Size: 1, Append: true}); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			var sizes []int64
			page, err := nodes[i%3].Versions(ctx, bucket, VersionOptions{})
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
		for _, n := range []*Node{versionedNode(t), versionedNodeInOpenUpgrade(t)} {
			ctx, file := t.Context(), mustPut(t, n, "k", []byte("1")).Inode.ID
			grow := func() {
				_, _, err := n.Write(UnderKey(ctx, "box", "k"), file, 0, strings.NewReader("+"), WriteOptions{Size: 1, Append: true})
				must(t, err)
			}
			grow()
			beforeEntry(n, changesName, func() { grow(); grow() })
			must(t, n.Snap(ctx, file, boxRoot(t, n), "k"))
			wantVersions(t, n, "k 1+++", "k 1++", "k 1+", "k 1")
		}
	})
}

// TestSnap keeps what files had that are written in place, beside everything else that happens to them.
func TestSnap(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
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
			if _, _, err := n.Write(ctx, f.ID, 0, strings.NewReader(body), WriteOptions{Size: int64(len(body)), Truncate: true}); err != nil {
				t.Fatal(err)
			}
		}
		mustPut(t, n, "f", []byte("1"))
		write("f", "", true)
		write("f", "", true)
		wantVersions(t, n, "f 1") // nothing was changed
		write("f", "2", false)
		wantVersions(t, n, "f 2", "f 1")
		// Opened, removed, brought back, and changed.
		write("f", "", true)
		marker, err := n.DeleteMarked(ctx, "box", "f", Conditions{})
		if err != nil {
			t.Fatal(err)
		}
		wantVersions(t, n, "f!", "f 2", "f 1")
		if _, err := n.DeleteVersion(ctx, "box", "f", marker); err != nil {
			t.Fatal(err)
		}
		write("f", "3", false)
		wantVersions(t, n, "f 3", "f 2", "f 1")
		// Opened, renamed, and changed under its new name.
		write("f", "", true)
		if err := n.Rename(ctx, b.Root, "f", b.Root, "g", RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		write("g", "4", false)
		if got := versionsOf(t, n, 1000); !slices.Equal(got[len(got)-2:], []string{"g 4", "g 3"}) {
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
						if _, err := n.Put(context.Background(), "box", "h", strings.NewReader(body), PutOptions{Size: -1}); err != nil {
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
		for _, v := range versionsOf(t, n, 7) {
			delete(want, v)
		}
		if len(want) > 0 {
			t.Errorf("lost: %v", want)
		}
		if r := checkAtRest(t, n); len(r.Problems) > 0 {
			t.Errorf("%+v", r)
		}
	})
}

// TestDeletingAllVersionsAtOnce: in whatever order they go, none comes back for good.
func TestDeletingAllVersionsAtOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		for range 20 {
			mustPut(t, n, "k", []byte("1"))
			mustPut(t, n, "k", []byte("2"))
			if _, err := n.DeleteMarked(t.Context(), "box", "k", Conditions{}); err != nil {
				t.Fatal(err)
			}
			page, err := n.Versions(t.Context(), "box", VersionOptions{})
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
			if got := versionsOf(t, n, 1000); len(got) > 0 {
				t.Fatalf("left: %q", got)
			}
		}
	})
}

// TestVersionsOfChangesInPlace changes objects by their keys: what was before stays, also where several do so at the same time.
func TestVersionsOfChangesInPlace(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		at := func(key string) (context.Context, object.InodeID) {
			t.Helper()
			o, err := n.Stat(t.Context(), "box", key)
			if err != nil {
				t.Fatal(err)
			}
			return UnderKey(t.Context(), "box", key), o.Inode.ID
		}
		write := func(key string, off int64, body string, o WriteOptions) error {
			t.Helper()
			ctx, ino := at(key)
			o.Size = int64(len(body))
			_, _, err := n.Write(ctx, ino, off, strings.NewReader(body), o)
			return err
		}
		set := func(key string, a SetAttr) {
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
		mustPut(t, n, "d/f", nil)
		must(write("d/f", 0, "abc", WriteOptions{Append: true}))
		must(write("d/f", 1, "X", WriteOptions{}))
		must(write("d/f", 2, "", WriteOptions{Truncate: true}))
		size, mode, text := int64(1), uint32(0o600), "text/plain"
		set("d/f", SetAttr{Size: &size})
		want := []string{"d/f a", "d/f aX", "d/f aXc", "d/f abc", "d/f "}
		wantVersions(t, n, want...)

		// What does not happen, and what is no part of a version, leaves none.
		if err := write("d/f", 0, "no", WriteOptions{Cond: Conditions{IfMatch: []string{"other"}}}); !object.IsKind(err, object.KindPrecondition) {
			t.Errorf("a write on a condition that does not hold: %v", err)
		}
		set("d/f", SetAttr{Mode: &mode})
		wantVersions(t, n, want...)

		// Type and metadata are parts of one.
		set("d/f", SetAttr{ContentType: &text})
		set("d/f", SetAttr{Meta: map[string]string{"a": "1"}})
		set("d/f", SetAttr{Meta: map[string]string{}})
		page, err := n.Versions(t.Context(), "box", VersionOptions{})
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
		mustPut(t, n, "log", []byte("0"))
		ctx, ino := at("log")
		var wg sync.WaitGroup
		for range writers {
			wg.Go(func() {
				for range writes {
					if _, _, err := n.Write(ctx, ino, 0, strings.NewReader("+"), WriteOptions{Size: 1, Append: true}); err != nil {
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
		all := versionsOf(t, n, 1000)
		if got := all[len(all)-min(len(all), len(lines)):]; !slices.Equal(got, lines) {
			t.Errorf("%q\nwant %q", got, lines)
		}
		if r := checkAtRest(t, n); len(r.Problems) > 0 {
			t.Errorf("%+v", r)
		}
	})
}

// TestMarkersAndQuotas: delete markers count as files. Who is at the quota can still delete, and adds none by deleting nothing.
func TestMarkersAndQuotas(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		ctx := t.Context()
		b, err := n.Bucket(ctx, "box")
		if err != nil {
			t.Fatal(err)
		}
		remove := func(key string, marked bool, inodes int64) {
			t.Helper()
			marker, err := n.DeleteMarked(ctx, "box", key, Conditions{})
			if (marker != "") != marked || err != nil && !object.IsKind(err, object.KindNotFound) {
				t.Errorf("%s: marker %q, %v", key, marker, err)
			}
			if u, err := n.BucketUsage(ctx, b); err != nil || u.Inodes != inodes {
				t.Errorf("%s: %+v, %v; want %d files", key, u, err, inodes)
			}
		}
		mustPut(t, n, "a", []byte("1"))
		mustPut(t, n, "b", []byte("1"))
		if _, err := n.SetQuota(ctx, "box", Quota{Inodes: 5}); err != nil {
			t.Fatal(err)
		}
		remove("never", true, 4) // with the directory of the versions
		remove("a", true, 5)
		remove("never", false, 5)
		remove("b", true, 6)
		if _, err := n.Put(ctx, "box", "c", strings.NewReader("1"), PutOptions{Size: 1}); !object.IsKind(err, object.KindQuota) {
			t.Errorf("a file more: %v", err)
		}
		wantVersions(t, n, "a!", "a 1", "b!", "b 1", "never!")
		// Neither does who changes an object in place, which keeps what it was.
		if _, err := n.SetQuota(ctx, "box", Quota{Inodes: 8}); err != nil {
			t.Fatal(err)
		}
		c := mustPut(t, n, "c", []byte("1"))
		meta := func(v string) error {
			_, err := n.SetAttr(UnderKey(ctx, "box", "c"), c.Inode.ID, SetAttr{Meta: map[string]string{"n": v}})
			return err
		}
		if err := meta("1"); err != nil {
			t.Error(err)
		}
		assert.Kind(t, meta("2"), object.KindQuota)
	})
}
