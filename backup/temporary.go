package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// temporaryName formats a run's start as the name of its temporary snapshot in the cluster. The
	// header has the same nanoseconds, so a directory recognizes its own and no other's.
	temporaryName = "backup-20060102T150405.000000000Z"
	// deleteTimeout bounds the deletion of a temporary snapshot, which outlasts the run's context.
	deleteTimeout = 20 * time.Second
)

// freeze takes a temporary snapshot as the source. If that fails, the source stays the live bucket.
// In each case release must be called.
func (r *run) freeze(ctx context.Context, started time.Time) (release func() error, failed error) {
	name := started.Format(temporaryName)
	s, failed := r.client.CreateSnapshot(ctx, r.bucket, name)
	if failed == nil {
		r.source, r.frozen = frozenBucket{r.client.SnapshotReader(r.bucket, s), true}, true
	}
	return func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), deleteTimeout)
		defer cancel()
		// A creation that seemed to fail may have happened.
		if err := r.deleteTemporary(ctx, name); failed == nil {
			return err
		}
		return nil
	}, failed
}

func (r *run) deleteTemporary(ctx context.Context, name string) error {
	err := r.client.DeleteSnapshot(ctx, r.bucket, name)
	if err == nil || object.IsKind(err, object.KindNotFound) {
		return nil
	}
	return fmt.Errorf("the temporary snapshot %s is left for the next run to delete: %w", name, err)
}

// deleteLeftovers deletes the temporary snapshots of this directory's earlier runs.
func (r *run) deleteLeftovers(ctx context.Context) (err error) {
	all, _ := r.client.Snapshots(ctx, r.bucket, false) // a cluster that lists none takes none
	for _, s := range all {
		if started, notOurs := time.Parse(temporaryName, s.Name); notOurs == nil && r.dir.hasRun(r.bucket, started) {
			err = errors.Join(err, r.deleteTemporary(ctx, s.Name))
		}
	}
	return err
}

// hasRun reports whether a run, finished or not, began at exactly that time.
func (d *Dir) hasRun(bucket string, started time.Time) bool {
	path := filepath.Join(d.path, snapshotsDir, bucket, started.Format(nameFormat)+ending)
	for _, path := range []string{path, path + unfinished} {
		if old, err := openSnapshot(path); err == nil {
			defer old.Close()
			return old.Header.Started.Equal(started)
		}
	}
	return false
}
