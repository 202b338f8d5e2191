package replication

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// sizeAt returns the size of an object in "box", or -1 if there is none.
func sizeAt(t *testing.T, n *Node, key string) (size int64) {
	t.Helper()
	eventually(t, "a read", func() error {
		o, err := n.Stat(t.Context(), "box", key)
		if size = -1; err == nil {
			size = o.Inode.Size
		}
		return types.IgnoreNotFound(err)
	})
	return size
}

func TestReadByKeyInvolvesOnlyItsPartition(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
	must(t, err)
	settled(t, nodes[0])
	const below = "/b/c/d/key"
	change := func(do func(ctx context.Context) error) {
		t.Helper()
		token := newToken()
		eventually(t, "a change", func() error {
			defer func() { token.Retry = true }()
			return do(WithToken(t.Context(), token))
		})
	}
	expect := func(key string, size int64) {
		t.Helper()
		for range 2 { // the first read fills the cache
			for _, n := range nodes {
				if got := sizeAt(t, n, key); got != size {
					t.Fatalf("%s shows %d bytes under %s, want %d", n.cfg.NodeID, got, key, size)
				}
			}
		}
	}
	must(t, putAgain(t, nodes[0], "box", "one"+below, make([]byte, 1)))
	must(t, putAgain(t, nodes[0], "box", "two"+below, make([]byte, 2)))
	expect("one"+below, 1)
	expect("two"+below, 2)

	// Leaders move and background work makes calls, so any one quiet attempt counts.
	eventually(t, "a read without a call", func() error {
		o, err := nodes[0].Stat(t.Context(), "box", "one"+below)
		if err != nil {
			return err
		}
		at := slices.IndexFunc(nodes, func(n *Node) bool { return !n.Leads(object.RootInode) })
		n := nodes[at]
		if !n.Leads(o.Inode.ID) {
			_, err := n.TransferLeadership(t.Context(), o.Inode.ID.Partition(), n.cfg.NodeID, time.Minute)
			return fmt.Errorf("%s does not lead the file's partition: %v", n.cfg.NodeID, err)
		}
		before := n.coord.Access.Calls()
		_, err = n.Stat(t.Context(), "box", "one"+below)
		if calls := n.coord.Access.Calls() - before; err == nil && (calls > 0 || n.Leads(object.RootInode)) {
			err = fmt.Errorf("%s made %d calls", n.cfg.NodeID, calls)
		}
		return err
	})

	// The cached directories keep their files, but get other paths.
	change(func(ctx context.Context) error {
		return nodes[1].RenameObject(ctx, "box", "one/", "box", "two/", RenameFlags{Exchange: true})
	})
	expect("one"+below, 2)
	expect("two"+below, 1)
	change(func(ctx context.Context) error {
		return nodes[2].RenameObject(ctx, "box", "one/b/", "box", "three/b/", RenameFlags{})
	})
	expect("one"+below, -1)
	expect("three"+below, 2)

	// The path gets new directories, without a rename.
	change(func(ctx context.Context) error { return nodes[0].Delete(ctx, "box", "three"+below, Conditions{}) })
	must(t, putAgain(t, nodes[0], "box", "three"+below, make([]byte, 3)))
	expect("three"+below, 3)
}
