package tree_test

import (
	"errors"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// removeAsBefore23 removes a key as releases before protocol 23 did. Its version is a link, although the file has
// other names, and it gets no marker.
func removeAsBefore23(t *testing.T, n *Node, key string, file *object.Inode) {
	t.Helper()
	ctx, root, mut := t.Context(), BoxRoot(t, n), txn.Mutation{InVersions: true}
	at, err := n.Parts.Versions.Locate(ctx, root, key, versions.NameOf(n.Parts.Cluster.Versioning(root), file))
	Must(t, err)
	_, err = n.Parts.Dentries.WithParents(ctx, mut, &at, n.Parts.Coord.RandomPartition(), func() (*namespace.Result, error) {
		return n.Parts.Dentries.Link(ctx, mut, file.ID, at.Dir, at.Name, txn.Resolution{}, false)
	})
	Must(t, err)
	name, err := n.Parts.Paths.Locate(ctx, "box", key)
	Must(t, err)
	_, err = n.Parts.Dentries.Unlink(ctx, txn.Mutation{}, &name, namespace.Cond{})
	Must(t, err)
}

func TestLinkCountLeavesOutNoncurrentVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, partitions := range []int{1, 4} { // a link is one entry, or mostly a transaction
			cfg, ctx := NewConfig(t), t.Context()
			cfg.Partitions = partitions
			n := OpenNode(t, cfg)
			_, err := n.CreateBucket(ctx, "box", "me")
			Must(t, errors.Join(err, n.SetVersioning(ctx, "box", true)))
			file := MustPut(t, n, "a", []byte("x")).Inode
			version := n.VersionOf(ctx, "box", file)
			want := func(after string, names, links uint32) {
				t.Helper()
				ResolveAll(t, n)
				if i, err := n.GetAttr(ctx, file.ID); err != nil || i.Names() != names || i.Nlink != links {
					t.Fatalf("after %s the file is %+v, %v; want %d names of %d links", after, i, err, names, links)
				}
			}
			Must(t, errors.Join(n.LinkObject(ctx, "box", "a", "box", "d/b"), n.LinkObject(ctx, "box", "a", "box", "c")))
			removeAsBefore23(t, n, "d/b", file)
			want("a delete", 2, 3)
			removeAsBefore23(t, n, "c", file)
			later := MustPut(t, n, "c", []byte("y")).Inode
			want("a replacement", 1, 3)
			_, err = n.DeleteVersion(ctx, "box", "d/b", version)
			Must(t, err)
			want("dropping a version", 1, 2)
			_, err = n.DeleteVersion(ctx, "box", "c", n.VersionOf(ctx, "box", later))
			Must(t, err)
			want("a version became current", 2, 2)
			Must(t, errors.Join(n.Delete(ctx, "box", "a", replication.Conditions{}), n.Delete(ctx, "box", "c", replication.Conditions{})))
			want("deleting all names", 0, 1) // the first deletion has saved a copy
		}
	})
}

func TestRemovedFileCannotBeLinkedThroughItsVersion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		UseNamedLinks(t, VersionedNode(t))
		UseNamedLinks(t, versionedNodeInOpenUpgrade(t))
	})
}

// A file that is linked under its old key is the current version there, and hidden among the older ones.
func TestListingOfVersionsEndsWhenAFileHasReturnedToItsKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		MustPut(t, n, "k", []byte("0"))
		file := MustPut(t, n, "k", []byte("1")).Inode
		Must(t, n.LinkObject(ctx, "box", "k", "box", "other"))
		removeAsBefore23(t, n, "k", file)
		removeAsBefore23(t, n, "k", MustPut(t, n, "k", []byte("2")).Inode)
		_, err := n.Link(ctx, file.ID, BoxRoot(t, n), "k")
		Must(t, err)
		WantVersions(t, n, "k 1", "k 2", "k 0", "other 1")
	})
}

func TestCopyOfAnUnchangedVersionIsNeverListed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		MustPut(t, n, "k", []byte("0"))
		file := MustPut(t, n, "k", []byte("1")).Inode
		root, err := n.Resolve(ctx, "box", "")
		Must(t, err)
		Must(t, n.Snap(ctx, file.ID, root.ID, "k")) // as an open for writing does
		Must(t, n.Unlink(ctx, root.ID, "k"))
		MustPut(t, n, "k", []byte("2"))
		page, err := n.Versions(ctx, "box", replication.VersionOptions{})
		Must(t, err)
		unchanged := page.Versions[2].ID
		page, err = n.Versions(ctx, "box", replication.VersionOptions{After: "k", AfterID: unchanged})
		if Must(t, err); len(page.Versions) != 1 {
			t.Errorf("the last but one version is followed by %+v", page.Versions)
		}
		_, err = n.DeleteVersion(ctx, "box", "k", unchanged)
		Must(t, err)
		WantVersions(t, n, "k 2", "k!", "k 0")
	})
}

func TestRefusedDeletionOfAVersionKeepsItsCopy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		file := MustPut(t, n, "k", []byte("1")).Inode
		root, err := n.Resolve(ctx, "box", "")
		Must(t, errors.Join(err, n.SetLocks(ctx, "box", replication.Retention{})))
		Must(t, n.Snap(ctx, file.ID, root.ID, "k")) // the copy gets the file's first ID
		MustPut(t, n, "k", []byte("2"))
		page, err := n.Versions(ctx, "box", replication.VersionOptions{})
		Must(t, errors.Join(err, n.Relock(ctx, file.ID, nil, new(true))))
		if _, err := n.DeleteVersion(ctx, "box", "k", page.Versions[1].ID); err == nil {
			t.Error("a version under a legal hold was deleted")
		}
		_, err = n.StatVersion(ctx, "box", "k", n.VersionOf(ctx, "box", file))
		Must(t, err)
	})
}
