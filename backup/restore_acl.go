package backup

import (
	"context"
	"maps"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An S3 ACL names the root of its bucket, and is void in any other.

// voidACLs keeps the ACLs from admitting anyone before the bucket has the settings that restrict them.
func (t *restoring) voidACLs(ctx context.Context) error {
	if !t.o.Configures {
		return nil
	}
	return t.client.SetXattr(ctx, t.root, policy.OwnershipAttribute, bucketsettings.OwnershipXML(policy.OwnerEnforced), false, false)
}

// rebindACL makes an entry's ACL one of the restored bucket.
func (t *restoring) rebindACL(e *Entry, was api.Bucket) {
	if n := e.Node.Inode; n != nil && t.o.Configures {
		n.Xattrs = policy.SwapRoots(n.Xattrs, object.InodeID(was.Root).String(), t.root.String())
	}
}

// withoutACL returns attributes that are equal whether an ACL was rebound, left void or omitted.
func withoutACL(xattrs map[string][]byte) map[string][]byte {
	xattrs = maps.Clone(xattrs)
	maps.DeleteFunc(xattrs, func(name string, _ []byte) bool { return strings.HasPrefix(name, policy.ListAttribute) })
	return xattrs
}
