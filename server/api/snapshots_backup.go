package api

import (
	"context"
	"net/url"
)

func backupSnapshotsCall(op, method, bucket string) *call {
	return &call{op: op, bucket: bucket, method: method, path: "/buckets/" + EscapeKey(bucket) + "/backup-snapshots",
		mutation: true}
}

// CreateBackupSnapshot is CreateSnapshot for a backup, and needs only the read role on all buckets. The
// snapshot expires after 8 days, and is deleted earlier if its user takes more than four, or if another
// snapshot needs its space. The quota on snapshots does not refuse it, but while that is reached, it
// replaces the user's others and expires after 12 hours.
func (c *Client) CreateBackupSnapshot(ctx context.Context, bucket, name string) (s Snapshot, err error) {
	k, err := backupSnapshotsCall("create snapshot", "POST", bucket).withJSON(NewSnapshot{name})
	if err != nil {
		return s, err
	}
	k.slow = true // mounts send their queues first
	err = c.doJSON(ctx, k, &s)
	return s, err
}

// DeleteBackupSnapshot deletes a snapshot that the same user has taken with CreateBackupSnapshot. It
// succeeds if there is none of that name, and fails with KindPermission for any other snapshot.
func (c *Client) DeleteBackupSnapshot(ctx context.Context, bucket, name string) error {
	k := backupSnapshotsCall("delete snapshot", "DELETE", bucket)
	k.path += "/" + url.PathEscape(name)
	return c.doJSON(ctx, k, nil)
}
