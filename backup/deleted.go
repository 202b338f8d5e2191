package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// A backup keeps the snapshots of a deleted bucket. The empty file snapshots/BUCKET/deleted-ID says that
// the bucket with one cluster and root directory was deleted, so that a restore does not publish it again.

func deletionPath(s Snapshot, h Header) string {
	return filepath.Join(filepath.Dir(s.path), fmt.Sprintf("deleted-%.8x", sha256.Sum256(fmt.Appendf(nil, "%s/%d", h.Cluster, h.Bucket.Root))))
}

// NoteDeletions records which of the backup's buckets a cluster has deleted, in a directory opened with
// Create. Call it before saving any bucket, whose name may be that of a deleted one.
func (d *Dir) NoteDeletions(ctx context.Context, client *api.Client) error {
	list, err := d.Snapshots("")
	if err != nil || len(list) == 0 {
		return err
	}
	cluster, err := client.Cluster(ctx) // it takes the role that lists all buckets
	if err != nil {
		return err
	}
	buckets, err := client.Buckets(ctx)
	if err != nil {
		return err
	}
	roots := map[string]api.ID{}
	for _, b := range buckets {
		roots[string(b.Name)] = b.Root
	}
	for i, s := range list {
		if i+1 < len(list) && list[i+1].Bucket == s.Bucket {
			continue
		}
		h, err := d.Header(s)
		if err != nil || h.Cluster != cluster.Cluster || h.Bucket.Root == 0 { // a check reports a damaged snapshot
			continue
		}
		if err := noteDeletion(deletionPath(s, h), roots[s.Bucket] != h.Bucket.Root); err != nil {
			return err
		}
	}
	return nil
}

func noteDeletion(path string, deleted bool) error {
	_, err := os.Lstat(path)
	switch {
	case deleted && errors.Is(err, fs.ErrNotExist):
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			return err
		}
		return syncEach(filepath.Dir(path))
	case !deleted && err == nil:
		return os.Remove(path)
	}
	return nil
}

// WasDeleted reports whether a later run has found a snapshot's bucket deleted, or has saved another bucket
// of its cluster under its name.
func (d *Dir) WasDeleted(s Snapshot) (bool, error) {
	h, err := d.Header(s)
	if err != nil {
		return false, err
	}
	if _, err := os.Lstat(deletionPath(s, h)); !errors.Is(err, fs.ErrNotExist) {
		return err == nil, err
	}
	list, err := d.Snapshots(s.Bucket)
	if err != nil || len(list) == 0 {
		return false, err
	}
	newest, err := d.Header(list[len(list)-1])
	return err == nil && newest.Cluster == h.Cluster && newest.Bucket.Root != h.Bucket.Root, nil
}
