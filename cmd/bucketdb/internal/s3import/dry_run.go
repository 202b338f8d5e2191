package s3import

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/bucketname"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A dry run has to fail where the import would. It writes nothing, so this file predicts what the cluster would refuse.

// forecast is what a dry run knows of its target.
type forecast struct {
	actions []string // that the caller may do in it, if it exists
	quota   api.Quota
	usage   api.BucketUsage
}

// previewTarget is openTarget for a dry run.
func (im *importer) previewTarget(ctx context.Context) (api.Bucket, error) {
	may, err := im.to.Permissions(ctx, im.target)
	if err != nil {
		return api.Bucket{}, err
	}
	b, err := im.to.Bucket(ctx, im.target)
	denied := object.IsKind(err, object.KindPermission)
	switch {
	case len(may.Buckets) > 0 && (err == nil || denied && !im.History):
		im.exists = true
		im.forecast = forecast{may.Buckets[0].Actions, *cmp.Or(b.Quota, new(api.Quota)), *cmp.Or(b.Usage, new(api.BucketUsage))}
		return b, nil
	case len(may.Buckets) > 0, !denied && !object.IsKind(err, object.KindBucketNotFound):
		return b, err
	case !slices.Contains(may.Actions, "create-bucket"):
		return b, fmt.Errorf("these credentials cannot use a bucket %s here, and may not create it", im.target)
	case denied:
		im.printAboutBucket("warning", "the import fails if another user has a bucket %s here, which these credentials cannot see", im.target)
	}
	return b, im.previewCreation(ctx)
}

// previewCreation checks the name of a new target, and notes the quota that its creator's limits give it.
func (im *importer) previewCreation(ctx context.Context) error {
	if err := bucketname.Check(im.target); err != nil {
		return err
	}
	who, err := im.to.WhoAmI(ctx)
	if err != nil || who.User == control.RootUser {
		return err
	}
	limits, err := im.to.Limits(ctx)
	l := limits.Effective
	im.forecast.quota = api.Quota{Bytes: *cmp.Or(l.QuotaBytes, new(int64)), Files: *cmp.Or(l.QuotaFiles, new(int64))}
	return err
}

// previewWrite fails if the target would refuse every write.
func (im *importer) previewWrite() error {
	if im.exists && !slices.Contains(im.forecast.actions, "write") {
		return permanent{fmt.Errorf("these credentials may not write to %s, or it is the read-only side of a mirror", im.target)}
	}
	return nil
}

// previewQuota fails if what the dry run has counted would not fit into the target.
func (im *importer) previewQuota() error {
	q, used, grown := im.forecast.quota, im.forecast.usage, im.result.growth
	switch {
	case !im.DryRun:
	case q.Bytes > 0 && grown.bytes > 0 && used.Bytes+grown.bytes > q.Bytes:
		return object.Errorf(object.KindQuota, "%s would have %s, and its quota allows %s", im.target, cli.Bytes(uint64(used.Bytes+grown.bytes)), cli.Bytes(uint64(q.Bytes)))
	case q.Files > 0 && grown.files > 0 && used.Files+grown.files > q.Files:
		return object.Errorf(object.KindQuota, "%s would have at least %d files, and its quota allows %d", im.target, used.Files+grown.files, q.Files)
	}
	return nil
}

// previewSetting is write for a dry run. It changes s.ours as far as later steps depend on the setting.
func (s *settingsImport) previewSetting(ctx context.Context, row bucketsettings.Setting, want bucketsettings.Bucket) error {
	var change api.BucketChange
	row.AddTo(&change, want)
	if s.isAdmin && row.InPatch(change) {
		if err := s.to.CheckConfiguration(ctx, api.ConfigurationCheck{Buckets: map[string]api.BucketChange{s.target: change}}); err != nil {
			return err
		}
	}
	switch row.About().Name {
	case "versioning":
		s.ours.Versioning = want.Versioning
	case "quota":
		s.ours.Quota, s.forecast.quota = want.Quota, want.Quota
	case "lifecycle":
		s.ours.Lifecycle = want.Lifecycle
	case "public_access_block":
		s.ours.PublicAccessBlock = want.PublicAccessBlock
	case "policy":
		return s.previewPolicy(ctx, want.Policy)
	}
	return nil
}

func (s *settingsImport) previewPolicy(ctx context.Context, text string) error {
	if text == "" {
		return nil
	}
	p, err := policy.Parse([]byte(text), s.target)
	switch block := s.ours.PublicAccessBlock; {
	case err != nil:
		return err
	case p.Public() && block != nil && block.BlockPublicPolicy:
		return errors.New("the policy is public, which the bucket's public access block forbids")
	case p.AllowsEveryone():
		return s.checkMayPublish(ctx)
	}
	return nil
}

// checkMayPublish fails if the limits of the caller, or those of the target's owner, keep the target from being public.
func (s *settingsImport) checkMayPublish(ctx context.Context) error {
	limits, err := s.to.Limits(ctx)
	if err != nil {
		return err
	}
	ofUser := func(name string) *bool {
		i := slices.IndexFunc(limits.Stored, func(l api.StoredLimits) bool { return l.User == name && l.Provider == "" })
		if i < 0 {
			return nil
		}
		return limits.Stored[i].Limits.Public
	}
	owner := s.caller.User
	if s.exists {
		owner = s.ours.Owner
	}
	allowed := *cmp.Or(limits.Effective.Public, new(true))
	if owner != s.caller.User || !s.caller.Required {
		allowed = (allowed || s.caller.User == control.RootUser) && *cmp.Or(ofUser(owner), ofUser(api.AllUsers), new(true))
	}
	if !allowed {
		return errors.New("the limits here do not let the bucket be public: an administrator allows that with 'bucketdb user limit USER --public yes'")
	}
	return nil
}
