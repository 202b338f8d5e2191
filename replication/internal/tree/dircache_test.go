package tree_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestRequestsByKeyInvolveOnlyTheirPartition(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, nodes[0])
		const below = "/b/c/d/key"
		change := func(do func(ctx context.Context) error) {
			t.Helper()
			token := NewToken()
			Eventually(t, "a change", func() error {
				defer func() { token.Retry = true }()
				return do(replication.WithToken(t.Context(), token))
			})
		}
		expect := func(key string, size int64) {
			t.Helper()
			for range 2 { // the first read fills the cache
				for _, n := range nodes {
					if got := SizeAt(t, n, key); got != size {
						t.Fatalf("%s shows %d bytes under %s, want %d", n.Config.NodeID, got, key, size)
					}
				}
			}
		}
		Must(t, PutResent(t, nodes[0], "box", "one"+below, make([]byte, 1)))
		Must(t, PutResent(t, nodes[0], "box", "two"+below, make([]byte, 2)))
		expect("one"+below, 1)
		expect("two"+below, 2)

		// Leaders move and background work makes calls, so any one quiet attempt counts.
		withoutCall := func(what, neighbor string, do func(ctx context.Context, n *Node) error) {
			t.Helper()
			Eventually(t, what+" without a call", func() error {
				o, err := nodes[0].Stat(t.Context(), "box", neighbor)
				if err != nil {
					return err
				}
				at := slices.IndexFunc(nodes, func(n *Node) bool { return !n.Leads(object.RootInode) })
				n := nodes[at]
				if !n.Leads(o.Inode.ID) {
					_, err := n.TransferLeadership(t.Context(), o.Inode.ID.Partition(), n.Config.NodeID, time.Minute)
					return fmt.Errorf("%s does not lead the file's partition: %v", n.Config.NodeID, err)
				}
				err = do(t.Context(), n) // fills the caches
				before := n.Parts.Coord.Access.Calls()
				err = errors.Join(err, do(t.Context(), n))
				if calls := n.Parts.Coord.Access.Calls() - before; err == nil && (calls > 0 || n.Leads(object.RootInode)) {
					err = fmt.Errorf("%s made %d calls", n.Config.NodeID, calls)
				}
				return err
			})
		}
		withoutCall("a read", "one"+below, func(ctx context.Context, n *Node) error {
			_, err := n.Stat(ctx, "box", "one"+below)
			return err
		})
		withoutCall("a missing key", "one"+below, func(ctx context.Context, n *Node) error {
			if _, err := n.Stat(ctx, "box", "one"+below+"-missing"); !object.IsKind(err, object.KindNotFound) {
				return fmt.Errorf("the error is %v", err)
			}
			return nil
		})
		withoutCall("a put and a delete", "one"+below, func(ctx context.Context, n *Node) error {
			_, err := n.Put(ctx, "box", "one"+below+"-new", strings.NewReader("x"), replication.PutOptions{Size: 1})
			return errors.Join(err, n.Delete(ctx, "box", "one"+below+"-new", replication.Conditions{}))
		})
		withoutCall("a put of a chunk", "one"+below, func(ctx context.Context, n *Node) error {
			_, err := n.Put(ctx, "box", "one"+below+"-new", strings.NewReader(strings.Repeat("x", 20<<10)), replication.PutOptions{Size: 20 << 10})
			return errors.Join(err, n.Delete(ctx, "box", "one"+below+"-new", replication.Conditions{}))
		})
		Must(t, PutResent(t, nodes[0], "box", "top", nil))
		var later object.InodeID // a directory after the listing's prefix, in another partition
		Eventually(t, "a directory in another partition", func() error {
			top, err := nodes[0].Stat(t.Context(), "box", "top")
			if err != nil {
				return err
			}
			dir, err := nodes[0].Put(t.Context(), "box", fmt.Sprintf("u%d/", later), strings.NewReader(""), replication.PutOptions{})
			if err != nil {
				return err
			}
			if later = dir.Inode.ID; later.Partition() == top.Inode.ID.Partition() {
				return errors.New("it is in its parent's")
			}
			return nil
		})
		withoutCall("a listing", "top", func(ctx context.Context, n *Node) error {
			if n.Leads(later) {
				other := nodes[(slices.Index(nodes, n)+1)%len(nodes)]
				_, err := n.TransferLeadership(ctx, later.Partition(), other.Config.NodeID, time.Minute)
				return fmt.Errorf("%s leads the later directory: %v", n.Config.NodeID, err)
			}
			_, err := n.List(ctx, "box", replication.ListOptions{After: "top", Prefix: "top"})
			return err
		})

		// putEverywhere changes a key through each node, which leaves its directory in their caches.
		putEverywhere := func(key string, size int64) {
			t.Helper()
			for _, n := range nodes {
				Must(t, PutResent(t, n, "box", key, make([]byte, size)))
				expect(key, size)
			}
		}
		putEverywhere("one"+below, 1)
		Must(t, PutResent(t, nodes[0], "box", "two"+below+"-only", nil))
		expect("one"+below+"-only", -1)

		// The cached directories keep their files, but get other paths.
		change(func(ctx context.Context) error {
			return nodes[1].RenameObject(ctx, "box", "one/", "box", "two/", replication.RenameFlags{Exchange: true})
		})
		expect("one"+below, 2)
		expect("two"+below, 1)
		expect("one"+below+"-only", 0)
		change(func(ctx context.Context) error {
			return nodes[0].Delete(ctx, "box", "one"+below+"-only", replication.Conditions{})
		})
		change(func(ctx context.Context) error {
			return nodes[2].RenameObject(ctx, "box", "one/b/", "box", "three/b/", replication.RenameFlags{})
		})
		expect("one"+below, -1)
		expect("three"+below, 2)
		putEverywhere("three"+below, 2)

		// The path gets new directories, without a rename.
		change(func(ctx context.Context) error {
			return nodes[0].Delete(ctx, "box", "three"+below, replication.Conditions{})
		})
		Must(t, PutResent(t, nodes[0], "box", "three"+below, make([]byte, 3)))
		expect("three"+below, 3)
		putEverywhere("three"+below, 4)

		// An error that no partition has confirmed may be about another directory.
		Eventually(t, "an unconfirmed location", func() error {
			var seen []bool
			_, _ = nodes[0].Parts.Objects.Paths.ChangeAt(t.Context(), "box", "top", func(p *paths.Location) (*namespace.Result, error) {
				seen = append(seen, p.Unconfirmed)
				return nil, types.ErrNoObject()
			})
			if !slices.Equal(seen, []bool{true, false}) {
				return fmt.Errorf("the locations were unconfirmed: %v", seen)
			}
			return nil
		})

		// The name gets a new bucket.
		for round := range 2 {
			change(func(ctx context.Context) error { _, err := nodes[0].CreateBucket(ctx, "again", "me"); return err })
			Must(t, PutResent(t, nodes[round], "again", "key", nil))
			for _, n := range nodes {
				Must(t, PutResent(t, n, "again", "key", nil))
				Eventually(t, "a listing", func() error {
					page, err := n.List(t.Context(), "again", replication.ListOptions{})
					if err == nil && len(page.Objects) != 1 {
						t.Fatalf("%s lists %d objects", n.Config.NodeID, len(page.Objects))
					}
					return err
				})
			}
			change(func(ctx context.Context) error { return nodes[1].Delete(ctx, "again", "key", replication.Conditions{}) })
			change(func(ctx context.Context) error { return nodes[2].DeleteBucket(ctx, "again") })
		}
	})
}
