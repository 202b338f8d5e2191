package s3import

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A setting follows the source until it is changed here. To tell which side has changed it, the target's root has a note
// of each setting's last import.

// settingsNote is that note.
type settingsNote struct {
	Settings map[string]importedValue `json:"settings,omitempty"`
	Roles    map[string]string        `json:"roles,omitempty"` // that the users of an export were granted, or ""
	// Users is the Source.id of the bucket for which the users of an export were last given access here.
	Users string `json:"users,omitempty"`
	// Sources has the creation date, or "", of each bucket that was imported into this one, by Source.id.
	Sources map[string]string `json:"sources,omitempty"`
}

// importedValue has digests of a setting at the source and here, which may spell it differently.
type importedValue struct{ Source, Here string }

// settingsImport imports the settings of one bucket.
type settingsImport struct {
	*importer
	theirs  *sourceSettings
	ours    bucketsettings.Bucket
	created time.Time // of the target
	used    int64     // bytes of its quota
	caller  api.Login
	isAdmin bool
	note    settingsNote
	saved   string // the note as it is stored
	closed  bool   // a setting that restricts is missing, so none that admits is written

	raisesQuota bool // the source allows more than the quota here, which the data may need
}

func rowNamed(name string) bucketsettings.Setting {
	all := bucketsettings.All()
	if i := slices.IndexFunc(all, func(s bucketsettings.Setting) bool { return s.About().Name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// noteAttribute is one that only the caller's equals can write, where there is such a one.
func (s *settingsImport) noteAttribute() string {
	if s.isAdmin {
		return "trusted.bucketdb.import"
	}
	return "user.bucketdb.import"
}

// openSettings creates the target if necessary, and reads its settings.
func (im *importer) openSettings(ctx context.Context, theirs *sourceSettings) (*settingsImport, error) {
	who, err := im.to.WhoAmI(ctx)
	if err != nil {
		return nil, err
	}
	s := &settingsImport{importer: im, theirs: theirs, caller: who, isAdmin: !who.Required || who.Role == "owner"}
	if _, err := im.openTarget(ctx); err != nil {
		return nil, err
	}
	xattrs, err := s.readOurs(ctx)
	if err != nil {
		return nil, err
	}
	s.readNote(xattrs)
	if s.DryRun && s.exists && !s.isAdmin && !s.ours.Encryption && !slices.Contains(s.forecast.Actions, "set-encryption") {
		im.noKey = errors.New("the nodes have no encryption keys, or the bucket's policy denies turning encryption on")
	}
	if s.isAdmin {
		err := im.to.CheckConfiguration(ctx, api.ConfigurationCheck{Buckets: map[string]api.BucketChange{im.target: {Encryption: new(true)}}})
		if kind := object.KindOf(err); err != nil && (kind == object.KindInvalid || kind == object.KindNotSupported) {
			im.noKey = err
		}
	}
	return s, nil
}

// readNote takes the note from the attributes of the target's root.
func (s *settingsImport) readNote(xattrs map[string][]byte) {
	if s.saved = string(xattrs[s.noteAttribute()]); json.Unmarshal([]byte(s.saved), &s.note) != nil {
		s.note = settingsNote{}
	}
	if s.note.Settings == nil {
		s.note.Settings = map[string]importedValue{}
	}
	if s.note.Sources == nil {
		s.note.Sources = map[string]string{}
	}
}

// readOurs reads the target's settings, and returns the attributes of its root.
func (s *settingsImport) readOurs(ctx context.Context) (xattrs map[string][]byte, err error) {
	if !s.exists {
		return nil, nil
	}
	document, err := s.to.Policy(ctx, s.target) // only an owner may
	if object.IsKind(err, object.KindPermission) {
		return nil, cli.Advise(fmt.Errorf("importing history needs the owner role in %s: %w", s.target, err),
			"Without --all and --history, import copies the current objects of a bucket, for which the write role is enough.")
	} else if err != nil && !object.IsKind(err, object.KindNoAttr) {
		return nil, err
	}
	b, err := s.to.Bucket(ctx, s.target)
	if err != nil {
		return nil, err
	}
	root, err := s.to.GetAttr(ctx, object.InodeID(b.Root))
	if err != nil {
		return nil, err
	}
	described := bucketsettings.Described(b)
	s.root, s.ours = root.ID, bucketsettings.Stored{Root: root.ID, Xattrs: root.Xattrs, Control: &control.State{}}.Read()
	s.ours.Versioning, s.ours.ObjectLock, s.ours.Encryption, s.ours.Quota = described.Versioning, described.ObjectLock, described.Encryption, described.Quota
	s.ours.Owner, s.created = b.Owner, b.Created
	if b.Usage != nil {
		s.used = b.Usage.Bytes
	}
	if s.ours.Lifecycle, s.ours.Policy = b.Lifecycle, string(document); b.Webhook != nil {
		s.ours.Webhook = *b.Webhook
	}
	return root.Xattrs, nil
}

// isAfterData reports whether a setting could be in the way of the data, or would open a bucket that is not complete.
func (s *settingsImport) isAfterData(name string) bool {
	return name == "quota" && !s.raisesQuota || name == "policy" || name == "ownership" || name == "acl"
}

func (s *settingsImport) applyBeforeData(ctx context.Context) error {
	if err := s.noteCreators(ctx); err != nil {
		return err
	}
	ours, theirs := s.ours.Quota.Bytes, s.theirs.Quota.Bytes
	s.raisesQuota = ours > 0 && (theirs == 0 || theirs > ours)
	if err := s.applyEach(ctx, false); err != nil {
		return err
	}
	if s.versioning, s.encrypts = s.ours.Versioning, s.ours.Encryption; s.versioned && s.versioning == "" {
		return fmt.Errorf("%s needs versioning for the history of %s", s.target, s.from.bucket)
	}
	return nil
}

func (s *settingsImport) applyAfterData(ctx context.Context) error {
	if !s.DryRun { // that has changed s.ours alone
		if _, err := s.readOurs(ctx); err != nil { // the data may have taken days
			return err
		}
	}
	if err := s.applyEach(ctx, true); err != nil {
		return err
	}
	s.reportRulesToTurnOn()
	used := s.used
	if s.DryRun {
		used += s.result.Bytes
	}
	if limit := s.ours.Quota.Bytes; limit > 0 && used >= limit {
		s.printAboutBucket("warning", "quota: its %s fill the quota of %s, so writes fail: raise it with 'bucketdb bucket quota %s --bytes SIZE'",
			cli.Bytes(uint64(used)), cli.Bytes(uint64(limit)), s.target)
	}
	return nil
}

func (s *settingsImport) applyEach(ctx context.Context, afterData bool) error {
	for _, r := range settingReaders() {
		if s.isAfterData(r.name) != afterData {
			continue
		}
		row, unread := rowNamed(r.name), s.theirs.unread[r.name]
		if !s.skips(r.name) {
			s.report(r.name)
		}
		var err error
		switch {
		case r.name == "policy":
			err = s.applyAccess(ctx)
		case s.skips(r.name) || row == nil:
		case r.name == "quota" && s.theirs.server == bucketDB && s.ours.Quota == (api.Quota{}):
			s.printAboutBucket("warning", "quota: S3 does not show whether it has one: see 'bucketdb bucket quota' at the source")
		case r.name == "quota" && s.theirs.server != minio: // S3 does not show it
		case unread != nil:
			s.closed = s.closed || row.About().Effects&bucketsettings.Restricts != 0
		case r.name == "webhook":
			err = s.applyWebhook(ctx)
		default:
			err = s.apply(ctx, row, s.theirs.Bucket)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// report prints what the source's setting loses on its way.
func (s *settingsImport) report(name string) {
	if err := s.theirs.unread[name]; err != nil {
		s.result.denied = s.result.denied || statusOf(err) == 403
		s.lackSetting(name, "it cannot be read: %v", err)
	}
	for _, what := range s.theirs.lacks[name] {
		s.lackSetting(name, "%s", what)
	}
	for _, what := range s.theirs.warnings[name] {
		s.printAboutBucket("warning", "%s: %s", name, what)
	}
}

var (
	errChangedHere = errors.New("it was set both here and at the source, so the value here stays")
	errClosed      = errors.New("it is left out, because the public access block is")
)

// apply makes a setting follow the source. Its error ends the import of the bucket.
func (s *settingsImport) apply(ctx context.Context, row bucketsettings.Setting, want bucketsettings.Bucket) error {
	err := row.Validate(&want)
	if err == nil {
		err = s.follow(ctx, row, want)
	}
	return s.conclude(ctx, row.About().Name, err)
}

// conclude notes a setting that has followed the source, or reports the error for which it has not.
func (s *settingsImport) conclude(ctx context.Context, name string, err error) error {
	switch {
	case err == nil:
		return s.saveNote(ctx)
	case endsBucket(ctx, err):
		return err
	case name == "versioning":
		s.result.unset++
		s.printAboutBucket("missing", "versioning: %s", cli.Message(err))
	default:
		s.closed = s.closed || name == "public_access_block"
		s.lackSetting(name, "%s", cli.Message(err))
	}
	return nil
}

func digestOf(row bucketsettings.Setting, b bucketsettings.Bucket) string {
	if row.About().Name == "versioning" { // its comparison takes a suspended one for none
		return b.Versioning
	}
	return textDigest(row.Compare(bucketsettings.Bucket{}, b).New)
}

func (s *settingsImport) follow(ctx context.Context, row bucketsettings.Setting, want bucketsettings.Bucket) error {
	name, theirs, ours := row.About().Name, digestOf(row, want), digestOf(row, s.ours)
	d, last := row.Compare(s.ours, want), s.note.Settings[name]
	switch {
	case theirs == ours || name != "versioning" && d.Old == d.New:
	case theirs == last.Source:
		return nil // only this side has changed
	case ours != last.Here && (name != "versioning" || ours != ""):
		return errChangedHere
	case d.Obstacle != "":
		return errors.New(d.Obstacle)
	case s.closed && row.About().Effects&bucketsettings.Admits != 0 && theirs != "":
		return errClosed
	default:
		if err := s.write(ctx, row, want); err != nil {
			return err
		}
	}
	s.remember(name, importedValue{theirs, digestOf(row, s.ours)})
	return nil
}

func (s *settingsImport) remember(name string, v importedValue) {
	if s.note.Settings[name] = v; v == (importedValue{}) {
		delete(s.note.Settings, name)
	}
}

// write changes a setting, and reads it back.
func (s *settingsImport) write(ctx context.Context, row bucketsettings.Setting, want bucketsettings.Bucket) (err error) {
	if slices.ContainsFunc(want.ACL, bucketsettings.IsPublicGrant) && row.About().Name == "acl" {
		if err := s.checkMayPublish(ctx); err != nil { // the cluster would store the ACL, and ignore it
			return err
		}
	}
	switch name := row.About().Name; {
	case name == "encryption" && want.Encryption && s.noKey != nil:
		return s.noKey
	case !s.isAdmin && row.About().AdminOnly != "":
		return errors.New(row.About().AdminOnly)
	case !s.isAdmin && row.About().PatchField == "" && name != "policy":
		return errors.New("only an administrator can import it: set it through S3")
	case s.DryRun:
		return s.previewSetting(ctx, row, want)
	case name == "policy" && want.Policy == "":
		err = s.to.DeletePolicy(ctx, s.target)
	case name == "policy":
		err = s.to.SetPolicy(ctx, s.target, []byte(want.Policy))
	case name == "versioning" && s.ours.Versioning == "" && want.Versioning == bucketsettings.Suspended:
		// Only an enabled one can be suspended. The note lets a run go on that follows a kill in between.
		s.note.Settings[name] = importedValue{Here: bucketsettings.Enabled}
		if err = s.saveNote(ctx); err == nil {
			_, err = s.to.SetVersioning(ctx, s.target, true)
		}
		if err != nil {
			return err
		}
		fallthrough
	default:
		_, err = row.Write(ctx, s.to, s.target, want)
	}
	if err == nil {
		_, err = s.readOurs(ctx)
	}
	return err
}

func (s *settingsImport) saveNote(ctx context.Context) error {
	raw, _ := json.Marshal(s.note) // it has only strings
	if s.DryRun || string(raw) == s.saved || s.saved == "" && string(raw) == "{}" {
		return nil
	}
	if err := s.to.SetXattr(ctx, s.root, s.noteAttribute(), raw, false, false); err != nil {
		return fmt.Errorf("noting the imported settings of %s: %w", s.target, err)
	}
	s.saved = string(raw)
	return nil
}
