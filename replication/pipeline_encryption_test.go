package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkEncrypted returns an error unless a key of the bucket "safe" has this content, all of it encrypted.
func checkEncrypted(t *testing.T, n *Node, key, want string) error {
	cipher, err := n.content.ClusterCipher()
	must(t, err)
	r, err := n.OpenObject(t.Context(), "safe", key)
	must(t, err)
	defer r.Close()
	encrypted, err := content.IsUnder(t.Context(), r, cipher)
	if got := string(readAll(t, r)); err == nil && (!encrypted || got != want) {
		return fmt.Errorf("%s has %q; encrypted: %t", key, got, encrypted)
	}
	return err
}

// The functions below follow useEncryptedArrivals.

func putUnencrypted(t *testing.T, n *Node, key string) object.InodeID {
	o, err := n.Put(t.Context(), "open", key, strings.NewReader("plain"), PutOptions{Size: 5})
	must(t, err)
	return o.Inode.ID
}

func useWritesAcrossAnEncryption(t *testing.T, n *Node) {
	for _, name := range []string{"write", "ranges", "draft"} {
		p := arrangement{T: t, n: n, f: putUnencrypted(t, n, name)}
		beforeEntry(n, func(c *namespace.Command) bool { return c.Splice != nil }, func() {
			must(t, n.RenameObject(t.Context(), "open", name, "safe", name, RenameFlags{}))
		})
		err := resend(t.Context(), newToken(), func(ctx context.Context) error { return overwrites[name](ctx, p) })
		n.coord.Hooks.Propose.Store(nil)
		if err := cmp.Or(err, checkEncrypted(t, n, name, "xlain")); err != nil {
			t.Error(name, err)
		}
	}
}

func useEncryptedTree(t *testing.T, n *Node) {
	putUnencrypted(t, n, "moved/f")
	putUnencrypted(t, n, "moved/sub/f")
	must(t, n.RenameObject(t.Context(), "open", "moved/", "safe", "moved/", RenameFlags{}))
	eventually(t, "the encryption of a directory", func() error {
		return errors.Join(checkEncrypted(t, n, "moved/f", "plain"), checkEncrypted(t, n, "moved/sub/f", "plain"))
	})
}

func returnBeforeRelabeling(t *testing.T, n *Node) {
	ctx, returned := t.Context(), make(chan struct{})
	_, err := n.Put(ctx, "safe", "out/sub/", strings.NewReader(""), PutOptions{})
	must(t, err)
	watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
		if c.Labels != nil && c.Labels.Step != nil {
			<-returned
		}
		return propose()
	})
	err = n.RenameObject(ctx, "safe", "out/", "open", "out/", RenameFlags{})
	putUnencrypted(t, n, "out/sub/f")
	err = errors.Join(err, n.RenameObject(ctx, "open", "out/sub/", "safe", "back/", RenameFlags{}))
	close(returned)
	must(t, err)
	eventually(t, "the encryption of a directory", func() error { return checkEncrypted(t, n, "back/f", "plain") })
}

func refuseArrivals(t *testing.T, n *Node) {
	ctx, file := t.Context(), putUnencrypted(t, n, "refused")
	assert.Kind(t, n.RenameObject(ctx, "open", "refused", "safe", "renamed", RenameFlags{NoReplace: true}), object.KindExists)
	assert.Kind(t, n.LinkObject(ctx, "open", "refused", "safe", "renamed"), object.KindExists)
	must(t, errors.Join(n.SetVersioning(ctx, "safe", true), n.SetLocks(ctx, "safe", Retention{Mode: object.Governance, Days: 1}),
		n.SetMountRetention(ctx, "safe", true)))
	assert.Kind(t, n.LinkObject(ctx, "open", "refused", "safe", "free"), object.KindCrossDevice)
	if attrOf(t, n, file).SSE != nil {
		t.Error("a request that was refused has encrypted its file")
	}
}

func TestEncryptionCoversWhatArrivesAndNothingElse(t *testing.T) {
	for name, use := range map[string]func(*testing.T, *Node){
		"writes": useWritesAcrossAnEncryption, "tree": useEncryptedTree, "refusals": refuseArrivals, "return": returnBeforeRelabeling,
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := openNode(t, configWithKey(t))
				useEncryptedArrivals(t, n)
				use(t, n)
				checkWholeAtRest(t, n)
			})
		})
	}
}
