package api

import (
	"context"
	"encoding/json"
	"io"
	"net/url"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SnapshotsDir is the name in a bucket's root under which its snapshots can be read.
const SnapshotsDir = ".snapshots"

// Snapshot describes a read-only state of a whole bucket.
type Snapshot struct {
	Name      string    `json:"name"`
	ID        uint64    `json:"id,string"` // never reused; on a mirror's target, the snapshots of one point share it
	Created   time.Time `json:"created"`
	Scheduled bool      `json:"scheduled,omitempty"` // the schedule created it, and will delete it
	Mirror    bool      `json:"mirror,omitempty"`    // likewise, a mirror
	Backup    bool      `json:"backup,omitempty"`    // see CreateBackupSnapshot
	// Expires is when that of a backup, or an undo snapshot, is deleted. It is zero for the others.
	Expires time.Time `json:"expires,omitzero"`
	// Bytes is what it has that neither a later snapshot nor the bucket has; nil unless requested.
	Bytes *int64 `json:"bytes,omitempty"`
}

// IsUndo reports whether a restore took the snapshot. It then does not keep its bucket from being
// deleted.
func (s Snapshot) IsUndo() bool { return !s.Expires.IsZero() && !s.Backup }

// SnapshotSchedule says how many hourly, daily and weekly snapshots a bucket keeps.
type SnapshotSchedule struct {
	Hourly int `json:"hourly"`
	Daily  int `json:"daily"`
	Weekly int `json:"weekly"`
}

// SnapshotList is the response to GET /buckets/BUCKET/snapshots.
type SnapshotList struct {
	Snapshots []Snapshot       `json:"snapshots"` // oldest first
	Schedule  SnapshotSchedule `json:"schedule"`
	Failure   *ScheduleFailure `json:"failure,omitempty"` // why the snapshot that is due is missing
}

// ScheduleFailure says why a bucket's schedule is not being followed.
type ScheduleFailure struct {
	Bucket string    `json:"bucket"`
	Since  time.Time `json:"since"` // the first failure in a row under the present control leader
	Error  string    `json:"error"` // the latest
}

// NewSnapshot is the body of POST /buckets/BUCKET/snapshots.
type NewSnapshot struct {
	Name string `json:"name,omitempty"`
}

// SnapshotSettings is the body of PATCH /buckets/BUCKET/snapshots.
type SnapshotSettings struct {
	Schedule *SnapshotSchedule `json:"schedule"`
}

// SnapshotChange is one difference between two states of a bucket.
type SnapshotChange struct {
	Key  Name   `json:"key"`  // a directory's ends in "/"
	Kind string `json:"kind"` // "added", "removed", "modified" or, if that was asked for, "renamed"
	// From is the key that Old had, if a directory was renamed since.
	From Name `json:"from,omitempty"`
	// Old and New are nil on the side that lacks the key.
	Old *Object `json:"old,omitempty"`
	New *Object `json:"new,omitempty"`
}

// SnapshotDiff is a page of changes in key order. It may be empty although more follow.
type SnapshotDiff struct {
	Changes []SnapshotChange `json:"changes"`
	Cursor  string           `json:"cursor,omitempty"` // requests the next page; "" on the last
	// Ranges, if they were asked for, has an element for each change: where the content of a modified file
	// may differ.
	Ranges [][]ChangedRange `json:"ranges,omitempty"`
}

// ChangedRange is a range of a file's bytes.
type ChangedRange struct {
	Offset int64 `json:"offset"`
	Length int64 `json:"length"`
}

// DiffOptions are the options of CompareSnapshots. Delimiter and After do not apply.
type DiffOptions struct {
	ListOptions
	// Renames reports a renamed directory as one change, and the changes in it under their new keys. If it
	// has replaced another, the removal of that one comes first, and stands for all that was in it.
	Renames bool
	Ranges  bool // fills SnapshotDiff.Ranges
}

// RestoreOptions are the options of RestoreSnapshot.
type RestoreOptions struct {
	Path    string // the file or directory to restore; "" is the whole bucket
	As      string // a new bucket to restore into; "" restores in place
	KeepNew bool   // spares what the snapshot lacks, which is otherwise deleted
	Owner   string // of the new bucket, as in NewBucket
	DryRun  bool   // changes nothing, and reports what the restore would do
	NoUndo  bool   // omits the undo snapshot
	Public  bool   // makes the objects public again that were so by their S3 ACLs, and are not now
}

// RestoreRequest is the body of POST /buckets/BUCKET/snapshots/NAME/restore.
type RestoreRequest struct {
	Path    Name   `json:"path,omitempty"`
	As      string `json:"as,omitempty"`
	KeepNew bool   `json:"keep_new,omitempty"`
	Owner   string `json:"owner,omitempty"`
	DryRun  bool   `json:"dry_run,omitempty"`
	NoUndo  bool   `json:"no_undo,omitempty"`
	Public  bool   `json:"public,omitempty"`
}

// RestoreProgress counts the files and directories that a restore has handled.
type RestoreProgress struct {
	Restored  int64 `json:"restored"`
	Deleted   int64 `json:"deleted"`
	Unchanged int64 `json:"unchanged"`
	Failed    int64 `json:"failed"`
}

// RestoreLine is a line of a restore's response. The last one has Done or Error.
type RestoreLine struct {
	RestoreProgress
	// Undo is the snapshot of what the restore replaces, from the moment that it is taken.
	Undo *Snapshot `json:"undo,omitempty"`
	// Change is a key that a dry run would change, without Old and New. Each has a line of its own.
	Change *SnapshotChange `json:"change,omitempty"`
	// KeptPrivate, in the last line, says that some objects lack grants that RestoreOptions.Public restores.
	KeptPrivate bool `json:"kept_private,omitempty"`
	// Usage, in the last line of a dry run, is what the bucket would end with.
	Usage *BucketUsage `json:"usage,omitempty"`
	Done  bool         `json:"done,omitempty"`
	Error *Problem     `json:"error,omitempty"`
}

func snapshotsCall(op, method, bucket string) *call {
	return &call{op: op, bucket: bucket, method: method, path: "/buckets/" + EscapeKey(bucket) + "/snapshots", mutation: method != "GET"}
}

// snapshotCall is a call about one snapshot. The name stays one component of the path.
func snapshotCall(op, method, bucket, name, sub string) (*call, error) {
	k := snapshotsCall(op, method, bucket)
	if name == "" || name == "." || name == ".." {
		return nil, k.fail(object.Errorf(object.KindInvalid, "%q is not a snapshot's name", name))
	}
	k.path += "/" + url.PathEscape(name) + sub
	return k, nil
}

// CreateSnapshot takes a crash-consistent snapshot of a bucket. If name is empty, the snapshot is
// named after the current time.
func (c *Client) CreateSnapshot(ctx context.Context, bucket, name string) (s Snapshot, err error) {
	k, err := snapshotsCall("create snapshot", "POST", bucket).withJSON(NewSnapshot{name})
	if err != nil {
		return s, err
	}
	k.slow = true // mounts send their queues first
	err = c.doJSON(ctx, k, &s)
	return s, err
}

// Snapshots lists a bucket's snapshots, oldest first. With usage, which takes longer, each has Bytes.
func (c *Client) Snapshots(ctx context.Context, bucket string, usage bool) ([]Snapshot, error) {
	k := snapshotsCall("list snapshots", "GET", bucket)
	if usage {
		k.query, k.slow = url.Values{"usage": {""}}, true
	}
	var list SnapshotList
	err := c.doJSON(ctx, k, &list)
	return list.Snapshots, err
}

// DeleteSnapshot deletes a snapshot. Its space is freed in the background.
func (c *Client) DeleteSnapshot(ctx context.Context, bucket, name string) error {
	k, err := snapshotCall("delete snapshot", "DELETE", bucket, name, "")
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// DiffSnapshots returns a page of what changed from one snapshot to another or, if to is "", to the
// bucket as it is. Delimiter and After do not apply.
func (c *Client) DiffSnapshots(ctx context.Context, bucket, from, to string, o ListOptions) (page SnapshotDiff, err error) {
	return c.CompareSnapshots(ctx, bucket, from, to, DiffOptions{ListOptions: o})
}

// CompareSnapshots is DiffSnapshots with more options.
func (c *Client) CompareSnapshots(ctx context.Context, bucket, from, to string, o DiffOptions) (page SnapshotDiff, err error) {
	k, err := snapshotCall("diff snapshots", "GET", bucket, from, "/diff")
	if err != nil {
		return page, err
	}
	if k.query, k.slow = o.query(), true; to != "" {
		k.query.Set("to", to)
	}
	if o.Renames {
		k.query.Set("renames", "")
	}
	if o.Ranges {
		k.query.Set("ranges", "")
	}
	err = c.doJSON(ctx, k, &page)
	return page, err
}

// RestoreSnapshot is RunRestore for a caller that needs only the counts.
func (c *Client) RestoreSnapshot(ctx context.Context, bucket, name string, o RestoreOptions, progress func(RestoreProgress)) (last RestoreProgress, err error) {
	line, err := c.RunRestore(ctx, bucket, name, o, func(line RestoreLine) error {
		if progress != nil {
			progress(line.RestoreProgress)
		}
		return nil
	})
	return line.RestoreProgress, err
}

// RunRestore makes a path or a bucket equal to a snapshot. It calls each, if set, with every line but
// the last, at least twice a second, and returns the last that it received. It is not atomic: after
// an error, the same call continues.
func (c *Client) RunRestore(ctx context.Context, bucket, name string, o RestoreOptions, each func(RestoreLine) error) (last RestoreLine, err error) {
	k, err := snapshotCall("restore snapshot", "POST", bucket, name, "/restore")
	if err == nil {
		k, err = k.withJSON(RestoreRequest{Name(o.Path), o.As, o.KeepNew, o.Owner, o.DryRun, o.NoUndo, o.Public})
	}
	if err != nil {
		return last, err
	}
	k.mutation = false // it is many changes, and repeating it is harmless
	resp, err := c.do(ctx, k)
	if err != nil {
		return last, err
	}
	defer resp.Body.Close()
	for lines := json.NewDecoder(resp.Body); ; {
		var line RestoreLine
		if err := lines.Decode(&line); err == io.EOF {
			return last, k.fail(brokeOff(io.ErrUnexpectedEOF))
		} else if err != nil {
			return last, k.fail(ended(ctx, brokeOff(err)))
		}
		switch last = line; {
		case line.Error != nil:
			return last, k.fail(&object.Error{Kind: object.ParseKind(line.Error.Kind), Err: line.Error})
		case line.Done:
			return last, nil
		case each != nil:
			if err := each(line); err != nil {
				return last, err
			}
		}
	}
}

// SnapshotSchedule returns a bucket's schedule. It is zero if there is none.
func (c *Client) SnapshotSchedule(ctx context.Context, bucket string) (SnapshotSchedule, error) {
	list, err := c.SnapshotList(ctx, bucket)
	return list.Schedule, err
}

// SnapshotList returns a bucket's snapshots, its schedule, and whether that is failing.
func (c *Client) SnapshotList(ctx context.Context, bucket string) (list SnapshotList, err error) {
	err = c.doJSON(ctx, snapshotsCall("snapshot schedule", "GET", bucket), &list)
	return list, err
}

// SetSnapshotSchedule sets a bucket's schedule. The zero schedule ends it, and keeps its snapshots.
func (c *Client) SetSnapshotSchedule(ctx context.Context, bucket string, s SnapshotSchedule) error {
	k, err := snapshotsCall("set snapshot schedule", "PATCH", bucket).withJSON(SnapshotSettings{&s})
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// BlockingSnapshots lists the snapshots that keep a bucket from being deleted. Those that expire go with their
// bucket, and so do those that the mirror of all buckets has taken of a writable one.
func (c *Client) BlockingSnapshots(ctx context.Context, bucket string) ([]Snapshot, error) {
	list, err := c.Snapshots(ctx, bucket, false)
	isMirrors := func(s Snapshot) bool { return s.Mirror }
	if list = slices.DeleteFunc(list, func(s Snapshot) bool { return !s.Expires.IsZero() }); slices.ContainsFunc(list, isMirrors) {
		if m, err := c.Mirror(ctx, bucket); err == nil && m.OfSite && (m.State == MirrorSending || m.State == MirrorPromoted) {
			list = slices.DeleteFunc(list, isMirrors)
		}
	}
	return list, err
}
