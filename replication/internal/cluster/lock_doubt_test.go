package cluster_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/clock"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A key of a split directory and its versions can be in different partitions.
func TestDoubtedDateAllowsNewVersionsInASplitDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := Members(t, 2, func(_ int, cfg *Config) {
			cfg.Partitions = 2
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
