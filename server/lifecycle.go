package server

import (
	"context"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lifecycle turns lifecycle rules into the document that a bucket keeps, and back. Package s3 has the one there is, which judges the rules that
// come through S3, too.
type Lifecycle struct {
	Attribute string // of the bucket's root directory, which holds the document
	Write     func([]api.LifecycleRule) ([]byte, error)
	Read      func([]byte) ([]api.LifecycleRule, error)
}

// lifecycleOf is a bucket's rules, and nil for who may not see them. Those that cannot be read are not in force, and so none.
func (s bucketAPI) lifecycleOf(c *gin.Context, b replication.Bucket) []api.LifecycleRule {
	if s.opts.Lifecycle.Read == nil || s.permit(c, auth.Read, policy.Request{Action: "s3:GetLifecycleConfiguration", Bucket: b.Name}) != nil {
		return nil
	}
	raw := b.Xattrs[s.opts.Lifecycle.Attribute]
	if len(raw) == 0 {
		return []api.LifecycleRule{}
	}
	rules, err := s.opts.Lifecycle.Read(raw)
	if err != nil {
		s.log.Warn("a bucket's lifecycle rules cannot be read and are not applied: set them again", "bucket", b.Name, "error", err)
		return []api.LifecycleRule{}
	}
	return rules
}

func (s bucketAPI) setLifecycle(ctx context.Context, bucket string, rules []api.LifecycleRule) error {
	l := s.opts.Lifecycle
	if l.Write == nil {
		return object.Errorf(object.KindNotSupported, "this server was built without lifecycle rules")
	}
	var raw []byte
	var err error
	if len(rules) > 0 {
		if raw, err = l.Write(rules); err != nil {
			return err
		}
	}
	b, err := s.bucketStore.Bucket(ctx, bucket)
	if err != nil {
		return err
	}
	if raw != nil {
		err = s.fileStore.SetXattr(ctx, b.Root, l.Attribute, raw, false, false)
	} else if err = s.fileStore.RemoveXattr(ctx, b.Root, l.Attribute); object.IsKind(err, object.KindNoAttr) {
		err = nil
	}
	s.authority.Forget(bucket)
	return err
}
