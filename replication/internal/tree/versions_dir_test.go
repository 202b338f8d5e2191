package tree_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// earlierIn are the contents of all earlier versions of a directory's files, "NAME BODY", in pages of a size.
func earlierIn(t *testing.T, n *Node, dir object.InodeID, limit int) (list []string) {
	t.Helper()
	ctx := t.Context()
	for after := ""; ; {
		files, next, err := n.EarlierFiles(ctx, dir, after, limit)
		if err != nil || len(files) > limit {
			t.Fatalf("%d files in a page of %d, %v", len(files), limit, err)
		}
		for _, f := range files {
			for id := ""; ; {
				versions, more, err := n.EarlierVersions(ctx, dir, f.Name, id, limit)
				if err != nil || len(versions) > limit {
					t.Fatalf("%d versions in a page of %d, %v", len(versions), limit, err)
				}
				for _, v := range versions {
					if i, err := n.EarlierVersion(ctx, dir, f.Name, v.Name); err != nil || i.ID != v.Inode {
						t.Errorf("%s of %s: %+v, %v", v.Name, f.Name, i, err)
					}
					r, err := n.OpenInode(ctx, v.Inode)
					if err != nil {
						t.Fatal(err)
					}
					var b bytes.Buffer
					if err := r.WriteRange(ctx, &b, 0, r.Inode().Size); err != nil {
						t.Fatal(err)
					}
					r.Close()
					list = append(list, f.Name+" "+b.String())
				}
				if id = more; id == "" {
					break
				}
			}
		}
		if after = next; after == "" {
			return list
		}
	}
}

// TestEarlierVersionsOfADirectory finds them by the directory's number, under the path that it has now.
func TestEarlierVersionsOfADirectory(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		ctx := t.Context()
		for _, o := range []string{"a/d/f 1", "a/d/f 2", "a/d/f 3", "a/d/f-2 x", "a/d/f-2 y", "a/d/gone 1", "a/d/once 1", "a/d/f/below 1", "a/d/f/below 2", "a/d/sub/g 1", "a/d/sub/g 2", "top 1", "top 2"} {
			key, body, _ := strings.Cut(o, " ")
			MustPut(t, n, key, []byte(body))
		}
		for _, key := range []string{"a/d/gone", "a/d/never"} {
			if _, err := n.DeleteMarked(ctx, "box", key, replication.Conditions{}); err != nil && !object.IsKind(err, object.KindNotFound) {
				t.Fatal(err)
			}
		}
		for range replication.DefaultListLimit { // more than one look at the names takes
			if _, err := n.DeleteMarked(ctx, "box", "a/d/marks", replication.Conditions{}); err != nil && !object.IsKind(err, object.KindNotFound) {
				t.Fatal(err)
			}
		}
		dir, err := n.Resolve(ctx, "box", "a/d")
		if err != nil {
			t.Fatal(err)
		}
		for _, limit := range []int{1, 2, 100} {
			if got, want := earlierIn(t, n, dir.ID, limit), []string{"f 2", "f 1", "f-2 x", "gone 1"}; !slices.Equal(got, want) {
				t.Errorf("in pages of %d: %q, want %q", limit, got, want)
			}
		}
		root, err := n.Resolve(ctx, "box", "")
		if err != nil {
			t.Fatal(err)
		}
		if got := earlierIn(t, n, root.ID, 100); !slices.Equal(got, []string{"top 1"}) {
			t.Errorf("of the bucket itself: %q", got)
		}
		versions, _, err := n.EarlierVersions(ctx, dir.ID, "f", "", 100)
		if err != nil || len(versions) != 2 {
			t.Fatalf("%+v, %v", versions, err)
		}
		for _, id := range []string{"", "null", "x", versions[0].Name[:16] + "d"} {
			if i, err := n.EarlierVersion(ctx, dir.ID, "f", id); !object.IsKind(err, object.KindNotFound) {
				t.Errorf("version %q: %+v, %v", id, i, err)
			}
		}

		if err := n.RenameObject(ctx, "box", "a/", "box", "b/", replication.RenameFlags{}); err != nil { // begins another history
			t.Fatal(err)
		}
		if got := earlierIn(t, n, dir.ID, 100); len(got) > 0 {
			t.Errorf("after the rename: %q", got)
		}
		if _, err := n.CreateBucket(ctx, "plain", "me"); err != nil {
			t.Fatal(err)
		}
		plain, err := n.Resolve(ctx, "plain", "")
		if err != nil {
			t.Fatal(err)
		}
		for _, ino := range []object.InodeID{plain.ID, object.RootInode, versions[0].Inode} {
			_, _, err1 := n.EarlierFiles(ctx, ino, "", 1)
			_, _, err2 := n.EarlierVersions(ctx, ino, "f", "", 1)
			if _, err := n.EarlierVersion(ctx, ino, "f", versions[0].Name); !object.IsKind(err, object.KindNotFound) || !object.IsKind(err1, object.KindNotFound) || !object.IsKind(err2, object.KindNotFound) {
				t.Error(fmt.Sprint(ino), err, err1, err2)
			}
		}
	})
}
