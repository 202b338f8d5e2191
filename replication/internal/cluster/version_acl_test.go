package cluster_test

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// useVersionACLs sets the ACL of a noncurrent version, and removes it under a legal hold.
func useVersionACLs(t *testing.T, n *Node) {
	ctx := t.Context()
	b, err := n.CreateBucket(ctx, "acls", "me")
	Must(t, err)
	Must(t, n.SetVersioning(ctx, "acls", true))
	Must(t, n.SetLocks(ctx, "acls", replication.Retention{}))
	file, _, err := n.Create(ctx, b.Root, "key", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, true)
	Must(t, err)
	WriteAt(t, n, file.ID, 0, []byte("text"))
	Must(t, n.Unlink(ctx, b.Root, "key"))
	id := n.VersionID(b.Root, file)
	want := func(acl string) {
		t.Helper()
		o, err := n.StatVersion(ctx, "acls", "key", id)
		Must(t, err)
		if got := string(o.Inode.Xattrs[namespace.XattrS3ACL]); got != acl {
			t.Errorf("the ACL is %q, want %q", got, acl)
		}
	}
	Must(t, n.SetVersionXattr(ctx, "acls", "key", id, namespace.XattrS3ACL, []byte("public")))
	want("public")
	Must(t, n.RelockVersion(ctx, "acls", "key", id, nil, new(true)))
	Must(t, n.SetVersionXattr(ctx, "acls", "key", id, namespace.XattrS3ACL, nil))
	want("")
}
