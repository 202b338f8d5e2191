package buckets

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// patchBucket is PATCH /buckets/:bucket, which changes one setting.
func (s *Service) patchBucket(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.BucketChange](c, s.IO)
	settings := slices.DeleteFunc(bucketsettings.All(), func(s bucketsettings.Setting) bool { return !s.InPatch(in) })
	for _, setting := range settings {
		if err == nil {
			err = s.authorize(c, name, setting.About())
		}
	}
	if err == nil && len(settings) != 1 { // each is a change of its own, with the client's one token
		err = errNotOneSetting()
	}
	if err == nil && in.Webhook != nil {
		err = s.restoreSecrets(ctx, name, in.Webhook)
	}
	var b replication.Bucket
	if err == nil {
		b, err = s.changeBucket(ctx, name, settings[0], in)
	}
	var out api.Bucket
	if err == nil {
		out, err = s.bucketWithUsage(ctx, b)
		out.Webhook, out.Lifecycle = s.webhookOf(c, b), s.lifecycleOf(c, b)
	}
	if err != nil {
		err = object.WithOp(err, "change bucket", name, "")
		if object.IsKind(err, object.KindConflict) && in.Versioning != nil && !*in.Versioning { // no retry would help
			return rest.WithHint(err, "object lock is permanent; a lifecycle rule can expire the versions that it no longer protects")
		}
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// authorize checks what a setting needs beyond the owner's role.
func (s *Service) authorize(c *gin.Context, bucket string, setting bucketsettings.Facts) (err error) {
	if setting.AdminOnly != "" {
		if err = s.Guard.Allow(c, auth.Own, auth.Everything); object.IsKind(err, object.KindPermission) {
			return object.Errorf(object.KindPermission, "%s: %w", setting.AdminOnly, err)
		}
	}
	if err != nil || setting.Action == "" {
		return err
	}
	return s.Guard.Permit(c, auth.Own, policy.Request{Action: setting.Action, Bucket: bucket})
}

func errNotOneSetting() error {
	var choices []string
	for _, s := range bucketsettings.All() {
		if field := s.About().PatchField; field != "" {
			choices = append(choices, `{"`+field+`": …}`)
		}
	}
	return object.Errorf(object.KindInvalid, "a request can change only one setting: give one of %s", strings.Join(choices, ", "))
}

func (s *Service) changeBucket(ctx context.Context, name string, setting bucketsettings.Setting, in api.BucketChange) (replication.Bucket, error) {
	p := &patcher{Setters: s.Node, service: s}
	if err := setting.Patch(ctx, p, name, in); err != nil || p.changed.Root != 0 {
		return p.changed, err
	}
	return s.Node.Bucket(ctx, name)
}

// patcher is the bucketsettings.Node of one request.
type patcher struct {
	bucketsettings.Setters
	service *Service
	changed replication.Bucket // if the change has returned that
}

func (p *patcher) SetScheme(ctx context.Context, bucket string, scheme object.Scheme) (err error) {
	p.changed, err = p.service.Node.SetScheme(ctx, bucket, scheme)
	return err
}

func (p *patcher) SetQuota(ctx context.Context, bucket string, q api.Quota) (err error) {
	p.changed, err = p.service.Node.SetQuota(ctx, bucket, replication.Quota{Bytes: q.Bytes, Inodes: q.Files, SnapshotBytes: q.SnapshotBytes})
	return err
}

func (p *patcher) SetLifecycle(ctx context.Context, bucket string, rules api.LifecycleRules) error {
	return p.service.setLifecycle(ctx, bucket, rules)
}

// webhookOf returns a bucket's webhook without its secrets, or nil unless the caller may set it:
// URLs can contain secrets, too.
func (s *Service) webhookOf(c *gin.Context, b replication.Bucket) *api.Webhook {
	h := s.Node.Webhook(b.Root)
	if h == nil || s.Guard.Allow(c, auth.Own, auth.Everything) != nil {
		return nil
	}
	return &api.Webhook{URL: h.URL, Off: h.Off, Events: h.Events, Prefix: h.Prefix, Suffix: h.Suffix,
		Authorized: h.Authorization != "", Signed: len(h.Secret) > 0}
}

// restoreSecrets completes a webhook that a client sends back as webhookOf has shown it. No secret passes to another URL.
func (s *Service) restoreSecrets(ctx context.Context, bucket string, in *api.Webhook) error {
	b, err := s.Node.Bucket(ctx, bucket)
	if err != nil {
		return err
	}
	if h := s.Node.Webhook(b.Root); h != nil && h.URL == in.URL {
		if in.Authorized {
			in.Authorization = cmp.Or(in.Authorization, h.Authorization)
		}
		if in.Signed {
			in.Secret = cmp.Or(in.Secret, base64.StdEncoding.EncodeToString(h.Secret))
		}
	}
	return nil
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

// encodeLifecycle returns the stored form of some rules, or nil for none.
func (s *Service) encodeLifecycle(rules []api.LifecycleRule) ([]byte, error) {
	switch {
	case s.Lifecycle.Write == nil:
		return nil, object.Errorf(object.KindNotSupported, "this server takes no lifecycle rules: the program that embeds it must set server.Options.Lifecycle")
	case len(rules) == 0:
		return nil, nil
	}
	return s.Lifecycle.Write(rules)
}

func (s *Service) setLifecycle(ctx context.Context, bucket string, rules []api.LifecycleRule) error {
	l := s.Lifecycle
	raw, err := s.encodeLifecycle(rules)
	if err != nil {
		return err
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
	if err == nil {
		raw, err = policy.Unwrap(textfile.Decode(raw))
	}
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
	if err := policy.CheckNew(raw, b.Name, b.Xattrs); err != nil {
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
