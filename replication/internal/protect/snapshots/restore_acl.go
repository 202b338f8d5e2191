package snapshots

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unpublished returns src without the grants to everyone that its S3 ACL has, and that of the entry in its
// place lacks; now may be nil. An object that was public by mistake, and has been closed or deleted for that
// reason, must not become public again because its bucket is rolled back.
func (r *restorer) unpublished(src, now *object.Inode) *object.Inode {
	root := r.target.Root.String()
	list := policy.KeptList(src.Xattrs[policy.ListAttribute], root)
	if r.o.Public || r.rollsBack || !list.Public() {
		return src
	}
	var present *policy.List
	if now != nil {
		present = policy.KeptList(now.Xattrs[policy.ListAttribute], root)
	}
	had := len(list.Grants)
	list.Grants = slices.DeleteFunc(list.Grants, func(g policy.Grant) bool {
		return bucketsettings.IsPublicGrant(g) && (present == nil || !slices.Contains(present.Grants, g))
	})
	if len(list.Grants) == had {
		return src
	}
	if r.o.OnKeptPrivate != nil {
		r.o.OnKeptPrivate()
	}
	private := *src
	private.Xattrs = maps.Clone(src.Xattrs)
	delete(private.Xattrs, policy.ListAttribute)
	if len(list.Grants) > 0 {
		private.Xattrs[policy.ListAttribute], _ = json.Marshal(list) // it has only strings
	}
	return &private
}
