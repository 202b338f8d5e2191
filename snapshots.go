package bucketdb

import (
	"context"
	"iter"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Snapshot describes a read-only state of a whole bucket.
type Snapshot struct {
	Bucket, Name string
	ID           uint64 // never reused
	CreatedAt    time.Time
	Scheduled    bool // the schedule created it, and will delete it
	// ExpiresAt is when an undo snapshot, which a restore took, is deleted. It is zero for the others.
	ExpiresAt time.Time
}

func newSnapshot(s replication.Snapshot) *Snapshot {
	return &Snapshot{Bucket: s.Bucket, Name: s.Name, ID: s.ID, CreatedAt: s.Created.UTC(), Scheduled: s.Scheduled, ExpiresAt: s.Expires.UTC()}
}

// SnapshotSchedule says how many hourly, daily and weekly snapshots a bucket keeps.
type SnapshotSchedule struct{ Hourly, Daily, Weekly int }

// SnapshotChange is one difference between two states of a bucket.
type SnapshotChange struct {
	Key      string  // a directory's ends in "/"
	Old, New *Object // Old is nil if the key was added, New if it was removed
}

// RestoreOptions are the options of RestoreSnapshot; nil is the zero value.
type RestoreOptions struct {
	Path string // the file or directory to restore; "" is the whole bucket
	// As names a new bucket to restore into, and Owner its owner. "" restores in place.
	As, Owner string
	KeepNew   bool // spares what the snapshot lacks, which is otherwise deleted
	// Progress, if set, is called after each key. Calls do not overlap.
	Progress func(RestoreProgress)
	DryRun   bool // changes nothing, and reports what the restore would do
	NoUndo   bool // omits the undo snapshot
	Public   bool // makes the objects public again that were so by their S3 ACLs, and are not now
	// OnChange, if set, is called for each key that is, or would be, written or deleted. Calls do not
	// overlap.
	OnChange func(key string, deleted bool)
	// OnUndo, if set, is called with the undo snapshot, which a restore in place takes before its
	// first change.
	OnUndo func(*Snapshot)
}

// RestoreProgress counts the files and directories that a restore has handled.
type RestoreProgress struct{ Restored, Deleted, Unchanged, Failed int64 }

// CreateSnapshot takes a crash-consistent snapshot of a bucket, without copying data. If name is
// empty, the snapshot is named after the current time. It fails with KindExists if the name is
// taken, and with KindQuota if the bucket has too many snapshots.
func (db *BucketDB) CreateSnapshot(ctx context.Context, bucket, name string) (*Snapshot, error) {
	s, err := db.node.CreateSnapshot(ctx, bucket, name)
	if err != nil {
		return nil, err
	}
	return newSnapshot(s), nil
}

// ListSnapshots lists a bucket's snapshots, oldest first.
func (db *BucketDB) ListSnapshots(ctx context.Context, bucket string) (list []*Snapshot, err error) {
	found, err := db.node.Snapshots(ctx, bucket)
	for _, s := range found {
		list = append(list, newSnapshot(s))
	}
	return list, err
}

// SnapshotUsage returns, by snapshot ID, the bytes that each snapshot has and that neither a later
// one nor the bucket has.
func (db *BucketDB) SnapshotUsage(ctx context.Context, bucket string) (map[uint64]int64, error) {
	return db.node.SnapshotUsage(ctx, bucket)
}

// DeleteSnapshot deletes a snapshot, or fails with KindNotFound. Its space is freed in the
// background.
func (db *BucketDB) DeleteSnapshot(ctx context.Context, bucket, name string) error {
	return db.node.DeleteSnapshot(ctx, bucket, name)
}

// DiffSnapshots iterates, in key order, over the changes under a prefix from one snapshot to
// another. If to is "", it compares with the bucket's current state. It stops after the first
// error.
func (db *BucketDB) DiffSnapshots(ctx context.Context, bucket, from, to, prefix string) iter.Seq2[*SnapshotChange, error] {
	side := func(key string, n *object.Inode) *Object {
		if n == nil {
			return nil
		}
		return newObject(replication.Object{Bucket: bucket, Key: key, Inode: n})
	}
	return func(yield func(*SnapshotChange, error) bool) {
		for o := (replication.DiffOptions{Prefix: prefix}); ; {
			page, err := db.node.DiffSnapshots(ctx, bucket, from, to, o)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, c := range page.Changes {
				if !yield(&SnapshotChange{Key: c.Key, Old: side(c.Key, c.Old), New: side(c.Key, c.New)}, nil) {
					return
				}
			}
			if o.After = page.Next; o.After == "" {
				return
			}
		}
	}
}

// RestoreSnapshot makes a bucket or a path equal to a snapshot, and finally deletes what the
// snapshot lacks, unless KeepNew. It leaves an undo snapshot, and moves data only to encrypt it. It
// fails with KindQuota before any change if the result would not fit, and fails if any key could not
// be restored. It is not atomic; after an interruption the same call continues.
func (db *BucketDB) RestoreSnapshot(ctx context.Context, bucket, name string, opts *RestoreOptions) (RestoreProgress, error) {
	var o replication.RestoreOptions
	if opts != nil {
		o = replication.RestoreOptions{Path: opts.Path, As: opts.As, Owner: opts.Owner, KeepNew: opts.KeepNew,
			DryRun: opts.DryRun, NoUndo: opts.NoUndo, Public: opts.Public}
		if opts.OnChange != nil {
			o.OnChange = func(key string, kind replication.ChangeKind) { opts.OnChange(key, kind == replication.ChangeRemoved) }
		}
		if opts.OnUndo != nil {
			o.OnUndo = func(s replication.Snapshot) { opts.OnUndo(newSnapshot(s)) }
		}
		if opts.Progress != nil {
			o.Progress = func(p replication.RestoreProgress) { opts.Progress(RestoreProgress(p)) }
		}
	}
	if o.As != "" {
		o.Edit = func(n *object.Inode) { delete(n.Xattrs, policy.ListAttribute) } // a clone is not public because its source is
	}
	total, err := db.node.RestoreSnapshot(ctx, bucket, name, o)
	return RestoreProgress(total), err
}

// SnapshotSchedule returns a bucket's schedule. It is zero if there is none.
func (db *BucketDB) SnapshotSchedule(ctx context.Context, bucket string) (SnapshotSchedule, error) {
	s, err := db.node.SnapshotSchedule(ctx, bucket)
	return SnapshotSchedule(s), err
}

// SnapshotScheduleFailure returns why a bucket lacks the scheduled snapshot that is due, or "".
func (db *BucketDB) SnapshotScheduleFailure(ctx context.Context, bucket string) (string, error) {
	f, err := db.node.ScheduleFailure(ctx, bucket)
	if f == nil {
		return "", err
	}
	return f.Error, nil
}

// SetSnapshotSchedule sets a bucket's schedule. The zero schedule ends it, and keeps its snapshots.
func (db *BucketDB) SetSnapshotSchedule(ctx context.Context, bucket string, s SnapshotSchedule) error {
	return db.node.SetSnapshotSchedule(ctx, bucket, replication.SnapshotSchedule(s))
}

// SnapshotReader reads the objects of one snapshot by their original keys. It is safe for concurrent
// use and needs no closing. Once the snapshot is deleted, reads fail with KindStale.
type SnapshotReader struct{ tree *replication.SnapshotTree }

// OpenSnapshot returns a reader of a snapshot, or fails with KindNotFound.
func (db *BucketDB) OpenSnapshot(ctx context.Context, bucket, name string) (*SnapshotReader, error) {
	t, err := db.node.OpenSnapshot(ctx, bucket, name)
	if err != nil {
		return nil, err
	}
	return &SnapshotReader{t}, nil
}

// Snapshot describes the snapshot.
func (s *SnapshotReader) Snapshot() *Snapshot { return newSnapshot(s.tree.Snapshot()) }

// HeadObject is BucketDB.HeadObjectContext in the snapshot.
func (s *SnapshotReader) HeadObject(ctx context.Context, key string) (*Object, error) {
	o, err := s.tree.Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	return newObject(o), nil
}

// OpenObject is BucketDB.OpenObject in the snapshot.
func (s *SnapshotReader) OpenObject(ctx context.Context, key string, opts *GetObjectOptions) (*ObjectReader, error) {
	r, err := s.tree.Open(ctx, key)
	if err != nil {
		return nil, err
	}
	return newObjectReader(ctx, r, s.tree.Snapshot().Bucket, key, opts)
}

// ListObjects is BucketDB.ListObjectsContext in the snapshot.
func (s *SnapshotReader) ListObjects(ctx context.Context, opts *ListObjectsOptions) (*ListObjectsResult, error) {
	page, err := s.tree.List(ctx, opts.node())
	if err != nil {
		return nil, err
	}
	return newListResult(page), nil
}
