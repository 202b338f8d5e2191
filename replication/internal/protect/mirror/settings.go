package mirror

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps a target's settings fit for transfers.

// checkTargetSettings refuses a target whose settings rule a transfer out.
func (svc *Service) checkTargetSettings(ctx context.Context, m *record, mustEncrypt bool) error {
	err := svc.Coord.ConfirmSettings(ctx)
	if err == nil && mustEncrypt && !svc.Cluster.Encrypts(m.Bucket) {
		return object.Errorf(object.KindInvalid,
			"the source is encrypted, but its target %s is not: turn the target's encryption on, or pass --allow-unencrypted", m.Name)
	}
	return err
}

// asTarget returns the record of a bucket that is a target or about to become one, and otherwise nil. It
// leaves a missing bucket to the change that is being checked.
func (svc *Service) asTarget(ctx context.Context, bucket string) (*record, error) {
	m, err := svc.open(ctx, bucket)
	if object.IsKind(err, object.KindBucketNotFound) || err == nil && !isTarget(m) && m.State != namespace.MirrorDemoting {
		return nil, nil
	}
	if err == nil {
		err = svc.Coord.ConfirmSettings(ctx)
	}
	if err != nil {
		return nil, err
	}
	return m, nil
}

// CheckEncryptionOff fails if turning encryption off would stop a mirror.
func (svc *Service) CheckEncryptionOff(ctx context.Context, bucket string) error {
	m, err := svc.asTarget(ctx, bucket)
	if m == nil || m.Remote != "" || m.AllowUnencrypted || !svc.Cluster.Encrypts(m.Bucket) {
		return err
	}
	return object.Errorf(object.KindInvalid, "bucket %s is the target of a mirror, whose source requires encryption: "+
		"run \"bucketdb mirror add\" with --allow-unencrypted at the source first", m.Name)
}

// CheckQuota fails if a quota would stop a mirror. Raising a limit always passes.
func (svc *Service) CheckQuota(ctx context.Context, bucket string, q types.Quota) error {
	m, err := svc.asTarget(ctx, bucket)
	if m == nil {
		return err
	}
	old, err := svc.Snapshots.QuotaInForce(ctx, m.Bucket)
	if err != nil {
		return err
	}
	if old.Bytes > 0 && q.Bytes >= old.Bytes {
		q.Bytes = 0
	}
	if old.Inodes > 0 && q.Inodes >= old.Inodes {
		q.Inodes = 0
	}
	if !q.Limits() {
		return nil
	}
	used, err := svc.usage(ctx, m)
	if amount, unit, limit := excess(q, used, namespace.Usage{}); err == nil && unit != "" {
		return object.Errorf(object.KindInvalid,
			"bucket %s is the target of a mirror, which a quota of %d %s would stop, because it has %d: delete at the source first", m.Name, limit, unit, amount)
	}
	return err
}
