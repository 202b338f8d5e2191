package filetree

import (
	"context"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// setGroup moves a stored file or directory to a group, which gets no permissions yet.
func (t Bucket) setGroup(ctx context.Context, at remote.Location, g localfs.Group) error {
	n, err := t.Client.Attributes(ctx, at.Bucket, at.Key)
	if err == nil && g.Known && n.GID != g.ID {
		_, err = t.Client.SetAttributes(ctx, at.Bucket, at.Key, api.SetAttr{GID: &g.ID, Mode: new(n.Mode & 0o1700)})
	}
	return err
}

// setACLs gives a stored file or directory the ACLs of e, before it gets e's mode. A directory keeps
// its default ACL unless e has one.
func (t Bucket) setACLs(ctx context.Context, at remote.Location, e Entry) error {
	if e.ACLs.Default != "" {
		if err := t.Client.SetObjectXattr(ctx, at.Bucket, at.Key, object.XattrDefaultACL, []byte(e.ACLs.Default)); err != nil {
			return err
		}
	}
	if list := e.ACLs.AccessWith(e.Mode); list != nil {
		if err := t.setGroup(ctx, at, e.Group); err != nil { // the ACL takes effect at once
			return err
		}
		return t.Client.SetObjectXattr(ctx, at.Bucket, at.Key, object.XattrACL, list)
	}
	if !localfs.MaskWidens(e.Mode) {
		return nil
	}
	n, err := t.Client.Attributes(ctx, at.Bucket, at.Key)
	if err != nil || n.Xattrs[object.XattrACL] == nil {
		return err
	}
	// The mask becomes the group's permissions when the ACL goes.
	if n.Mode&0o070 != 0 {
		if _, err := t.Client.SetAttributes(ctx, at.Bucket, at.Key, api.SetAttr{Mode: new(n.Mode &^ 0o070)}); err != nil {
			return err
		}
	}
	return t.Client.RemoveObjectXattr(ctx, at.Bucket, at.Key, object.XattrACL)
}
