package s3import

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/bucketname"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A dry run has to fail where the import would. It writes nothing, so this file predicts what the cluster would refuse.

// forecast is what a dry run knows of its target.
type forecast struct {
	api.BucketPermissions      // of the caller, if it exists
	guarded               bool // roles and policies apply to the caller, as they do not where a node requires no credentials
	quota                 api.Quota
	usage                 api.BucketUsage

	dirs    sync.Map     // has the keys of the directories that have been looked up
	newDirs atomic.Int64 // counts those that the import would make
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
		who, err := im.to.WhoAmI(ctx)
		im.exists = true
		im.forecast = forecast{BucketPermissions: may.Buckets[0], guarded: who.Required,
			quota: *cmp.Or(b.Quota, new(api.Quota)), usage: *cmp.Or(b.Usage, new(api.BucketUsage))}
		return b, err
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

// previewPut is an ordinary write of a file or a directory for a dry run.
func (im *importer) previewPut(ctx context.Context, key string) error {
	if err := im.previewActions(ctx, key, "write"); err != nil {
		return err
	}
	return im.previewDirs(ctx, key)
}

// previewVersion is putVersion for a dry run.
func (im *importer) previewVersion(ctx context.Context, e api.HistoryEntry) error {
	key, actions := string(e.Key), []string{"write"}
	if e.Marker {
		return im.previewActions(ctx, key, "delete")
	}
	if e.Node.Xattrs[object.XattrTags] != nil {
		actions = append(actions, "tag")
	}
	if err := im.previewActions(ctx, key, actions...); err != nil || e.Noncurrent {
		return err
	}
	return im.previewDirs(ctx, key)
}

// previewActions fails if the target would refuse one of some actions, as api.Permissions names them. It asks
// for each key, because a policy may tell keys apart, and only an owner can read it.
func (im *importer) previewActions(ctx context.Context, key string, actions ...string) error {
	if im.forecast.ReadOnly {
		return permanent{fmt.Errorf("%s is the read-only side of a mirror", im.target)}
	}
	if !im.forecast.guarded {
		return nil
	}
	may, err := im.to.KeyPermissions(ctx, im.target, key)
	if err != nil {
		return err
	}
	for _, action := range actions {
		if len(may.Buckets) == 0 || !slices.Contains(may.Buckets[0].Actions, action) {
			return permanent{fmt.Errorf("these credentials may not %s it in %s: check their role and the bucket's policy", action, im.target)}
		}
	}
	return nil
}

// previewDirs counts the directories that a key needs and the target lacks, since a quota counts them as files.
func (im *importer) previewDirs(ctx context.Context, key string) error {
	if im.forecast.quota.Files == 0 {
		return nil
	}
	for i := range len(key) {
		if key[i] != '/' {
			continue
		}
		dir := key[:i+1]
		if _, seen := im.forecast.dirs.LoadOrStore(dir, true); seen {
			continue
		}
		lacks, err := im.lacksDir(ctx, dir)
		if err != nil {
			im.forecast.dirs.Delete(dir) // for the next attempt
			return err
		}
		if lacks {
			im.forecast.newDirs.Add(1)
		}
	}
	return nil
}

// lacksDir reports whether the target is known to lack a directory. One that only holds other keys is no key itself.
func (im *importer) lacksDir(ctx context.Context, dir string) (bool, error) {
	if !im.exists {
		return true, nil
	}
	page, err := im.to.List(ctx, im.target, api.ListOptions{Prefix: dir, Limit: 1})
	if object.IsKind(err, object.KindPermission) { // a policy may deny this, and allow the write
		return false, nil
	}
	return err == nil && len(page.Objects) == 0, err
}

// previewQuota fails if what the dry run has counted would not fit into the target.
func (im *importer) previewQuota() error {
	q, used, grown := im.forecast.quota, im.forecast.usage, im.result.growth.plus(growth{files: im.forecast.newDirs.Load()})
	switch {
	case !im.DryRun:
	case q.Bytes > 0 && grown.bytes > 0 && used.Bytes+grown.bytes > q.Bytes:
		return object.Errorf(object.KindQuota, "%s would have %s, and its quota allows %s", im.target, cli.Bytes(uint64(used.Bytes+grown.bytes)), cli.Bytes(uint64(q.Bytes)))
	case q.Files > 0 && grown.files > 0 && used.Files+grown.files > q.Files:
		return object.Errorf(object.KindQuota, "%s would have at least %d files and directories, and its quota allows %d", im.target, used.Files+grown.files, q.Files)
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
