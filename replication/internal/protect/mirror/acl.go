package mirror

import (
	"path"

	"github.com/skshohagmiah/bucketdb/internal/policy"
)

// translateACL converts an object's S3 ACL between a site's target and its source, in either direction.
// An ACL names the root of its bucket, and is void in any other.
func translateACL(m *record, a *attributes) {
	if a != nil && m.Origin != "" {
		a.Xattrs = policy.SwapRoots(a.Xattrs, m.Bucket.String(), path.Base(m.Origin))
	}
}
