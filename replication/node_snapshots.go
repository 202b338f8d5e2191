package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// The types of snapshots are documented in packages types and snapshots.
type (
	Snapshot         = types.Snapshot
	SnapshotSchedule = types.SnapshotSchedule
	ScheduleFailure  = types.ScheduleFailure
	SnapshotTree     = snapshots.Tree
	Change           = types.Change
	ChangeKind       = types.ChangeKind
	DiffOptions      = types.DiffOptions
	DiffPage         = types.DiffPage
	RestoreOptions   = types.RestoreOptions
	RestoreProgress  = types.RestoreProgress
)

// The kinds of changes between snapshots.
const (
	ChangeAdded    = types.ChangeAdded
	ChangeRemoved  = types.ChangeRemoved
	ChangeModified = types.ChangeModified
	ChangeRenamed  = types.ChangeRenamed
)

// MaxSnapshots is the most snapshots that one bucket can have.
const MaxSnapshots = namespace.MaxSnapshots

// ErrSnapshotLimit tells the KindQuota of a bucket with MaxSnapshots from that of a full one.
var ErrSnapshotLimit = snapshots.ErrLimit

// CreateSnapshot takes a crash-consistent snapshot of a bucket. An empty name stands for the time.
// It fails with KindExists if the name is taken, and KindQuota at MaxSnapshots.
func (n *Node) CreateSnapshot(ctx context.Context, bucket, name string) (Snapshot, error) {
	return n.snapshots.Create(ctx, mutationOf(ctx), bucket, name)
}

// CreateBackupSnapshot is CreateSnapshot for a backup that a user makes. The snapshot expires, and gives
// way to other snapshots and to that user's later ones.
func (n *Node) CreateBackupSnapshot(ctx context.Context, bucket, name, user string) (Snapshot, error) {
	return n.snapshots.CreateForBackup(ctx, mutationOf(ctx), bucket, name, user)
}

// DeleteBackupSnapshot deletes a snapshot of that user's backup, if it exists. It fails with
// KindPermission for any other snapshot.
func (n *Node) DeleteBackupSnapshot(ctx context.Context, bucket, name, user string) error {
	return n.snapshots.DeleteForBackup(ctx, bucket, name, user)
}

// Snapshots lists a bucket's snapshots, oldest first.
func (n *Node) Snapshots(ctx context.Context, bucket string) ([]Snapshot, error) {
	return n.snapshots.List(ctx, bucket)
}

// HasSnapshots reports whether a bucket has any snapshot.
func (n *Node) HasSnapshots(ctx context.Context, bucket string) (bool, error) {
	return n.snapshots.Any(ctx, bucket)
}

// SnapshotUsage returns, by snapshot ID, the bytes that each snapshot has and that neither a later
// one nor the bucket still has. It reads every partition.
func (n *Node) SnapshotUsage(ctx context.Context, bucket string) (map[uint64]int64, error) {
	return n.snapshots.Usage(ctx, bucket)
}

// DeleteSnapshot deletes a snapshot. Its space is freed in the background.
func (n *Node) DeleteSnapshot(ctx context.Context, bucket, name string) error {
	return n.snapshots.Delete(ctx, mutationOf(ctx), bucket, name)
}

// OpenSnapshot returns a snapshot for reading, or KindNotFound.
func (n *Node) OpenSnapshot(ctx context.Context, bucket, name string) (*SnapshotTree, error) {
	return n.snapshots.Open(ctx, bucket, name)
}

// DiffSnapshots lists what changed from one snapshot to another. If to is "", it compares with the
// bucket as it is.
func (n *Node) DiffSnapshots(ctx context.Context, bucket, from, to string, o DiffOptions) (DiffPage, error) {
	if base, err := n.mirrors.ShownIn(ctx, bucket); err != nil {
		return DiffPage{}, err
	} else if base != nil && to == "" {
		to = base.Snapshot().Name
	}
	return n.snapshots.Diff(ctx, bucket, from, to, o)
}

// RestoreSnapshot makes a path or a bucket equal to a snapshot, sharing the data unless it has to
// be encrypted. It changes nothing if the result would not fit, takes an undo snapshot, and deletes
// last. It is not atomic; after an interruption the same call continues. It fails if any key could
// not be restored.
func (n *Node) RestoreSnapshot(ctx context.Context, bucket, name string, o RestoreOptions) (RestoreProgress, error) {
	return n.snapshots.Restore(ctx, bucket, name, o)
}

// CopyFromSnapshot is Copy for a source in a snapshot.
func (n *Node) CopyFromSnapshot(ctx context.Context, from *SnapshotTree, key, newBucket, newKey string, o CopyOptions) (Object, error) {
	return n.snapshots.Copy(ctx, mutationOf(ctx), from, key, newBucket, newKey, o)
}

// SnapshotSchedule returns a bucket's schedule. It is zero if there is none.
func (n *Node) SnapshotSchedule(ctx context.Context, bucket string) (SnapshotSchedule, error) {
	return n.snapshots.Schedule(ctx, bucket)
}

// ScheduleFailure returns why a bucket lacks the scheduled snapshot that is due, or nil.
func (n *Node) ScheduleFailure(ctx context.Context, bucket string) (*ScheduleFailure, error) {
	return n.snapshots.ScheduleFailure(ctx, bucket)
}

// SetSnapshotSchedule sets a bucket's schedule. The zero schedule ends it, and keeps its snapshots.
func (n *Node) SetSnapshotSchedule(ctx context.Context, bucket string, s SnapshotSchedule) error {
	if err := n.snapshots.SetSchedule(ctx, mutationOf(ctx), bucket, s); err != nil {
		return err
	}
	return n.mirrors.AdoptSchedule(ctx, bucket, s)
}
