package backup

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/server/api"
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

// encrypt turns on the encryption that a bucket needs before its first file, also in one that exists. If
// that is refused, the restore goes on with the files that need no key, and stays unfinished.
func (t *restoring) encrypt(ctx context.Context) error {
	const advice = ". Or pass --without-encryption to restore it as plaintext"
	if t.occupied {
		t.notePartial("", "its encryption, which is off: turn it on with 'bucketdb bucket encryption "+t.bucket+" on'")
		return nil
	}
	for _, s := range settingsAt(bucketsettings.BeforeData, t.head.Bucket) {
		_, err := s.Write(ctx, t.client, t.bucket, bucketsettings.Described(t.head.Bucket))
		switch {
		case err == nil:
			continue
		case object.IsKind(err, object.KindNotSupported):
			t.noKeys = object.Errorf(object.KindNotSupported, "it was encrypted: %w%s", err, advice)
		case !object.IsKind(err, object.KindPermission):
			return err
		}
		t.notePartial("", "its encryption: "+err.Error()+advice)
		t.failed = true
		return nil
	}
	t.encrypts = true
	return nil
}

// wasEncrypted reports whether an entry has to be stored encrypted. A snapshot without history does not
// record that, so the bucket's setting stands for each of its files.
func (t *restoring) wasEncrypted(e *Entry) bool {
	n := e.Node.Inode
	return e.Encrypted || !t.head.History && t.head.Bucket.Encryption && n != nil && n.Type == object.TypeRegular && n.Size > 0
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
// It replaces no rules that the bucket has.
func (t *restoring) restoreLifecycle(ctx context.Context, saved, present []byte) error {
	if saved == nil || t.o.Configures {
		return nil
	}
	all, err := lifecycle.Parse(saved)
	if err != nil {
		t.notePartial("", "its lifecycle rules, which cannot be read: "+err.Error())
		return nil
	}
	if have, err := lifecycle.Parse(present); err == nil && sameRules(have.RESTRules(), all.RESTRules()) {
		return nil
	}
	off := slices.DeleteFunc(all.RESTRules(), func(r api.LifecycleRule) bool { return !r.Off })
	if len(off) < len(all.Rules) {
		t.notePartial("", "its enabled lifecycle rules, which could delete the restored objects: set them again if you want them")
	}
	if len(off) == 0 {
		return nil
	}
	if present != nil || t.occupied {
		if have, err := lifecycle.Parse(present); err != nil || !sameRules(have.RESTRules(), off) {
			t.notePartial("", "its disabled lifecycle rules, because the bucket's own stay as they are")
		}
		return nil
	}
	_, err = t.client.SetLifecycle(ctx, t.bucket, off)
	if object.IsKind(err, object.KindPermission) || object.IsKind(err, object.KindNotSupported) || object.IsKind(err, object.KindInvalid) {
		t.notePartial("", "its disabled lifecycle rules: "+err.Error())
		return nil
	}
	return err
}

func sameRules(a, b api.LifecycleRules) bool {
	d := bucketsettings.Lifecycle.Compare(bucketsettings.Bucket{Lifecycle: a}, bucketsettings.Bucket{Lifecycle: b})
	return d.Old == d.New
}

// restoreRoot returns the attributes that the bucket's root is to get, and sets its lifecycle rules.
func (t *restoring) restoreRoot(ctx context.Context, saved map[string][]byte) (map[string][]byte, error) {
	root, err := t.client.GetAttr(ctx, t.root)
	if err != nil {
		return nil, err
	}
	if err := t.restoreLifecycle(ctx, saved[lifecycle.Attribute], root.Xattrs[lifecycle.Attribute]); err != nil {
		return nil, err
	}
	xattrs := withoutDeletingSettings(saved)
	t.restoreAccess(xattrs, root.Xattrs)
	return xattrs, nil
}

// confirmSettings reports the settings that a finished restore has left out, so that repeating it does not
// pass for a complete one. It sets only the grants to everyone, which a repetition may newly ask for.
func (t *restoring) confirmSettings(ctx context.Context, now api.Bucket, saved *object.Inode) error {
	for _, s := range settingsAt(bucketsettings.AfterData, t.head.Bucket) {
		if s.Compare(bucketsettings.Bucket{}, bucketsettings.Described(now)).New == "" {
			t.notePartial("", "its "+s.About().Title+", which the bucket lacks")
		}
	}
	if t.publishes() && !t.o.Configures {
		if err := t.restrictACLs(ctx); err != nil {
			return err
		}
	}
	root, err := t.client.GetAttr(ctx, t.root)
	if err != nil {
		return err
	}
	xattrs, err := t.restoreRoot(ctx, saved.Xattrs)
	if err != nil {
		return err
	}
	for _, s := range bucketsettings.All() {
		about := s.About()
		want, have := xattrs[about.Attribute], root.Xattrs[about.Attribute]
		switch {
		case want == nil || bytes.Equal(want, have):
		case t.publishes() && admitsEveryone(about.Attribute, want, t.root):
			if err := t.client.SetXattr(ctx, t.root, about.Attribute, want, false, false); err != nil {
				return err
			}
		case have == nil && about.Restore == bucketsettings.WithRoot && !t.o.Configures:
			t.notePartial("", "its "+about.Title+", which the bucket lacks")
		}
	}
	return nil
}
