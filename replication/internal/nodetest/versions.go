package nodetest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// VersionedNode is NewNode with versioning.
func VersionedNode(t *testing.T) *Node {
	t.Helper()
	n := OpenNode(t, NewConfig(t))
	if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	if err := n.SetVersioning(t.Context(), "box", true); err != nil {
		t.Fatal(err)
	}
	return n
}

// VersionsOf are the contents of all versions, "KEY BODY", or "KEY!" of a delete marker, the latest of each key first.
func VersionsOf(t *testing.T, n *Node, limit int) []string {
	t.Helper()
	return versionsIn(t, n, replication.VersionOptions{Limit: limit})
}

func versionsIn(t *testing.T, n *Node, o replication.VersionOptions) (list []string) {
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

// WantVersions compares VersionsOf, in pages of two sizes.
func WantVersions(t *testing.T, n *Node, want ...string) {
	t.Helper()
	for _, limit := range []int{1000, 1} {
		if got := VersionsOf(t, n, limit); !slices.Equal(got, want) {
			t.Errorf("in pages of %d: %q\nwant %q", limit, got, want)
		}
	}
}

// UseVersionLinks saves, drops and promotes versions of a file with links in several directories.
func UseVersionLinks(t *testing.T, n *Node) {
	ctx, file := t.Context(), MustPut(t, n, "linked", []byte("x")).Inode
	for i := range 9 {
		key := fmt.Sprintf("links%d/name", i)
		Must(t, n.LinkObject(ctx, "box", "linked", "box", key))
		later := MustPut(t, n, key, []byte("y")).Inode
		if i%3 > 0 {
			_, err := n.DeleteVersion(ctx, "box", key, n.VersionOf(ctx, "box", []*object.Inode{file, later}[i%3-1]))
			Must(t, err)
		}
	}
	ResolveAll(t, n)
	if i, err := n.GetAttr(ctx, file.ID); err != nil || i.Nlink != 1 || i.VersionLinks != 0 { // its versions are copies
		t.Fatalf("the file is %+v, %v; want one link, which is no version", i, err)
	}
}

// UseNamedLinks links a file that has versions, by one entry and by a transaction, until it has no name.
func UseNamedLinks(t *testing.T, n *Node) {
	ctx, root := t.Context(), BoxRoot(t, n)
	file, dirs := MustPut(t, n, "named", []byte("x")).Inode.ID, []object.InodeID{root, DirApartFrom(t, n, "named-apart", root)}
	for _, dir := range dirs {
		_, err := n.Link(ctx, file, dir, "second")
		Must(t, errors.Join(err, n.Unlink(ctx, dir, "second")))
	}
	Must(t, n.Unlink(ctx, root, "named"))
	for _, dir := range dirs {
		_, err := n.Link(ctx, file, dir, "second")
		assert.Kind(t, err, object.KindStale)
	}
}

// UseMountRetention removes a file that is still written, and one that is under a legal hold.
func UseMountRetention(t *testing.T, n *Node) {
	ctx := t.Context()
	b, err := n.CreateBucket(ctx, "retained", "me")
	Must(t, errors.Join(err, n.SetVersioning(ctx, b.Name, true), n.SetLocks(ctx, b.Name, replication.Retention{Mode: object.Compliance, Days: 1}),
		n.SetMountRetention(ctx, b.Name, true)))
	written, held := NewFile(t, n, b.Root, "written", "1"), NewFile(t, n, b.Root, "held", "2")
	open, err := n.OpenInode(ctx, written.ID)
	Must(t, err)
	defer open.Close()
	Must(t, Arrangement{Node: n, F: written.ID}.Write(replication.WithToken(ctx, NewToken()), 0, "3"))
	written = AttrOf(t, n, written.ID)
	Must(t, errors.Join(n.RelockVersion(ctx, b.Name, "held", n.VersionOf(ctx, b.Name, held), nil, new(true)),
		n.Unlink(ctx, b.Root, "written"), n.Unlink(ctx, b.Root, "held"),
		n.Relock(ctx, held.ID, nil, new(false))))
	WriteAt(t, n, written.ID, 0, []byte("late"))
	for key, file := range map[string]*object.Inode{"written": written, "held": held} {
		_, err = n.DeleteVersion(ctx, b.Name, key, n.VersionOf(ctx, b.Name, file))
		assert.Kind(t, err, object.KindPermission)
	}
}
