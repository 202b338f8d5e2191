package server

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const policyRoute = "/buckets/:bucket/policy"

// policyActions are the S3 actions of policyRoute, by method.
var policyActions = map[string]string{
	http.MethodGet: "s3:GetBucketPolicy", http.MethodPut: "s3:PutBucketPolicy", http.MethodDelete: "s3:DeleteBucketPolicy",
}

func (s bucketAPI) bucketInPath(c *gin.Context) (replication.Bucket, error) {
	name, err := httpx.DecodeName("bucket's name", c.Param("bucket"))
	if err != nil {
		return replication.Bucket{}, err
	}
	return s.bucketStore.Bucket(c.Request.Context(), name)
}

// getPolicy is GET /buckets/:bucket/policy. It returns the policy as it was written.
func (s bucketAPI) getPolicy(c *gin.Context) error {
	b, err := s.bucketInPath(c)
	if err != nil {
		return err
	}
	raw := b.Xattrs[policy.Attribute]
	if len(raw) == 0 {
		return object.Errorf(object.KindNoAttr, "bucket %s has no policy", b.Name)
	}
	return s.sendDocument(c, http.StatusOK, "application/json", raw)
}

// putPolicy is PUT /buckets/:bucket/policy.
func (s bucketAPI) putPolicy(c *gin.Context) error {
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	raw, err := s.readVerified(c, policy.MaxSize)
	if err != nil {
		return err
	}
	b, err := s.bucketInPath(c)
	if err == nil { // again, because the client decides how long its body takes
		err = s.permit(c, auth.Own, policy.Request{Action: policyActions[http.MethodPut], Bucket: b.Name})
	}
	if err != nil {
		return err
	}
	if err := policy.CheckNew(raw, b.Name, b.Xattrs, func() bool { return s.bucketStore.Upgraded(ctx) }); err != nil {
		return err
	}
	if err := s.fileStore.SetXattr(ctx, b.Root, policy.Attribute, raw, false, false); err != nil {
		return object.WithOp(err, "set policy", b.Name, "")
	}
	s.authority.Forget(b.Name)
	return s.noContent(c)
}

// deletePolicy is DELETE /buckets/:bucket/policy.
func (s bucketAPI) deletePolicy(c *gin.Context) error {
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	b, err := s.bucketInPath(c)
	if err != nil {
		return err
	}
	if err := s.fileStore.RemoveXattr(ctx, b.Root, policy.Attribute); err != nil && !object.IsKind(err, object.KindNoAttr) {
		return object.WithOp(err, "delete policy", b.Name, "")
	}
	s.authority.Forget(b.Name)
	return s.noContent(c)
}
