package bucketsettings

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These settings keep earlier content.

var versioning = &row[string]{
	Facts: Facts{Name: "versioning", Title: "versioning", PatchField: "versioning", Action: "s3:PutBucketVersioning",
		Takeover: TakeTheirs, Restore: AfterData,
		Command: &Command{Words: switchWords, Short: "Show or set a bucket's versioning",
			Long: "Show or set whether a bucket keeps versions of its objects. With versioning on, objects that are\n" +
				"replaced or deleted, including through a mount, can be listed (bucketdb versions) and restored\n" +
				"(bucketdb restore). A file written in place keeps the content it had when it was opened. Versions\n" +
				"use space until they are deleted or a lifecycle rule expires them. off keeps existing versions."}},
	field: func(b *Bucket) *string { return &b.Versioning },
	parse: func(word string) (string, error) {
		on, err := parseSwitch(word)
		return versioningState(on), err
	},
	format:   func(state string) string { return cmp.Or(state, "never enabled") },
	validate: func(state *string) error { return configtext.Choose("versioning", state, Enabled, Suspended) },
	review: func(old, wanted string, d *Difference) {
		if old != Enabled && wanted != Enabled { // no request leads from one of the other states to the other
			d.New = d.Old
		}
	},
	merge: func(theirs, own string) string { return cmp.Or(theirs, own) },
	load: func(s Stored) string {
		if v := s.Control.Versioning(s.Root); v != nil {
			return versioningState(v.Enabled())
		}
		return ""
	},
	send: func(c *api.Client, ctx context.Context, bucket, state string) (api.Bucket, error) {
		return c.SetVersioning(ctx, bucket, state == Enabled)
	},
	public: describedBy(func(d *api.Bucket) *string { return &d.Versioning }),
	patch:  patchedBy(func(in api.BucketChange) *bool { return in.Versioning }, Node.SetVersioning),
}

// CheckRetention refuses settings that lack another one which they need.
func CheckRetention(b Bucket) error {
	switch {
	case b.ObjectLock != nil && b.Versioning != Enabled:
		return invalid("object lock needs versioning: enabled")
	case b.MountRetention && (b.ObjectLock == nil || b.ObjectLock.Mode == ""):
		return invalid("mount retention needs object lock with a default retention")
	}
	return nil
}

func versioningState(enabled bool) string {
	if enabled {
		return Enabled
	}
	return Suspended
}

const (
	actionObjectLock       = "s3:PutBucketObjectLockConfiguration"
	governance, compliance = "governance", "compliance"
)

var objectLock = &row[*api.ObjectLock]{
	Facts: Facts{Name: "object_lock", Title: "object lock and its default retention", PatchField: "object_lock", Action: actionObjectLock,
		Takeover: KeepOwnAndReport, Restore: WithLocks},
	field: func(b *Bucket) **api.ObjectLock { return &b.ObjectLock },
	keep:  keepRetention,
	validate: func(lock **api.ObjectLock) error {
		err := configtext.Choose("the mode of object lock", &(*lock).Mode, "", governance, compliance)
		if err == nil {
			_, err = retentionOf(**lock)
		}
		return err
	},
	review: func(old, wanted *api.ObjectLock, d *Difference) {
		d.warnIf(old == nil, "cannot be undone")
		if wanted == nil {
			d.Obstacle = "it cannot be turned off"
		}
	},
	addTo: func(change *api.BucketChange, lock *api.ObjectLock) { change.ObjectLock = lock },
	load: func(s Stored) *api.ObjectLock {
		v := s.Control.Versioning(s.Root)
		if v == nil || !v.Locks {
			return nil
		}
		modes := [...]string{object.Governance: governance, object.Compliance: compliance}
		return &api.ObjectLock{Mode: modes[v.Retain.Mode], Days: v.Retain.Days, Years: v.Retain.Years}
	},
	send: func(c *api.Client, ctx context.Context, bucket string, lock *api.ObjectLock) (api.Bucket, error) {
		if lock == nil {
			return api.Bucket{}, invalid("object lock cannot be turned off")
		}
		return c.SetObjectLock(ctx, bucket, *lock)
	},
	public: describedBy(func(d *api.Bucket) **api.ObjectLock { return &d.ObjectLock }),
	patch: patchedBy(func(in api.BucketChange) *api.ObjectLock { return in.ObjectLock }, func(n Node, ctx context.Context, bucket string, lock api.ObjectLock) error {
		r, err := retentionOf(lock)
		if err != nil {
			return err
		}
		return n.SetLocks(ctx, bucket, r)
	}),
}

func retentionOf(in api.ObjectLock) (control.Retention, error) {
	const maxYears = 100
	mode := map[string]object.RetentionMode{governance: object.Governance, compliance: object.Compliance}[in.Mode]
	if in != (api.ObjectLock{}) && (mode == object.NoRetention || min(in.Days, in.Years) != 0 || in.Days == in.Years || in.Days > 365*maxYears || in.Years > maxYears) {
		return control.Retention{}, invalid("a default retention has the mode governance or compliance, and either days or years, up to %d years", maxYears)
	}
	return control.Retention{Mode: mode, Days: in.Days, Years: in.Years}, nil
}

var mountRetention = &row[bool]{
	Facts: Facts{Name: "mount_retention", Title: "mount retention", PatchField: "mount_retention", Action: actionObjectLock,
		Takeover: KeepOwn, Restore: WithLocks,
		Command: &Command{Words: switchWords, Short: "Show or set whether default retention covers a mount's files",
			Long: "Show or set whether the default retention of object lock covers files that are written on a mount.\n" +
				"With it on, such a file stays writable while it is current, but cannot be deleted by its version ID.\n" +
				"Each version is locked from the moment at which it is overwritten, renamed or removed. The bucket\n" +
				"needs a default retention, which S3 clients set. off leaves existing locks in place."}},
	field:  func(b *Bucket) *bool { return &b.MountRetention },
	parse:  parseSwitch,
	format: formatSwitch,
	load: func(s Stored) bool {
		v := s.Control.Versioning(s.Root)
		return v != nil && v.MountRetention
	},
	send:   (*api.Client).SetMountRetention,
	public: describedBy(func(d *api.Bucket) *bool { return &d.MountRetention }),
	patch:  patchedBy(func(in api.BucketChange) *bool { return in.MountRetention }, Node.SetMountRetention),
}
