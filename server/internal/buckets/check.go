package buckets

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Check returns why a bucket, which need not exist yet, would refuse a change. It changes nothing.
func (s *Service) Check(ctx context.Context, bucket string, in api.BucketChange) error {
	dry := &dryRun{service: s}
	for _, setting := range bucketsettings.All() {
		if setting.InPatch(in) {
			if err := setting.Patch(ctx, dry, bucket, in); err != nil {
				return object.Errorf(object.KindInvalid, "%s: %v", setting.About().Name, err)
			}
		}
	}
	return s.Node.CheckSettings(ctx, bucket, dry.planned)
}

// dryRun is a bucketsettings.Node that validates, and collects what only the node can.
type dryRun struct {
	service *Service
	planned replication.PlannedSettings
}

func (d *dryRun) SetScheme(_ context.Context, _ string, scheme object.Scheme) error {
	d.planned.Scheme = &scheme
	return nil
}

func (d *dryRun) SetQuota(_ context.Context, _ string, q api.Quota) error {
	d.planned.Quota = &replication.Quota{Bytes: q.Bytes, Inodes: q.Files, SnapshotBytes: q.SnapshotBytes}
	return nil
}

func (d *dryRun) SetEncryption(_ context.Context, _ string, on bool) error {
	d.planned.Encryption = &on
	return nil
}

func (d *dryRun) SetLocks(context.Context, string, control.Retention) error {
	return nil
}

func (d *dryRun) SetLifecycle(_ context.Context, _ string, rules api.LifecycleRules) error {
	_, err := d.service.encodeLifecycle(rules)
	return err
}

func (*dryRun) SetWebhook(_ context.Context, _ string, h *control.Webhook) error {
	if h == nil {
		return nil
	}
	return h.Validate()
}

// The validity of these does not depend on the cluster.

func (*dryRun) SetCompression(context.Context, string, string) error  { return nil }
func (*dryRun) SetMountRetention(context.Context, string, bool) error { return nil }
func (*dryRun) SetVersioning(context.Context, string, bool) error     { return nil }
