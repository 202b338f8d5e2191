package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file takes and deletes the snapshots that runs have in the cluster.

const (
	// temporaryName formats a run's start as the name of its snapshot in the cluster. The header has
	// the same nanoseconds, so a directory recognizes its own and no other's.
	temporaryName = "backup-20060102T150405.000000000Z"
	// deleteTimeout bounds the deletion of such a snapshot, which outlasts the run's context.
	deleteTimeout = 20 * time.Second
)

// freeze takes a snapshot as the source. If that fails, the source stays the live bucket. In each case
// release must be called, unless the snapshot is kept for the next run.
func (r *run) freeze(ctx context.Context) (release func() error, failed error) {
	s := api.Snapshot{Name: r.head.Started.Format(temporaryName), Backup: true}
	made, failed := r.client.CreateBackupSnapshot(ctx, r.bucket, s.Name)
	if failed == nil {
		r.source, r.head.Source = frozenBucket{r.client.SnapshotReader(r.bucket, made), true}, &made
	}
	return func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), deleteTimeout)
		defer cancel()
		// A creation that seemed to fail may have happened.
		if err := r.deleteOwn(ctx, s); failed == nil {
			return err
		}
		return nil
	}, failed
}

// keepsSnapshot reports whether a finished run leaves its snapshot for the next one. The quota on snapshots
// does not refuse a backup's, so a run that finds the quota reached must not keep it.
func (r *run) keepsSnapshot(ctx context.Context) bool {
	if s := r.head.Source; s == nil || !s.Backup || !r.head.History || r.o.KeepNoSnapshot {
		return false
	}
	q := r.head.Bucket.Quota
	if q == nil || q.SnapshotBytes == 0 {
		return true
	}
	b, err := r.client.Bucket(ctx, r.bucket)
	return err == nil && b.Usage != nil && b.Usage.SnapshotBytes < q.SnapshotBytes
}

func (r *run) deleteOwn(ctx context.Context, s api.Snapshot) (err error) {
	if !s.Backup {
		err = r.client.DeleteSnapshot(ctx, r.bucket, s.Name)
	} else if err = r.client.DeleteBackupSnapshot(ctx, r.bucket, s.Name); object.IsKind(err, object.KindPermission) {
		return nil // another user made that run, and it expires
	}
	if err == nil || object.IsKind(err, object.KindNotFound) {
		return nil
	}
	return fmt.Errorf("the temporary snapshot %s is left for the next run to delete: %w", s.Name, err)
}

// ownAmong returns those of the cluster's snapshots that this directory's runs have taken.
func (r *run) ownAmong(inCluster []api.Snapshot) (own []api.Snapshot) {
	for _, s := range inCluster {
		if started, notOurs := time.Parse(temporaryName, s.Name); notOurs == nil && r.dir.hasRun(r.bucket, started) {
			own = append(own, s)
		}
	}
	return own
}

func (r *run) deleteAll(ctx context.Context, own []api.Snapshot) (err error) {
	for _, s := range own {
		err = errors.Join(err, r.deleteOwn(ctx, s))
	}
	return err
}

// hasRun reports whether a run, finished or not, began at exactly that time.
func (d *Dir) hasRun(bucket string, started time.Time) bool {
	path := filepath.Join(d.bucketDir(bucket), started.Format(nameFormat)+ending)
	for _, path := range []string{path, path + unfinished} {
		if old, err := d.openSnapshot(path); err == nil {
			defer old.Close()
			return old.Header.Started.Equal(started)
		}
	}
	return false
}
