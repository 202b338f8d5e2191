package cluster_test

import (
	"errors"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// useNamesInUse uploads below an object and below a mount's file, restores an implicit directory, and keeps two.
func useNamesInUse(t *testing.T, n *Node) {
	ctx := t.Context()
	b, err := n.CreateBucket(ctx, "in-use", "me")
	Must(t, err)
	put := func(key string) error { return PutSize(n, ctx, b.Name, key, 1) }
	Must(t, errors.Join(put("object"), put("object/x"), put("private/x"), put("mounted/x")))
	NewFile(t, n, b.Root, "file", "x")
	if err := put("file/x"); n.Parts.Cluster.Uses(formats.Rules25) {
		assert.Kind(t, err, object.KindNotDirectory)
	}

	_, err = n.CreateSnapshot(ctx, b.Name, "before")
	Must(t, errors.Join(err, put("object/y")))
	_, err = n.RestoreSnapshot(ctx, b.Name, "before", replication.RestoreOptions{NoUndo: true})
	Must(t, err)

	private, err := n.Resolve(ctx, b.Name, "private")
	Must(t, err)
	_, err = n.SetAttr(ctx, private.ID, replication.SetAttr{Mode: new(uint32(0o700))})
	Must(t, err)
	mounted, err := n.Resolve(ctx, b.Name, "mounted")
	Must(t, err)
	Must(t, n.KeepDir(ctx, mounted.ID))
}
