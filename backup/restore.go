package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// attrRestoring is at a bucket while it is restored, and names the snapshot: the same restore goes on there.
const attrRestoring = "user.bucketdb.restoring"

// ErrLocks is in the chain of the error of a restore that needs Options.WithLocks.
var ErrLocks = errors.New("nobody could delete the restored bucket before that retention ends")

// ErrPublic is in the chain of the error of a restore that needs Options.Public.
var ErrPublic = errors.New("everyone would get access to the restored files")

// restoring is one restore of one snapshot.
type restoring struct {
	dir      *Dir
	client   *api.Client
	o        Options
	snapshot Snapshot
	head     Header
	bucket   string
	root     object.InodeID
	resumed  bool // some of it may be there
	occupied bool // the bucket has names, and no restore in progress

	exact     bool           // the user may store a file with its IDs and times; see put
	history   bool           // versions and markers are restored
	locks     bool           // and so are their locks
	plaintext bool           // nothing is to be encrypted
	encrypts  bool           // the bucket encrypts every new file
	noKeys    error          // why the cluster can encrypt nothing, if that is known
	versioned bool           // the bucket was, before this run
	present   *historyReader // what the bucket has, if that needs comparing
	presentAt presentKey
	policy    []byte // what finishDirs has stored as the bucket's policy
	published int64  // how many ACLs of the snapshot admit everyone, as far as next has read it

	mu        sync.Mutex // guards what follows
	report    Report
	failed    bool                      // what is missing may come with the next run
	linked    map[api.Name]restoredFile // the files that have several names, by their first
	toPublish []restoredFile            // those of an occupied bucket that are to get a public ACL
}

type restoredFile struct {
	id    object.InodeID
	entry *Entry
}

// Restore restores a snapshot into a bucket. It overwrites nothing: the bucket must be new, empty,
// or the result of an interrupted restore of the same snapshot. Each file appears atomically, with
// its attributes. A bucket into which the snapshot has already been restored is not changed; see
// Report.AlreadyRestored. Without Options.Public, nothing that it restores is public.
func (d *Dir) Restore(ctx context.Context, client *api.Client, s Snapshot, bucket string, o Options) (Report, error) {
	if o.WithLocks && (o.WithoutLocks || o.CurrentOnly) {
		return Report{}, object.Errorf(object.KindInvalid, "a restore cannot be both with and without locks")
	}
	ctx = api.WithPairs(ctx)
	unlock, err := d.lockForReading(ctx)
	if err != nil {
		return Report{}, err
	}
	defer unlock()
	in, err := d.openSelection(s, o.Path)
	if err != nil {
		return Report{}, err
	}
	defer in.Close()
	t := &restoring{dir: d, client: client, o: o, snapshot: s, head: in.Header, bucket: bucket, linked: map[api.Name]restoredFile{}}
	t.history = t.head.History && t.head.Bucket.Versioning != "" && !o.CurrentOnly
	t.locks = t.history && t.head.Bucket.ObjectLock != nil && !o.WithoutLocks
	if err := t.preview(ctx); err != nil {
		return Report{}, err
	}
	if err := t.begin(ctx); err != nil {
		return Report{}, err
	}
	for _, gap := range t.head.gaps(o) {
		t.notePartial("", gap+historyUnread)
	}
	if t.head.Inconsistent {
		t.notePartial("", inconsistency)
	}
	if t.occupied {
		err := t.confirm(ctx, in)
		return t.report, err
	}
	if err := t.restrictACLs(ctx); err != nil {
		return Report{}, err
	}
	dirs, err := t.files(ctx, in)
	if err == nil {
		err = t.lockLinked(ctx)
	}
	if err == nil {
		err = t.finishDirs(ctx, dirs)
	}
	if err == nil && !t.failed && in.lost == 0 { // a repaired list lets the next run go on
		err = t.finish(ctx)
	}
	return t.report, err
}

// preview refuses, before anything is created, a path that the snapshot lacks, and locks that the user
// may not expect: a bucket under another name is often a trial, or the source of a few files.
func (t *restoring) preview(ctx context.Context) error {
	ask := t.locks && t.bucket != t.snapshot.Bucket && !t.o.WithLocks
	if !ask && t.o.Path == "" {
		return nil
	}
	count, until, now := 0, time.Time{}, time.Now()
	for e, err := range t.dir.Entries(ctx, t.snapshot, t.o.Path) {
		if err != nil || !ask {
			return err
		}
		if r := e.Retention; r != nil && r.Mode == "compliance" && r.Until.After(now) {
			if count++; r.Until.After(until) {
				until = r.Until
			}
		}
	}
	if count == 1 {
		return object.Errorf(object.KindInvalid, "1 version is locked in compliance mode until %s, and %w", until.Format(time.DateOnly), ErrLocks)
	} else if count > 1 {
		return object.Errorf(object.KindInvalid, "%d versions are locked in compliance mode, the last until %s, and %w", count, until.Format(time.DateOnly), ErrLocks)
	}
	return nil
}

// mark is the value of attrRestoring. A restore with other options would leave a mixture.
func (t *restoring) mark() []byte {
	mark := t.snapshot.Bucket + "/" + t.snapshot.Name
	if t.o.Path != "" {
		mark += fmt.Sprintf(" path=%x", sha256.Sum256([]byte(t.o.Path)))
	}
	if t.head.History {
		mark += fmt.Sprintf(" history=%t locks=%t", t.history, t.locks)
	}
	if t.publishes() {
		mark += " public"
	}
	return []byte(mark)
}

// begin makes the bucket, or finds what an earlier run left of it.
func (t *restoring) begin(ctx context.Context) error {
	was := t.head.Bucket
	b, err := t.client.MakeBucket(ctx, api.NewBucket{Name: api.Name(t.bucket), Owner: was.Owner, Storage: &was.Storage, Compression: was.Compression})
	if object.IsKind(err, object.KindPermission) { // only an administrator makes buckets of others
		b, err = t.client.MakeBucket(ctx, api.NewBucket{Name: api.Name(t.bucket), Storage: &was.Storage, Compression: was.Compression})
	}
	made := err == nil
	if object.IsKind(err, object.KindBucketExists) {
		b, err = t.client.Bucket(ctx, t.bucket)
	}
	if err != nil {
		return err
	}
	t.root, t.versioned = object.InodeID(b.Root), b.Versioning != ""
	t.plaintext, t.encrypts = t.o.WithoutEncryption, b.Encryption
	err = t.probe(ctx)
	if err == nil && !made {
		err = t.resume(ctx, b)
	}
	if err == nil && was.Encryption && !t.encrypts && !t.plaintext {
		err = t.encrypt(ctx)
	}
	if err != nil || t.occupied {
		return err
	}
	if err := t.client.SetXattr(ctx, t.root, attrRestoring, t.mark(), false, false); err != nil {
		return err
	}
	return t.allowHistory(ctx)
}

// resume finds out what a bucket that exists has in it.
func (t *restoring) resume(ctx context.Context, b api.Bucket) error {
	root, err := t.client.Resolve(ctx, t.bucket, "")
	if err != nil {
		return err
	}
	if t.exact {
		t.present = &historyReader{client: t.client, bucket: t.bucket}
	}
	t.resumed = bytes.Equal(root.Xattrs[attrRestoring], t.mark())
	if t.resumed {
		return t.checkPrivate(root)
	}
	list, _, err := t.client.ReadDir(ctx, root.ID, "", 1, false)
	if err != nil {
		return err
	}
	t.occupied = len(list) > 0
	if !t.occupied && t.history && b.Versioning != "" { // its versions would mix with the restored ones
		page, err := t.client.History(ctx, t.bucket, api.HistoryOptions{Limit: 2})
		if err != nil {
			return err
		}
		t.occupied = len(page.Entries) > 1
	}
	if t.occupied && root.Xattrs[attrRestoring] != nil {
		return object.Errorf(object.KindBucketExists, "bucket %s has an unfinished restore of another snapshot, or with other options, and a restore never overwrites", t.bucket)
	}
	if t.occupied {
		return nil
	}
	t.present = nil
	return t.checkPrivate(root)
}

// problem notes what went wrong with one name, unless it goes wrong with all.
func (t *restoring) problem(ctx context.Context, e *Entry, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if _, rootErr := t.client.GetAttr(ctx, t.root); rootErr != nil || object.IsKind(err, object.KindNoSpace) || object.IsKind(err, object.KindQuota) || object.IsKind(err, object.KindPermission) {
		return err
	}
	t.note(e.label(), err.Error())
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failed = true
	return nil
}

func (t *restoring) note(path, why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.add(path, why)
}

func (t *restoring) warn(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.warn(format, args...)
}

func (t *restoring) notePartial(path, why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.addPartial(path, why)
}
