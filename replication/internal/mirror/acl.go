package mirror

import (
	"encoding/json"
	"maps"
	"path"

	"github.com/skshohagmiah/bucketdb/server/auth/policy"
)

// translateACL converts an object's S3 ACL between a site's target and its source, in either direction.
// An ACL names the root of its bucket, and is void in any other.
func translateACL(m *record, a *attributes) {
	if a == nil || m.Origin == "" {
		return
	}
	roots := [2]string{m.Bucket.String(), path.Base(m.Origin)}
	for i, root := range roots {
		if l := policy.KeptList(a.Xattrs[policy.ListAttribute], root); l != nil {
			l.Bucket, a.Xattrs = roots[1-i], maps.Clone(a.Xattrs)
			a.Xattrs[policy.ListAttribute], _ = json.Marshal(l) // it has only strings
			return
		}
	}
}
