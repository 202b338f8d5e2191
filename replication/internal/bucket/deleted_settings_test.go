package bucket_test

import (
	"errors"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The node that deletes the bucket fails after it has removed the root.
func TestSettingsGoAfterAnInterruptedDeletion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _, _ := EncryptedNode(t)
		ctx, cluster := t.Context(), n.Parts.Cluster
		for _, name := range []string{"box", "safe"} {
			Must(t, errors.Join(n.SetEncryption(ctx, name, true), n.SetVersioning(ctx, name, true),
				n.SetWebhook(ctx, name, &replication.Webhook{URL: "http://127.0.0.1:1/"})))
		}
		kept, err := n.Bucket(ctx, "safe")
		Must(t, err)
		deleted := BoxRoot(t, n)
		Must(t, n.Parts.Buckets.Rmdir(ctx, txn.Mutation{}, object.RootInode, "box"))

		WaitFor(t, "the end of the settings", func() bool {
			return cluster.Versioning(deleted) == nil && !cluster.Encrypts(deleted) && cluster.Webhook(deleted).Ended != 0
		})
		Must(t, n.Parts.Buckets.EndLeftSettings(ctx))
		if cluster.Versioning(kept.Root) == nil || !cluster.Encrypts(kept.Root) || cluster.Webhook(kept.Root).Ended != 0 {
			t.Errorf("the other bucket has lost a setting: %+v", cluster.State())
		}
	})
}
