package tree_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func returnBeforeRelabeling(t *testing.T, n *Node) {
	ctx, returned := t.Context(), make(chan struct{})
	_, err := n.Put(ctx, "safe", "out/sub/", strings.NewReader(""), replication.PutOptions{})
	Must(t, err)
	WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
		if c.Labels != nil && c.Labels.Step != nil {
			<-returned
		}
		return propose()
	})
	err = n.RenameObject(ctx, "safe", "out/", "open", "out/", replication.RenameFlags{})
	PutUnencrypted(t, n, "out/sub/f")
	err = errors.Join(err, n.RenameObject(ctx, "open", "out/sub/", "safe", "back/", replication.RenameFlags{}))
	close(returned)
	Must(t, err)
	Eventually(t, "the encryption of a directory", func() error { return CheckEncrypted(t, n, "back/f", "plain") })
}

func refuseArrivals(t *testing.T, n *Node) {
	ctx, file := t.Context(), PutUnencrypted(t, n, "refused")
	assert.Kind(t, n.RenameObject(ctx, "open", "refused", "safe", "renamed", replication.RenameFlags{NoReplace: true}), object.KindExists)
	assert.Kind(t, n.LinkObject(ctx, "open", "refused", "safe", "renamed"), object.KindExists)
	Must(t, errors.Join(n.SetVersioning(ctx, "safe", true), n.SetLocks(ctx, "safe", replication.Retention{Mode: object.Governance, Days: 1}),
		n.SetMountRetention(ctx, "safe", true)))
	assert.Kind(t, n.LinkObject(ctx, "open", "refused", "safe", "free"), object.KindCrossDevice)
	if AttrOf(t, n, file).SSE != nil {
		t.Error("a request that was refused has encrypted its file")
	}
}

func TestEncryptionCoversWhatArrivesAndNothingElse(t *testing.T) {
	for name, use := range map[string]func(*testing.T, *Node){
		"writes": UseWritesAcrossAnEncryption, "tree": UseEncryptedTree, "refusals": refuseArrivals, "return": returnBeforeRelabeling,
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := OpenNode(t, ConfigWithKey(t))
				UseEncryptedArrivals(t, n)
				use(t, n)
				CheckWholeAtRest(t, n)
			})
		})
	}
}
