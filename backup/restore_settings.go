package backup

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// settingsAt returns the settings of a saved bucket that a restore must write at a stage.
func settingsAt(stage bucketsettings.Stage, was api.Bucket) []bucketsettings.Setting {
	saved := bucketsettings.Described(was)
	return slices.DeleteFunc(bucketsettings.All(), func(s bucketsettings.Setting) bool {
		d := s.Compare(bucketsettings.Bucket{}, saved)
		return s.About().Restore != stage || d.Old == d.New
	})
}

// encrypt turns on the encryption that a bucket needs before its first file. A restore that is killed
// may leave it as if a user had made it, so one that exists gets it too. If that is refused, a new bucket
// is deleted again, and another gets plaintext, which is how 0.4.0 restores into a cluster without keys.
func (t *restoring) encrypt(ctx context.Context, made bool) error {
	if !t.resumed && !t.occupied {
		var err error
		for _, s := range settingsAt(bucketsettings.BeforeData, t.head.Bucket) {
			if err == nil {
				_, err = s.Write(ctx, t.client, t.bucket, bucketsettings.Described(t.head.Bucket))
			}
		}
		switch {
		case err == nil:
			t.encrypts = true
			return nil
		case made:
			err = object.Errorf(object.KindOf(err), "the bucket had encryption: %w. Or pass --without-encryption to restore it as plaintext", err)
			return errors.Join(err, t.client.DeleteBucket(ctx, t.bucket))
		case !object.IsKind(err, object.KindNotSupported) && !object.IsKind(err, object.KindPermission):
			return err
		}
	}
	t.plaintext = true
	t.report.warn("the bucket exists without encryption, so its files are restored as plaintext")
	return nil
}

// allowHistory gives the bucket what it needs to store versions and locks. A default retention comes
// last, and so does the suspension of versioning.
func (t *restoring) allowHistory(ctx context.Context) error {
	if !t.history {
		return nil
	}
	b, err := t.client.SetVersioning(ctx, t.bucket, true)
	if err == nil && t.locks && b.ObjectLock == nil {
		_, err = t.client.SetObjectLock(ctx, t.bucket, api.ObjectLock{})
	}
	return err
}

// finish gives the bucket the settings that would have been in the way, and takes the mark away.
func (t *restoring) finish(ctx context.Context) error {
	was := t.head.Bucket
	settings := settingsAt(bucketsettings.AfterData, was)
	if t.history && was.Versioning == bucketsettings.Suspended {
		if _, err := t.client.SetVersioning(ctx, t.bucket, false); err != nil {
			return err
		}
	}
	if t.locks {
		settings = append(settings, settingsAt(bucketsettings.WithLocks, was)...)
	} else if was.ObjectLock != nil && !t.head.History && !t.o.CurrentOnly && !t.o.WithoutLocks {
		t.report.warn("the bucket had object lock, but this snapshot has no locks, so nothing in it is locked")
	}
	for _, s := range settings {
		_, err := s.Write(ctx, t.client, t.bucket, bucketsettings.Described(was))
		if about := s.About(); about.AdminOnly != "" && object.IsKind(err, object.KindPermission) {
			t.notePartial("", "its "+about.Title+": "+err.Error())
		} else if err != nil {
			return err
		}
	}
	if err := t.client.RemoveXattr(ctx, t.root, attrRestoring); err != nil {
		return err
	}
	t.announcePolicy(ctx)
	t.warnOfQuota(ctx)
	return nil
}

// warnOfQuota says if the restored bucket is beyond its quota. Files that shared their bytes in the original,
// as after a rename in a bucket with versioning, may each count in full.
func (t *restoring) warnOfQuota(ctx context.Context) {
	if t.head.Bucket.Quota == nil {
		return
	}
	b, err := t.client.Bucket(ctx, t.bucket)
	if err != nil || b.Quota == nil || b.Usage == nil {
		return
	}
	if q, u := b.Quota, b.Usage; q.Bytes > 0 && u.Bytes > q.Bytes || q.Files > 0 && u.Files > q.Files {
		t.report.warn("it is beyond its quota, and refuses writes until you raise that: see 'bucketdb bucket quota %s'", t.bucket)
	}
}

// withoutDeletingSettings returns the attributes of a bucket's root without the settings that delete.
// They may be why the restore is needed.
func withoutDeletingSettings(xattrs map[string][]byte) map[string][]byte {
	xattrs = maps.Clone(xattrs)
	for _, s := range bucketsettings.All() {
		if about := s.About(); about.Effects&bucketsettings.Deletes != 0 {
			delete(xattrs, about.Attribute)
		}
	}
	return xattrs
}

// restoreLifecycle sets the saved lifecycle rules that are disabled, and reports the others.
func (t *restoring) restoreLifecycle(ctx context.Context, saved []byte) error {
	if saved == nil || t.o.Configures {
		return nil
	}
	all, err := lifecycle.Parse(saved)
	if err != nil {
		t.notePartial("", "its lifecycle rules, which cannot be read: "+err.Error())
		return nil
	}
	off := slices.DeleteFunc(all.RESTRules(), func(r api.LifecycleRule) bool { return !r.Off })
	if len(off) < len(all.Rules) {
		t.notePartial("", "its enabled lifecycle rules, which could delete the restored objects: set them again if you want them")
	}
	if len(off) == 0 {
		return nil
	}
	_, err = t.client.SetLifecycle(ctx, t.bucket, off)
	if object.IsKind(err, object.KindPermission) || object.IsKind(err, object.KindNotSupported) || object.IsKind(err, object.KindInvalid) {
		t.notePartial("", "its disabled lifecycle rules: "+err.Error())
		return nil
	}
	return err
}

// withoutPublicAccess changes the attributes of a bucket's root as Options.Private asks.
func (t *restoring) withoutPublicAccess(xattrs map[string][]byte) map[string][]byte {
	if !t.o.Private {
		return xattrs
	}
	if rest := bucketsettings.WithoutEveryone(string(xattrs[policy.Attribute])); rest != "" {
		xattrs[policy.Attribute] = []byte(rest)
	} else {
		delete(xattrs, policy.Attribute)
	}
	return xattrs
}
