package cluster_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/clock"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestDoubtBeforeTheFinishPassesNoLockThatAPeerHasJustSet(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := ReleasedCluster(t, formats.Revisions.Protocol(), 2), t.Context()
		n, peer, ahead := nodes[0], nodes[1], time.Now().Add(time.Hour)
		b, err := n.CreateBucket(ctx, "vault", "me")
		Must(t, errors.Join(err, n.SetVersioning(ctx, "vault", true), n.SetLocks(ctx, "vault", replication.Retention{})))
		put := func(key string) *object.Inode {
			o, err := n.Put(ctx, "vault", key, strings.NewReader("x"), replication.PutOptions{Size: 1})
			Must(t, err)
			return o.Inode
		}
		for key, change := range map[string]func(*object.Inode) error{
			"unlock": func(file *object.Inode) error { return n.Relock(ctx, file.ID, &object.Retention{}, nil) },
			"truncate": func(file *object.Inode) error {
				_, err := n.SetAttr(ctx, file.ID, replication.SetAttr{Size: new(int64)})
				return err
			},
			"delete": func(file *object.Inode) error {
				_, err := n.DeleteVersion(ctx, "vault", "delete", n.VersionID(b.Root, file))
				return err
			},
		} {
			n.Parts.Cluster.Clock.Compare([]clock.Sample{{System: ahead, Best: ahead, Uptime: n.Parts.Cluster.Uptime()}}, 1)
			put(key)
			file := put(key) // new versions and other buckets are still served
			WriteAt(t, n, MustPut(t, n, key, nil).Inode.ID, 0, []byte("x"))
			lock := sync.OnceValue(func() error {
				return peer.Relock(ctx, file.ID, &object.Retention{Mode: object.Compliance, Until: ahead.Add(-time.Minute).UnixNano()}, nil)
			})
			WatchEntries(n, func(_ *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				if err := lock(); err != nil {
					t.Error(err)
				}
				return propose()
			})
			if err := change(file); err == nil || !strings.Contains(err.Error(), "doubts the date") {
				t.Errorf("%s returned %v", key, err)
			}
			n.Parts.Coord.Hooks.Propose.Store(nil)
		}
	})
}

// A key of a split directory and its versions can be in different partitions.
func TestDoubtBeforeTheFinishAllowsNewVersionsInASplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := Members(t, 2, func(_ int, cfg *Config) {
			cfg.Env.Protocol, cfg.Env.UpgradeAfter, cfg.Partitions = formats.Revisions.Protocol(), UpgradeAfter, 2
		})[0], t.Context()
		AwaitReplicas(t, n, 2, 2)
		b, err := n.CreateBucket(ctx, "vault", "me")
		Must(t, errors.Join(err, n.SetVersioning(ctx, "vault", true),
			n.SetLocks(ctx, "vault", replication.Retention{Mode: object.Governance, Days: 1})))
		Must(t, n.Parts.Splitter.Split(ctx, b.Root, []object.PartitionID{1, 2}))
		ahead := time.Now().Add(365 * 24 * time.Hour)
		put := func(key string) *object.Inode {
			o, err := n.Put(ctx, "vault", key, strings.NewReader("x"), replication.PutOptions{Size: 1})
			Must(t, err)
			return o.Inode
		}
		for key := range strings.FieldsSeq("a b c d e f g h") {
			n.Parts.Cluster.Clock.Compare([]clock.Sample{{System: ahead, Best: ahead, Uptime: n.Parts.Cluster.Uptime()}}, 1)
			replaced := n.VersionID(b.Root, put(key))
			put(key)
			if _, err := n.DeleteVersion(ctx, "vault", key, replaced); !object.IsKind(err, object.KindPermission) {
				t.Errorf("deleting the noncurrent version of %s returned %v", key, err)
			}
		}
	})
}
