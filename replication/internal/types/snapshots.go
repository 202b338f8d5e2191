package types

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Snapshot describes a read-only state of a whole bucket.
type Snapshot struct {
	Bucket, Name string
	// ID is never reused, and rises with each snapshot. On a mirror's target, the snapshots of one point
	// share it.
	ID        uint64
	Root      object.InodeID // the bucket's root directory
	Created   time.Time
	Scheduled bool // the schedule created it, and will delete it
	Mirror    bool // likewise, a mirror
	Backup    bool // a backup took it
	// Expires is when that of a backup, or an undo snapshot, is deleted. It is zero for the others.
	Expires time.Time
}

// SnapshotSchedule says how many hourly, daily and weekly snapshots a bucket keeps.
type SnapshotSchedule = namespace.Schedule

// ScheduleFailure says why a bucket's schedule is not being followed. It crosses the wire as JSON.
type ScheduleFailure struct {
	Bucket string    `json:"bucket"`
	Since  time.Time `json:"since"` // the first failure in a row under the present control leader
	Error  string    `json:"error"` // the latest
}

// ChangeKind says how a key differs between two states of a bucket.
type ChangeKind string

// The kinds of changes.
const (
	ChangeAdded    ChangeKind = "added"
	ChangeRemoved  ChangeKind = "removed"
	ChangeModified ChangeKind = "modified" // in content or attributes
	ChangeRenamed  ChangeKind = "renamed"  // only with DiffOptions.Renames
)

// Change is one difference between two states of a bucket. A directory's key ends in "/".
type Change struct {
	Key      string
	Kind     ChangeKind
	Old, New *object.Inode // nil on the side that lacks the key
	// From is the key that Old had, if a directory was renamed since.
	From string
}

// DiffOptions select a page of changes.
type DiffOptions struct {
	Prefix string
	After  string // the Next of the previous page
	Limit  int    // 1..MaxListLimit; 0: DefaultListLimit
	// Renames reports a renamed directory as one change, and the changes in it under their new keys. If it
	// has replaced another, the removal of that one comes first, and stands for all that was in it.
	Renames bool
	// Ranges fills DiffPage.Ranges.
	Ranges bool
}

// DiffPage is a page of changes in key order. It may be empty although more follow: check Next.
type DiffPage struct {
	Changes []Change
	// Ranges has, by the key of a modified file, where its new content may differ from the old.
	Ranges map[string][]Range
	Next   string // "" on the last page
}

// RestoreOptions are the options of restoring from a snapshot.
type RestoreOptions struct {
	// Path is the file or directory to restore; "" is the whole bucket.
	Path string
	// As names a new bucket to restore into, and Owner its owner. "" restores in place.
	As, Owner string
	// Allowance applies to that new bucket.
	Allowance Allowance
	// KeepNew spares the files that the snapshot lacks, which are otherwise deleted.
	KeepNew bool
	// DryRun changes nothing, and reports what the restore would do.
	DryRun bool
	// NoUndo omits the undo snapshot, which a restore in place takes before its first change.
	NoUndo bool
	// Public restores what the objects' S3 ACLs and tags open to everyone. Otherwise no object becomes more
	// public than it is now, and OnKeptPrivate, if set, is called for each that would. Calls may be concurrent.
	Public        bool
	OnKeptPrivate func()
	// Allow, if set, is called before a key is written or deleted. An error skips that key, which
	// counts as failed. Calls may be concurrent.
	Allow func(key string, deletes bool) error
	// Edit, if set, changes the snapshot's attributes before they are compared and restored.
	Edit func(*object.Inode)
	// Progress, if set, is called after each key. Calls do not overlap.
	Progress func(RestoreProgress)
	// OnChange, if set, is called for each key that is, or would be, changed. Calls do not overlap.
	OnChange func(key string, kind ChangeKind)
	// OnUndo, if set, is called with the undo snapshot.
	OnUndo func(Snapshot)
	// OnUsage, if set, is called in a dry run with the usage that the target would end with.
	OnUsage func(namespace.Usage)
}

// RestoreProgress counts the files and directories that a restore has handled. It passes over most of
// those that are unchanged.
type RestoreProgress struct {
	Restored, Deleted, Unchanged, Failed int64
}
