package bucket_test

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node that was silent during a change of settings must not act on the old ones.
func TestNodeWithStaleSettingsChangesNoObject(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		AwaitThreeReplicas(t, nodes[0])
		var root object.InodeID
		token := NewToken()
		Eventually(t, "the bucket", func() error {
			b, err := nodes[0].CreateBucket(replication.WithToken(t.Context(), token), "box", "me")
			root, token.Retry = b.Root, true
			return err
		})
		at := slices.IndexFunc(nodes, func(n *Node) bool { return !n.Leads(object.RootInode) })
		stale, informed := nodes[at], nodes[(at+1)%3]
		for _, key := range []string{"key", "source"} {
			Must(t, PutResent(t, stale, "box", key, []byte("first")))
		}
		var file object.InodeID
		Eventually(t, "the file", func() error {
			o, err := stale.Stat(t.Context(), "box", "key")
			if err == nil {
				file = o.Inode.ID
			}
			return err
		})

		stale.Parts.Adopting.Lock()
		catchUp := sync.OnceFunc(stale.Parts.Adopting.Unlock)
		defer catchUp()
		enable := &control.SetVersioning{Bucket: root, Enabled: true, Now: time.Now().UnixNano()}
		Eventually(t, "versioning", func() error {
			return informed.Parts.Coord.Administer(t.Context(), txn.Mutation{}, "test", &control.Command{SetVersioning: enable})
		})
		Eventually(t, "the announcement", func() error { return informed.Parts.Coord.AnnounceSettings(t.Context()) })
		WaitFor(t, "the lease to end", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			return stale.Parts.Coord.ConfirmSettings(ctx) != nil
		})

		put := func(size int) func(context.Context) error {
			return func(ctx context.Context) error {
				_, err := stale.Put(ctx, "box", "key", bytes.NewReader(make([]byte, size)), replication.PutOptions{Size: int64(size)})
				return err
			}
		}
		for name, change := range map[string]func(context.Context) error{
			"small put": put(1),
			"large put": put(object.MaxInline + 1),
			"delete":    func(ctx context.Context) error { return stale.Delete(ctx, "box", "key", replication.Conditions{}) },
			"unlink":    func(ctx context.Context) error { return stale.Unlink(ctx, root, "key") },
			"queued unlink": func(ctx context.Context) error {
				return UnlinkQueued(ctx, stale, root, "key", &object.Inode{ID: file, Change: file.Born()})
			},
			"write": func(ctx context.Context) error {
				_, _, err := stale.Write(ctx, file, 0, strings.NewReader("in place"), replication.WriteOptions{Size: 8})
				return err
			},
			"mkdir": func(ctx context.Context) error {
				_, _, err := stale.Create(ctx, root, "dir", replication.NewNode{Type: object.TypeDirectory}, true)
				return err
			},
			"rename by inode ID": func(ctx context.Context) error {
				return stale.Rename(ctx, root, "source", root, "other", replication.RenameFlags{NoReplace: true})
			},
			"choice of a cipher": func(ctx context.Context) error {
				_, err := stale.Parts.Objects.Encryption.ForObject(ctx, "box", nil)
				return err
			},
			"rename": func(ctx context.Context) error {
				return stale.RenameObject(ctx, "box", "source", "box", "key", replication.RenameFlags{})
			},
			"copy": func(ctx context.Context) error {
				_, err := stale.Copy(ctx, "box", "source", "box", "key", replication.CopyOptions{})
				return err
			},
		} {
			WaitFor(t, "the refusal of a "+name, func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				err := change(ctx)
				if err == nil {
					t.Fatalf("a %s succeeded without the bucket's settings", name)
				}
				return strings.Contains(err.Error(), "cannot confirm the bucket settings")
			})
		}
		if size := SizeAt(t, informed, "key"); size != int64(len("first")) {
			t.Errorf("the object has %d bytes after changes that were refused", size)
		}

		catchUp()
		Must(t, PutResent(t, stale, "box", "key", []byte("second")))
		if enabled, _ := stale.VersioningOf(root); !enabled {
			t.Error("the node changed a key before it adopted the settings")
		}
	})
}

func TestChangeOfSettingsOutlastsTheLeaseOfASilentNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		WaitFor(t, "a map of all nodes", func() bool { return len(nodes[0].Parts.Cluster.State().Nodes) == len(nodes) })
		Must(t, nodes[2].Close())
		began := time.Now()
		Must(t, nodes[0].Parts.Buckets.Peers.AwaitSettings(t.Context()))
		if took := time.Since(began); took < types.SettingsLease {
			t.Errorf("the wait ended after %v, within the lease", took)
		}
	})
}
