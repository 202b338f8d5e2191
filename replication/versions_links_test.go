package replication

import (
	"errors"
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestLinkCountLeavesOutNoncurrentVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, partitions := range []int{1, 4} { // a link is one entry, or mostly a transaction
			cfg, ctx := testConfig(t), t.Context()
			cfg.Partitions, cfg.Env.Protocol = partitions, formats.AutomaticProtocol // later ones save copies of such files
			n := openNode(t, cfg)
			_, err := n.CreateBucket(ctx, "box", "me")
			must(t, errors.Join(err, n.SetVersioning(ctx, "box", true), n.coord.Require(ctx, formats.QueuedConditions)))
			file := mustPut(t, n, "a", []byte("x")).Inode
			version := n.VersionOf(ctx, "box", file)
			want := func(after string, names, links uint32) {
				t.Helper()
				settleAll(t, n)
				if i, err := n.GetAttr(ctx, file.ID); err != nil || i.Names() != names || i.Nlink != links {
					t.Fatalf("after %s the file is %+v, %v; want %d names of %d links", after, i, err, names, links)
				}
			}
			must(t, errors.Join(n.LinkObject(ctx, "box", "a", "box", "d/b"), n.LinkObject(ctx, "box", "a", "box", "c")))
			must(t, n.Delete(ctx, "box", "d/b", Conditions{}))
			want("a delete", 2, 3)
			later := mustPut(t, n, "c", []byte("y")).Inode
			want("a replacement", 1, 3)
			_, err = n.DeleteVersion(ctx, "box", "d/b", version)
			must(t, err)
			want("dropping a version", 1, 2)
			_, err = n.DeleteVersion(ctx, "box", "c", n.VersionOf(ctx, "box", later))
			must(t, err)
			want("a version became current", 2, 2)
			must(t, errors.Join(n.Delete(ctx, "box", "a", Conditions{}), n.Delete(ctx, "box", "c", Conditions{})))
			want("deleting all names", 0, 2)
		}
	})
}

// useVersionLinks saves, drops and promotes versions of a file with links in several directories.
func useVersionLinks(t *testing.T, n *Node) {
	ctx, file := t.Context(), mustPut(t, n, "linked", []byte("x")).Inode
	for i := range 9 {
		key := fmt.Sprintf("links%d/name", i)
		must(t, n.LinkObject(ctx, "box", "linked", "box", key))
		later := mustPut(t, n, key, []byte("y")).Inode
		if i%3 > 0 {
			_, err := n.DeleteVersion(ctx, "box", key, n.VersionOf(ctx, "box", []*object.Inode{file, later}[i%3-1]))
			must(t, err)
		}
	}
	settleAll(t, n)
	saved, links := uint32(3), uint32(7)
	if n.cluster.Uses(formats.VersionEdits) { // which saves copies
		saved, links = 0, 1
	}
	if i, err := n.GetAttr(ctx, file.ID); err != nil || i.Nlink != links || i.VersionLinks != saved {
		t.Fatalf("the file is %+v, %v; want %d versions among %d links", i, err, saved, links)
	}
}

func TestRemovedFileCannotBeLinkedThroughItsVersion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		useNamedLinks(t, versionedNode(t))
		useNamedLinks(t, versionedNodeInOpenUpgrade(t))
	})
}

// useNamedLinks links a file that has versions, by one entry and by a transaction, until it has no name.
func useNamedLinks(t *testing.T, n *Node) {
	ctx, root := t.Context(), boxRoot(t, n)
	file, dirs := mustPut(t, n, "named", []byte("x")).Inode.ID, []object.InodeID{root, dirApartFrom(t, n, "named-apart", root)}
	for _, dir := range dirs {
		_, err := n.Link(ctx, file, dir, "second")
		must(t, errors.Join(err, n.Unlink(ctx, dir, "second")))
	}
	must(t, n.Unlink(ctx, root, "named"))
	for _, dir := range dirs {
		_, err := n.Link(ctx, file, dir, "second")
		assert.Kind(t, err, object.KindStale)
	}
}

// A file that is linked under its old key is the current version there, and hidden among the older ones.
func TestListingOfVersionsEndsWhenAFileHasReturnedToItsKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNodeInOpenUpgrade(t), t.Context()
		mustPut(t, n, "k", []byte("0"))
		file := mustPut(t, n, "k", []byte("1")).Inode
		must(t, n.LinkObject(ctx, "box", "k", "box", "other"))
		mustPut(t, n, "k", []byte("2"))
		root, err := n.Resolve(ctx, "box", "")
		must(t, err)
		must(t, n.Unlink(ctx, root.ID, "k"))
		_, err = n.Link(ctx, file.ID, root.ID, "k")
		must(t, err)
		wantVersions(t, n, "k 1", "k 2", "k 0", "other 1")
	})
}

func TestCopyOfAnUnchangedVersionIsNeverListed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		mustPut(t, n, "k", []byte("0"))
		file := mustPut(t, n, "k", []byte("1")).Inode
		root, err := n.Resolve(ctx, "box", "")
		must(t, err)
		must(t, n.Snap(ctx, file.ID, root.ID, "k")) // as an open for writing does
		must(t, n.Unlink(ctx, root.ID, "k"))
		mustPut(t, n, "k", []byte("2"))
		page, err := n.Versions(ctx, "box", VersionOptions{})
		must(t, err)
		unchanged := page.Versions[2].ID
		page, err = n.Versions(ctx, "box", VersionOptions{After: "k", AfterID: unchanged})
		if must(t, err); len(page.Versions) != 1 {
			t.Errorf("the last but one version is followed by %+v", page.Versions)
		}
		_, err = n.DeleteVersion(ctx, "box", "k", unchanged)
		must(t, err)
		wantVersions(t, n, "k 2", "k!", "k 0")
	})
}

func TestRefusedDeletionOfAVersionKeepsItsCopy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		file := mustPut(t, n, "k", []byte("1")).Inode
		root, err := n.Resolve(ctx, "box", "")
		must(t, errors.Join(err, n.SetLocks(ctx, "box", Retention{})))
		must(t, n.Snap(ctx, file.ID, root.ID, "k")) // the copy gets the file's first ID
		mustPut(t, n, "k", []byte("2"))
		page, err := n.Versions(ctx, "box", VersionOptions{})
		must(t, errors.Join(err, n.Relock(ctx, file.ID, nil, new(true))))
		if _, err := n.DeleteVersion(ctx, "box", "k", page.Versions[1].ID); err == nil {
			t.Error("a version under a legal hold was deleted")
		}
		_, err = n.StatVersion(ctx, "box", "k", n.VersionOf(ctx, "box", file))
		must(t, err)
	})
}
