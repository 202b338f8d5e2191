package buckets

import (
	"context"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// patchBucket is PATCH /buckets/:bucket, which changes one setting.
func (s *Service) patchBucket(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.BucketChange](c, s.IO)
	if err == nil && in.Quota != nil {
		if err = s.Guard.Allow(c, auth.Own, auth.Everything); object.IsKind(err, object.KindPermission) {
			err = object.Errorf(object.KindPermission, "only an administrator can change a quota, because it also limits the bucket's owner: %w", err)
		}
	}
	if err == nil && in.Webhook != nil {
		if err = s.Guard.Allow(c, auth.Own, auth.Everything); object.IsKind(err, object.KindPermission) {
			err = object.Errorf(object.KindPermission, "only an administrator can set a webhook, because the nodes can reach any address in their network: %w", err)
		}
	}
	for action, requested := range map[string]bool{"s3:PutLifecycleConfiguration": in.Lifecycle != nil, "s3:PutEncryptionConfiguration": in.Encryption != nil,
		"s3:PutBucketVersioning": in.Versioning != nil, "s3:PutBucketObjectLockConfiguration": in.MountRetention != nil || in.ObjectLock != nil} {
		if err == nil && requested {
			err = s.Guard.Permit(c, auth.Own, policy.Request{Action: action, Bucket: name})
		}
	}
	var b replication.Bucket
	if err == nil {
		b, err = s.changeBucket(ctx, name, in)
	}
	var out api.Bucket
	if err == nil {
		out, err = s.bucketWithUsage(ctx, b)
		out.Webhook, out.Lifecycle = s.webhookOf(c, b), s.lifecycleOf(c, b)
	}
	if err != nil {
		return object.WithOp(err, "change bucket", name, "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

func (s *Service) changeBucket(ctx context.Context, name string, in api.BucketChange) (b replication.Bucket, err error) {
	changes := 0
	for _, given := range []bool{in.Storage != nil, in.Compression != nil, in.Quota != nil, in.Versioning != nil, in.ObjectLock != nil, in.MountRetention != nil, in.Encryption != nil, in.Webhook != nil, in.Lifecycle != nil} {
		if given {
			changes++
		}
	}
	switch {
	case changes != 1: // each is a change of its own, with the client's one token
		return b, object.Errorf(object.KindInvalid, `a request can change only one setting: give {"storage": …}, {"compression": …}, {"quota": …}, {"versioning": …}, {"object_lock": …}, {"mount_retention": …}, {"encryption": …}, {"webhook": …} or {"lifecycle": …}`)
	case in.Lifecycle != nil:
		err = s.setLifecycle(ctx, name, *in.Lifecycle)
	case in.Webhook != nil:
		err = s.setWebhook(ctx, name, in.Webhook)
	case in.Compression != nil:
		err = s.Node.SetCompression(ctx, name, *in.Compression)
	case in.Encryption != nil:
		err = s.Node.SetEncryption(ctx, name, *in.Encryption)
	case in.ObjectLock != nil:
		err = s.setObjectLock(ctx, name, *in.ObjectLock)
	case in.MountRetention != nil:
		err = s.Node.SetMountRetention(ctx, name, *in.MountRetention)
	case in.Versioning != nil:
		err = s.Node.SetVersioning(ctx, name, *in.Versioning)
	case in.Quota != nil && min(in.Quota.Bytes, in.Quota.Files, in.Quota.SnapshotBytes) < 0:
		return b, object.Errorf(object.KindInvalid, "a quota cannot be negative: omit it, or give 0, for no limit")
	case in.Quota != nil:
		return s.Node.SetQuota(ctx, name, replication.Quota{Bytes: in.Quota.Bytes, Inodes: in.Quota.Files, SnapshotBytes: in.Quota.SnapshotBytes})
	default:
		scheme, err := in.Storage.Scheme()
		if err != nil {
			return b, err
		}
		return s.Node.SetScheme(ctx, name, scheme)
	}
	if err != nil {
		return b, err
	}
	return s.Node.Bucket(ctx, name)
}

func (s *Service) setObjectLock(ctx context.Context, bucket string, in api.ObjectLock) error {
	const maxYears = 100
	mode := map[string]object.RetentionMode{"governance": object.Governance, "compliance": object.Compliance}[in.Mode]
	if in != (api.ObjectLock{}) && (mode == object.NoRetention || min(in.Days, in.Years) != 0 || in.Days == in.Years || in.Days > 365*maxYears || in.Years > maxYears) {
		return object.Errorf(object.KindInvalid, "a default retention has the mode governance or compliance, and either days or years, up to %d years", maxYears)
	}
	return s.Node.SetLocks(ctx, bucket, replication.Retention{Mode: mode, Days: in.Days, Years: in.Years})
}

// webhookOf returns a bucket's webhook without its secrets, or nil unless the caller may set it:
// URLs can contain secrets, too.
func (s *Service) webhookOf(c *gin.Context, b replication.Bucket) *api.Webhook {
	h := s.Node.Webhook(b.Root)
	if h == nil || s.Guard.Allow(c, auth.Own, auth.Everything) != nil {
		return nil
	}
	return &api.Webhook{URL: h.URL, Events: h.Events, Prefix: h.Prefix, Suffix: h.Suffix, Authorized: h.Authorization != "", Signed: len(h.Secret) > 0}
}

func (s *Service) setWebhook(ctx context.Context, bucket string, in *api.Webhook) error {
	if in.URL == "" {
		return s.Node.SetWebhook(ctx, bucket, nil)
	}
	if in.Authorized && in.Authorization == "" || in.Signed && in.Secret == "" { // the client sent back a redacted webhook
		return object.Errorf(object.KindInvalid, "a webhook is replaced as a whole: give its authorization and secret again, or omit \"authorized\" and \"signed\"")
	}
	secret, err := control.ParseWebhookSecret(in.Secret)
	if err != nil {
		return err
	}
	return s.Node.SetWebhook(ctx, bucket, &replication.Webhook{URL: in.URL, Events: in.Events, Prefix: in.Prefix, Suffix: in.Suffix,
		Authorization: in.Authorization, Secret: secret})
}

// lifecycleOf returns a bucket's rules, or nil if the caller may not see them. Unreadable rules are
// not in force, so they count as none.
func (s *Service) lifecycleOf(c *gin.Context, b replication.Bucket) []api.LifecycleRule {
	if s.Lifecycle.Read == nil || s.Guard.Permit(c, auth.Read, policy.Request{Action: "s3:GetLifecycleConfiguration", Bucket: b.Name}) != nil {
		return nil
	}
	raw := b.Xattrs[s.Lifecycle.Attribute]
	if len(raw) == 0 {
		return []api.LifecycleRule{}
	}
	rules, err := s.Lifecycle.Read(raw)
	if err != nil {
		s.Log.Warn("a bucket's lifecycle rules cannot be read and are not applied: set them again", "bucket", b.Name, "error", err)
		return []api.LifecycleRule{}
	}
	return rules
}

func (s *Service) setLifecycle(ctx context.Context, bucket string, rules []api.LifecycleRule) error {
	l := s.Lifecycle
	if l.Write == nil {
		return object.Errorf(object.KindNotSupported, "this server takes no lifecycle rules: the program that embeds it must set server.Options.Lifecycle")
	}
	var raw []byte
	var err error
	if len(rules) > 0 {
		if raw, err = l.Write(rules); err != nil {
			return err
		}
	}
	b, err := s.Node.Bucket(ctx, bucket)
	if err != nil {
		return err
	}
	if raw != nil {
		err = s.Node.SetXattr(ctx, b.Root, l.Attribute, raw, false, false)
	} else if err = s.Node.RemoveXattr(ctx, b.Root, l.Attribute); object.IsKind(err, object.KindNoAttr) {
		err = nil
	}
	s.Forget(bucket)
	return err
}

// LifecycleCodec is server.Lifecycle.
type LifecycleCodec struct {
	Attribute string
	Write     func([]api.LifecycleRule) ([]byte, error)
	Read      func([]byte) ([]api.LifecycleRule, error)
}

func (s *Service) bucketInPath(c *gin.Context) (replication.Bucket, error) {
	name, err := rest.Bucket(c)
	if err != nil {
		return replication.Bucket{}, err
	}
	return s.Node.Bucket(c.Request.Context(), name)
}

// getPolicy is GET /buckets/:bucket/policy. It returns the policy as it was written.
func (s *Service) getPolicy(c *gin.Context, b replication.Bucket) error {
	raw := b.Xattrs[policy.Attribute]
	if len(raw) == 0 {
		return object.Errorf(object.KindNoAttr, "bucket %s has no policy", b.Name)
	}
	return s.IO.SendDocument(c, http.StatusOK, "application/json", raw)
}

// putPolicy is PUT /buckets/:bucket/policy.
func (s *Service) putPolicy(c *gin.Context) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	raw, err := s.IO.ReadVerified(c, policy.MaxSize)
	if err != nil {
		return err
	}
	b, err := s.bucketInPath(c)
	if err == nil { // again, because the client decides how long its body takes
		err = s.Guard.Permit(c, auth.Own, policy.Request{Action: "s3:PutBucketPolicy", Bucket: b.Name})
	}
	if err != nil {
		return err
	}
	if err := policy.CheckNew(raw, b.Name, b.Xattrs, func() bool { return s.Node.Upgraded(ctx) }); err != nil {
		return err
	}
	if err := s.Guard.Authority.AllowPolicy(ctx, rest.Caller(c), b.Owner, raw); err != nil {
		return err
	}
	if err := s.Node.SetXattr(ctx, b.Root, policy.Attribute, raw, false, false); err != nil {
		return object.WithOp(err, "set policy", b.Name, "")
	}
	s.Forget(b.Name)
	return s.IO.NoContent(c, nil)
}

// deletePolicy is DELETE /buckets/:bucket/policy.
func (s *Service) deletePolicy(c *gin.Context) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	b, err := s.bucketInPath(c)
	if err != nil {
		return err
	}
	if err := s.Node.RemoveXattr(ctx, b.Root, policy.Attribute); err != nil && !object.IsKind(err, object.KindNoAttr) {
		return object.WithOp(err, "delete policy", b.Name, "")
	}
	s.Forget(b.Name)
	return s.IO.NoContent(c, nil)
}
