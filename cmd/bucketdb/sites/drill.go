package sites

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// attrCloning marks the root of a clone until it is complete.
const attrCloning = "trusted.bucketdb.cloning"

// DrillName returns the usual name of a bucket's clone.
func DrillName(bucket string) string {
	const longest = 63
	if name := "drill-" + bucket; len(name) <= longest {
		return name
	}
	return fmt.Sprintf("drill-%.48s%.4x", bucket, sha256.Sum256([]byte(bucket)))
}

// Drill clones a target's last complete point into a new bucket. A snapshot keeps that
// point until the clone is complete, so a drill that was interrupted can be resumed.
func (o Operator) Drill(ctx context.Context, m api.Mirror, clone string) error {
	switch {
	case isWritable(m) || m.State == api.MirrorDemoting:
		return object.Errorf(object.KindInvalid, "bucket %s is not the target of a mirror: run the drill at the other site", m.Bucket)
	case m.Snapshot == "":
		return object.Errorf(object.KindInvalid, "bucket %s has not received a complete point", m.Bucket)
	}
	snapshot := fmt.Sprintf("drill-%.8x", sha256.Sum256([]byte(clone)))
	if err := o.keepPoint(ctx, m.Bucket, snapshot, clone); err != nil {
		return err
	}
	_, err := o.RunRestore(ctx, m.Bucket, snapshot, api.RestoreOptions{As: clone}, nil)
	if err != nil {
		switch root, unknown := o.Resolve(ctx, clone, ""); {
		case unknown == nil && root.Xattrs[attrCloning] == nil && object.IsKind(err, object.KindBucketExists):
			err = nil // an earlier attempt has finished it
		case !object.IsKind(unknown, object.KindBucketNotFound):
			return err
		}
	}
	return errors.Join(err, o.DeleteSnapshot(ctx, m.Bucket, snapshot))
}

// keepPoint takes a drill's snapshot, unless its clone has been begun.
func (o Operator) keepPoint(ctx context.Context, bucket, snapshot, clone string) error {
	list, err := o.Snapshots(ctx, bucket, false)
	if err != nil {
		return err
	}
	taken := slices.ContainsFunc(list, func(s api.Snapshot) bool { return s.Name == snapshot })
	switch _, err := o.Resolve(ctx, clone, ""); {
	case err == nil && !taken:
		return object.Errorf(object.KindBucketExists, "the bucket %s exists: delete it to drill with a newer point", clone)
	case !object.IsKind(err, object.KindBucketNotFound):
		return err
	case taken: // it has an earlier point
		if err := o.DeleteSnapshot(ctx, bucket, snapshot); err != nil {
			return err
		}
	}
	_, err = o.CreateSnapshot(ctx, bucket, snapshot)
	return err
}
