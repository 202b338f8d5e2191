package snapshots

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the snapshots that backups take. Their user need not own the bucket, so they must cost
// its owner little: there are few, they expire, they go with their bucket, and they give way when
// another snapshot needs their slot or their share of the quota.

const (
	// backupLifetime lets a weekly backup find the snapshot of its last run.
	backupLifetime = 8 * 24 * time.Hour
	// overQuotaLifetime takes its place while the bucket's snapshots have reached their quota. It is enough
	// for most runs, and the next one resumes a run that needs longer.
	overQuotaLifetime = 12 * time.Hour
	// A backup directory has one snapshot of a bucket, and two while it is written.
	maxBackupsOfUser = 4
	maxBackups       = 16
)

// CreateForBackup takes a snapshot for a user's backup. It deletes that user's oldest one if they have
// too many.
func (svc *Service) CreateForBackup(ctx context.Context, mut txn.Mutation, bucket, name, user string) (types.Snapshot, error) {
	s, err := svc.createNamed(ctx, mut, &creation{bucket: bucket, name: name, forBackup: true, user: user})
	return s, object.WithOp(err, "create snapshot", bucket, "")
}

// DeleteForBackup deletes a snapshot that CreateForBackup has taken for the same user, and no other.
func (svc *Service) DeleteForBackup(ctx context.Context, bucket, name, user string) error {
	return object.WithOp(svc.deleteForBackup(ctx, bucket, name, user), "delete snapshot", bucket, "")
}

func (svc *Service) deleteForBackup(ctx context.Context, bucket, name, user string) error {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return err
	}
	for { // a survey may change the record before it is deleted
		list, _, err := svc.records(ctx, root)
		i := slices.IndexFunc(list, func(rec namespace.SnapshotRec) bool { return rec.Name == name })
		switch {
		case err != nil || i < 0:
			return err
		case !list[i].Backup || list[i].User != user:
			return object.Errorf(object.KindPermission, "the snapshot %s was not taken by a backup of this user: only the bucket's owner can delete it", name)
		}
		if err := svc.deleteUnchanged(ctx, root, list[i]); err != nil {
			return err
		}
	}
}

// displacesBackup reports whether the creation may delete a snapshot because a backup took it. A
// backup displaces only its own user's.
func (c *creation) displacesBackup(rec namespace.SnapshotRec) bool {
	return rec.Backup && rec.ID != c.undoOf && (!c.forBackup || rec.User == c.user)
}

// makeRoom refuses a snapshot that is over a limit, after the snapshots of backups have given way.
func (c *creation) makeRoom(ctx context.Context) error {
	for {
		err := c.checkBackups(ctx)
		if err == nil {
			return c.fitQuota(ctx)
		}
		if !object.IsKind(err, object.KindQuota) || !c.displace(ctx, c.displacesBackup) {
			return err
		}
	}
}

// checkBackups refuses a backup's snapshot if its user, or the bucket, has enough of them.
func (c *creation) checkBackups(ctx context.Context) error {
	if !c.forBackup {
		return nil
	}
	list, _, err := c.records(ctx, c.root)
	list = slices.DeleteFunc(list, func(rec namespace.SnapshotRec) bool { return !rec.Backup })
	all := len(list)
	if own := len(slices.DeleteFunc(list, func(rec namespace.SnapshotRec) bool { return rec.User != c.user })); own >= maxBackupsOfUser || all >= maxBackups {
		return object.Errorf(object.KindQuota, "backups have %d snapshots of the bucket, which is their limit: its owner can delete some", all)
	}
	return notCreated(err)
}

// expireBackups deletes the backups' snapshots that are older than overQuotaLifetime, oldest first, for as
// long as the bucket's snapshots have reached their quota.
func (svc *Service) expireBackups(ctx context.Context, root object.InodeID) error {
	list, _, err := svc.records(ctx, root)
	date := svc.Cluster.Clock.Read()
	if err != nil || date.Doubt != "" {
		return err
	}
	for _, rec := range list {
		if !rec.Backup || date.Earliest.Sub(time.Unix(0, rec.Created)) < overQuotaLifetime {
			continue
		}
		use, err := svc.measureQuota(ctx, root, false)
		if err != nil || !use.isReached() {
			return err
		}
		if err := svc.deleteUnchanged(ctx, root, rec); err != nil {
			return err
		}
	}
	return nil
}
