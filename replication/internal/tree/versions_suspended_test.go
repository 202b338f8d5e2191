package tree_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Suspending stops new versions. It must not cost one that the bucket has.
func TestChangeInPlaceKeepsAVersionFromBeforeTheSuspension(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		root, byKey, mounted := BoxRoot(t, n), MustPut(t, n, "key", []byte("old")).Inode, MustPut(t, n, "mount", []byte("old")).Inode
		id := n.Parts.Versions.VersionID(root, byKey)
		Must(t, n.SetVersioning(ctx, "box", false))
		if !n.Keeps(mounted) {
			t.Error("a mount would not have the file saved")
		}
		var writers sync.WaitGroup
		for range 3 {
			writers.Go(func() {
				appending := replication.WriteOptions{Size: 1, Append: true}
				_, _, err := n.Write(replication.UnderKey(ctx, "box", "key"), byKey.ID, 0, strings.NewReader("+"), appending)
				if err == nil {
					err = n.Snap(ctx, mounted.ID, root, "mount")
				}
				if err == nil {
					_, _, err = n.Write(ctx, mounted.ID, 0, strings.NewReader("+"), appending)
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		WantVersions(t, n, "key old+++", "key old", "mount old+++", "mount old")
		if saved, err := n.StatVersion(ctx, "box", "key", id); err != nil || saved.Inode.Size != byKey.Size {
			t.Errorf("version %s is %+v, %v", id, saved.Inode, err)
		}
		MustPut(t, n, "key", []byte("new"))
		Must(t, n.Unlink(ctx, root, "mount"))
		WantVersions(t, n, "key new", "key old", "mount!", "mount old")
	})
}

func TestOpenWithoutAWriteCostsNoVersionDuringTheSuspension(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		Must(t, n.SetVersioning(ctx, "box", false))
		MustPut(t, n, "over-null", []byte("null"))
		Must(t, n.SetVersioning(ctx, "box", true))
		root, files := BoxRoot(t, n), map[string]object.InodeID{}
		for _, key := range []string{"alone", "linked", "over-null"} {
			files[key] = MustPut(t, n, key, []byte("old")).Inode.ID
		}
		_, err := n.Link(ctx, files["linked"], root, "link")
		Must(t, err)
		Must(t, n.SetVersioning(ctx, "box", false))
		for key, ino := range files {
			Must(t, n.Snap(ctx, ino, root, key))
		}
		_, err = n.DeleteVersion(ctx, "box", "alone", "null")
		Must(t, err)
		Must(t, n.Unlink(ctx, root, "link"))
		WantVersions(t, n, "alone old", "link!", "link old", "linked old", "over-null old", "over-null null")
	})
}
