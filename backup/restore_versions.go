package backup

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file restores files and markers through the bucket's history, each in one request.

// probe finds out whether the user may store versions: then a version of a directory is refused as invalid.
func (t *restoring) probe(ctx context.Context) error {
	dir := api.HistoryEntry{Key: staged + "probe/", Node: api.Inode{Inode: &object.Inode{Type: object.TypeDirectory}}}
	_, err := t.client.PutVersion(ctx, t.bucket, api.NewVersion{Entry: dir}, nil)
	switch {
	case object.IsKind(err, object.KindInvalid):
		t.exact = true
	case object.IsKind(err, object.KindPermission) && !t.history: // current files can also be written by inode
	default:
		return err
	}
	return nil
}

// next returns the next entry that the restore is to make, as it is to be made.
func (t *restoring) next(in *selection) (*Entry, error) {
	for {
		e, err := in.next()
		if err != nil {
			return nil, err
		}
		if !t.history && !e.IsCurrent() {
			continue
		}
		if !t.history {
			e.VersionID = ""
		}
		if !t.locks {
			e.Retention, e.LegalHold = nil, false
		}
		e.Encrypted = t.wasEncrypted(e) && !t.plaintext
		if t.restoreACL(e) {
			t.published++
		}
		return e, nil
	}
}

// presentKey has the versions that the bucket has under one key, by ID. The current file is also under "".
type presentKey struct {
	key      api.Name
	versions map[string]*api.HistoryEntry
}

// presentAs returns what the bucket has in the place of an entry, or nil. Paths must ascend.
func (t *restoring) presentAs(ctx context.Context, e *Entry) (*api.HistoryEntry, error) {
	if t.present == nil {
		return nil, nil
	}
	if t.presentAt.key != e.Path {
		t.presentAt = presentKey{e.Path, map[string]*api.HistoryEntry{}}
	}
	for ; ; t.present.skip() {
		h, err := t.present.peek(ctx)
		if err != nil || h == nil || h.Key > e.Path {
			return t.presentAt.versions[e.VersionID], err
		}
		if h.Key != e.Path {
			continue
		}
		if t.presentAt.versions[h.ID] = h; !h.Noncurrent && !h.Marker {
			t.presentAt.versions[""] = h
		}
	}
}

// isRestored reports whether a version in the bucket is what put makes of an entry.
func (t *restoring) isRestored(e *Entry, have *api.HistoryEntry) bool {
	if e.Marker || have.Marker {
		return e.Marker == have.Marker
	}
	return have.Node.Inode != nil && sameFile(have.Node.Inode, e.Node.Inode) && (have.Encrypted || !e.Encrypted)
}

// isLockedAs reports whether a version has the lock of an entry, or a stronger one.
func isLockedAs(have *api.HistoryEntry, e *Entry) bool {
	r, want := have.Retention, e.Retention
	return (have.LegalHold || !e.LegalHold) &&
		(want == nil || r != nil && !r.Until.Before(want.Until) && (r.Mode == want.Mode || r.Mode == "compliance"))
}

// put stores an entry that is no directory and no link. have is what the bucket has in its place, or nil.
func (t *restoring) put(ctx context.Context, e *Entry, precedes string, have *api.HistoryEntry) error {
	if have != nil && !t.isRestored(e, have) {
		return errInUse()
	}
	if have == nil && e.Encrypted && t.noKeys != nil {
		return t.noKeys
	}
	if have == nil {
		stored, err := t.send(ctx, e, precedes)
		if object.IsKind(err, object.KindPrecondition) || object.IsKind(err, object.KindExists) {
			stored, err = t.findRestored(ctx, e)
		}
		if e.Encrypted && object.IsKind(err, object.KindNotSupported) {
			return object.Errorf(object.KindNotSupported, "%w. Or pass --without-encryption to restore it as plaintext", err)
		}
		if err != nil {
			return err
		}
		have = &stored
	}
	if !e.Marker {
		t.made(e, have.Node.ID)
	}
	return nil
}

// findRestored returns what has taken an entry's place since the bucket was listed, if that is the entry.
// The last request of a killed restore may commit that late.
func (t *restoring) findRestored(ctx context.Context, e *Entry) (api.HistoryEntry, error) {
	all, err := versionsOf(ctx, t.client, t.bucket, e.Path)
	for _, h := range all {
		if (h.ID == e.VersionID || e.VersionID == "" && !h.Noncurrent) && t.isRestored(e, &h) {
			return h, nil
		}
	}
	return api.HistoryEntry{}, cmp.Or(err, errInUse())
}

func errInUse() error {
	return object.Errorf(object.KindExists, "skipped because the name is now in use")
}

func (t *restoring) send(ctx context.Context, e *Entry, precedes string) (api.HistoryEntry, error) {
	v := api.NewVersion{Entry: api.HistoryEntry{Key: e.Path, ID: e.VersionID, Noncurrent: e.Noncurrent, Marker: e.Marker,
		Node: e.Node, Encrypted: e.Encrypted}, Precedes: precedes}
	if t.versioned && !t.history { // it is a new version, after any that the bucket has
		v.Entry.ID = api.VersionIDAt(time.Now(), false)
	}
	if n := e.Node.Inode; !e.Marker && needsNewETag(n) {
		v.Entry.Node.Inode = new(*withRecordFor(n, n.ETag()))
		v.Entry.Node.ETagValue = n.ETag()
	}
	if !e.mayHaveLinks() { // a locked file gets no more names, so see lockLinked
		v.Entry.Retention, v.Entry.LegalHold = e.Retention, e.LegalHold
	}
	if v.Sparse = !e.Marker && e.Node.Type == object.TypeRegular && !isDense(e); v.Sparse {
		for _, p := range e.Pieces {
			v.Data = append(v.Data, api.ChangedRange{Offset: p.Offset, Length: p.Size})
		}
	}
	stored, err := t.sendWithContent(ctx, v, e.Pieces)
	if object.IsKind(err, object.KindPermission) && !e.Marker && !t.o.Configures {
		// Only an administrator can store an ACL. Unless it is public, it would be void in this bucket anyway.
		if rest := withoutACL(v.Entry.Node.Xattrs); len(rest) != len(v.Entry.Node.Xattrs) {
			if t.hasPublicACL(e) {
				t.note(e.label(), "its public ACL, which only an administrator can restore")
			}
			v.Entry.Node.Inode = new(*v.Entry.Node.Inode)
			v.Entry.Node.Xattrs = rest
			return t.sendWithContent(ctx, v, e.Pieces)
		}
	}
	return stored, err
}

func (t *restoring) sendWithContent(ctx context.Context, v api.NewVersion, list []Piece) (api.HistoryEntry, error) {
	if v.ContentBytes() > smallFile {
		body := &pieces{dir: t.dir, list: list, moved: t.o.Moved}
		defer body.Close()
		return t.client.PutVersion(ctx, t.bucket, v, body)
	}
	content, err := t.readSmall(list)
	if err != nil {
		return api.HistoryEntry{}, err
	}
	stored, err := t.client.PutVersion(ctx, t.bucket, v, content)
	if t.o.Moved != nil && err == nil {
		t.o.Moved(content.Size())
	}
	return stored, err
}

// lockLinked locks the files that have several names, now that they have them all.
func (t *restoring) lockLinked(ctx context.Context) error {
	for _, file := range t.linked {
		e := file.entry
		if !e.isLocked() {
			continue
		}
		change := api.VersionChange{Key: e.Path, ID: e.VersionID, Retention: e.Retention}
		if e.LegalHold {
			change.LegalHold = new(true)
		}
		if err := t.problem(ctx, e, t.client.ChangeVersion(ctx, t.bucket, change)); err != nil {
			return err
		}
	}
	return nil
}
