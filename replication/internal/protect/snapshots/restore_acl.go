package snapshots

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unpublished returns src without what would make it more public than the entry that has its key; now may be
// nil. An object that was public by mistake, and has been closed or deleted for that reason, must not become
// public again because its bucket is rolled back.
func (r *restorer) unpublished(key string, src, now *object.Inode) *object.Inode {
	if r.o.Public || r.rollsBack {
		return src
	}
	var present map[string][]byte
	if now != nil {
		present = now.Xattrs
	}
	private := src
	if acl, changed := r.withoutNewPublicGrants(src.Xattrs[policy.ListAttribute], present[policy.ListAttribute]); changed {
		private = withXattr(private, policy.ListAttribute, acl)
	}
	publicACL := policy.KeptList(private.Xattrs[policy.ListAttribute], r.target.Root.String()).Public()
	if r.policy.PublishesByTags(key, present[object.XattrTags], src.Xattrs[object.XattrTags], publicACL) {
		private = withXattr(private, object.XattrTags, present[object.XattrTags])
	}
	if private != src && r.o.OnKeptPrivate != nil {
		r.o.OnKeptPrivate()
	}
	return private
}

// withoutNewPublicGrants returns a stored S3 ACL without the grants to everyone that the present one lacks.
func (r *restorer) withoutNewPublicGrants(acl, presentACL []byte) (_ []byte, changed bool) {
	root := r.target.Root.String()
	list := policy.KeptList(acl, root)
	if !list.Public() {
		return acl, false
	}
	present, had := policy.KeptList(presentACL, root), len(list.Grants)
	list.Grants = slices.DeleteFunc(list.Grants, func(g policy.Grant) bool {
		return bucketsettings.IsPublicGrant(g) && (present == nil || !slices.Contains(present.Grants, g))
	})
	if len(list.Grants) == 0 {
		return nil, true
	}
	acl, _ = json.Marshal(list) // it has only strings
	return acl, len(list.Grants) < had
}

// withXattr returns a copy of n with the attribute, or without it if value is nil.
func withXattr(n *object.Inode, name string, value []byte) *object.Inode {
	changed := *n
	changed.Xattrs = map[string][]byte{}
	maps.Copy(changed.Xattrs, n.Xattrs)
	changed.Xattrs[name] = value
	if value == nil {
		delete(changed.Xattrs, name)
	}
	return &changed
}
