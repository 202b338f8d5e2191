package s3import

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// syncKey makes the versions of a key follow the source's. It copies the latest one first, so that readers never get
// an older one for it, and deletes last, so that they never miss a file that is only being replaced.
func (im *importer) syncKey(ctx context.Context, key string, theirs []version, ours []api.HistoryEntry, out *outcome) error {
	switch {
	case max(len(theirs), len(ours)) > maxVersions:
		return errTooManyVersions
	case len(ours) > 0 && ours[0].Unreadable != "":
		return fmt.Errorf("it cannot be compared with what is here: %s", ours[0].Unreadable)
	case strings.HasSuffix(key, "/"):
		return im.syncDirKey(ctx, key, theirs, ours, out)
	}
	p, err := im.vacate(ctx, im.pair(key, theirs, ours), out)
	if err != nil {
		return err
	}
	var failed error
	unreplaced := map[int64]bool{} // the times of the versions that have failed
	hasLatest := true
	for i, v := range p.theirs {
		if p.copies[i] == nil {
			err = im.add(ctx, p, i, out)
		} else {
			err = im.revisitVersion(ctx, p, i, out)
		}
		switch {
		case err == nil:
			if id := p.idOf(i); id != v.id {
				out.renumbered, out.newIDs = out.renumbered+1, append(out.newIDs, [2]string{v.id, id})
			}
		case endsBucket(ctx, err):
			return err
		default:
			out.fail(v, err)
			hasLatest, unreplaced[v.modified.UnixMilli()] = hasLatest && i > 0, true
			if im.isRetryable(err) {
				failed = reported{err}
			}
		}
	}
	if len(p.stale) > 0 {
		isReplaced := func(e *api.HistoryEntry) bool {
			return (hasLatest || e.Noncurrent) && !unreplaced[timeOf(e).UnixMilli()]
		}
		if err := im.prune(ctx, p, out, isReplaced); err != nil {
			return err
		}
	}
	if p.isWrittenHere() && len(out.lacks) == 0 && len(p.theirs) > 0 {
		out.warn(version{}, "it was written or deleted here, so the source's versions are noncurrent")
	}
	if im.Verify && failed == nil {
		return im.verify(ctx, key, p.theirs, out)
	}
	return failed
}

// replacesNull reports whether the ith version is stored in the place of the key's current file, as a write would be
// without versioning.
func (im *importer) replacesNull(p *pairing, i int) bool {
	v := p.theirs[i]
	return i == 0 && v.isNull() && !v.marker && im.versioning != bucketsettings.Enabled && p.current() != nil && isNull(p.current())
}

// vacate deletes the stale copies that have the ID of a version which is to be added. As a rule that is the null one.
func (im *importer) vacate(ctx context.Context, p *pairing, out *outcome) (*pairing, error) {
	needed := map[string]bool{}
	for i := range p.theirs {
		if p.copies[i] == nil && !im.replacesNull(p, i) {
			needed[p.idOf(i)] = true
		}
	}
	isInTheWay := func(e *api.HistoryEntry) bool { return needed[e.ID] }
	if im.DryRun || !slices.ContainsFunc(p.stale, isInTheWay) {
		return p, nil
	}
	if err := im.prune(ctx, p, out, isInTheWay); err != nil {
		return nil, err
	}
	ours, err := im.entriesOf(ctx, p.key)
	return im.pair(p.key, p.theirs, ours), err
}

// errWrittenHere is why a version is not copied.
var errWrittenHere = errors.New("skipped because the key was written or deleted here: delete that version here to get the source's")

// add copies the ith version.
func (im *importer) add(ctx context.Context, p *pairing, i int, out *outcome) error {
	v, replaces := p.theirs[i], im.replacesNull(p, i)
	if p.isWrittenHere() && (im.versioning == "" || !p.isBelowTop(i)) || v.isNull() && slices.ContainsFunc(p.foreign, isNull) ||
		replaces && isChangedHere(p.current()) {
		return errWrittenHere
	}
	node := &object.Inode{Type: object.TypeRegular, Btime: p.born[i]}
	in := api.NewVersion{Entry: api.HistoryEntry{Key: api.Name(p.key), ID: p.idOf(i), Marker: v.marker, Node: api.Inode{Inode: node}}}
	// Below a younger copy that is about to be deleted, the latest version waits as a noncurrent one.
	in.Entry.Noncurrent = i > 0 || p.isBelowTop(i) && !replaces
	if !in.Entry.Noncurrent && p.current() != nil {
		in.Replaces = p.current().Node.Version
	}
	var content io.Reader
	var lacks []string
	if v.marker {
		node.Ctime = im.from.markerTime(p.key, v.modified)
	} else {
		got, d, err := im.open(ctx, v, v.size)
		if err != nil {
			return err
		}
		defer got.Body.Close()
		if im.fill(&in.Entry, v, d); in.Entry.Encrypted && im.noKey != nil {
			return errCannotEncrypt(im.noKey)
		}
		if !im.Verify || im.DryRun { // a verification warns of them too
			d.warnOfParts(v, out)
		}
		if lacks = d.lacks.reasons; !im.DryRun {
			content = im.verified(v, got)
		}
	}
	if err := im.putVersion(ctx, in, content); err != nil {
		return err
	}
	if replaces {
		out.freed(p.current().Node.Inode)
		p.stale = slices.DeleteFunc(p.stale, isNull)
	}
	out.copied(v)
	out.lack(v, lacks...)
	return nil
}

func (im *importer) putVersion(ctx context.Context, in api.NewVersion, content io.Reader) error {
	if im.DryRun {
		return im.previewVersion(ctx, in.Entry)
	}
	_, err := im.to.PutVersion(ctx, im.target, in, content)
	if in.Entry.Encrypted && object.IsKind(err, object.KindNotSupported) { // only an administrator learns that beforehand
		return errCannotEncrypt(err)
	}
	return err
}

// errCannotEncrypt is why a version is skipped that would become plaintext.
func errCannotEncrypt(why error) error {
	return permanent{fmt.Errorf("it is encrypted at the source (store it unencrypted with --skip encryption): %w", why)}
}

// permanent is an error that another attempt would have too.
type permanent struct{ error }

// fill gives a new entry the attributes of a version.
func (im *importer) fill(e *api.HistoryEntry, v version, d description) {
	n, modified := e.Node.Inode, v.modified.UnixNano()
	stated := statedAttributes(d.meta, false)
	n.Size, n.ETagValue, n.ContentType, n.Meta = v.size, v.plainETag(), d.contentType, d.meta
	n.Mode, n.UID, n.GID = stated.Mode, stated.UID, stated.GID
	n.Modified, n.Atime, n.Mtime = modified, modified, *cmp.Or(statedMtime(d.meta), &modified)
	e.Retention, e.LegalHold = d.retention, d.hold
	e.Encrypted = im.encrypts || d.encrypted && !im.skips("encryption")
	came := origin{Tags: textDigest(aws.ToString(d.tags)), Attributes: attributesToNote(d.meta)}
	n.Xattrs = map[string][]byte{object.XattrOrigin: []byte(im.originFor(v, d, e.Encrypted, came).String())}
	for _, x := range d.xattrs() {
		n.Xattrs[string(x.Name)] = x.Value
	}
}

// originFor returns the origin of a version's copy, with the tags and attributes of came.
func (im *importer) originFor(v version, d description, encryptedHere bool, came origin) origin {
	return origin{Seal: im.from.seal(v), Version: v.id, Tags: came.Tags, Attributes: came.Attributes, Encrypted: d.encrypted,
		Partial: slices.Contains(d.lacks.kinds, "metadata") || d.encrypted && !encryptedHere}
}

// hasOwnTags reports whether the tags of a copy were changed here.
func hasOwnTags(e *api.HistoryEntry) bool {
	return !e.Marker && textDigest(tagsOf(e.Node.Inode)) != originOf(e.Node.Inode).Tags
}

// isChangedHere reports whether replacing a copy would discard something that was set here.
func isChangedHere(e *api.HistoryEntry) bool {
	return hasOwnTags(e) || !e.Marker && hasOwnAttributes(e.Node.Inode)
}

// prune deletes those stale copies of a key that are wanted. It first lists the key again on both sides: a long
// listing may have skipped a version, and its entries here may be minutes old.
func (im *importer) prune(ctx context.Context, p *pairing, out *outcome, wanted func(*api.HistoryEntry) bool) error {
	theirs, err := im.from.versionsOf(ctx, p.key, im.versioned)
	if err != nil {
		return err
	}
	ours, err := im.entriesOf(ctx, p.key)
	if err != nil {
		return err
	}
	if max(len(theirs), len(ours)) > maxVersions {
		return errTooManyVersions
	}
	if strings.HasSuffix(p.key, "/") && len(theirs) > 0 && theirs[0].marker {
		theirs = nil
	}
	if len(p.theirs) == 0 && len(theirs) > 0 { // the listing has yet to reach it, and another worker may be replacing it
		return nil
	}
	now, wasStale := im.pair(p.key, theirs, ours), map[string]bool{}
	for _, e := range p.stale {
		wasStale[e.ID] = true
	}
	for _, e := range slices.Backward(now.stale) { // so that none of them becomes current
		if !wanted(e) || !wasStale[e.ID] {
			continue
		}
		switch why := im.whyKept(now, e); {
		case why != "" && e == now.top:
			out.lack(version{}, fmt.Sprintf("the current file here is not the source's, but stays because %s", why))
		case why != "":
			out.warn(version{}, fmt.Sprintf("the version %s here is not at the source, but stays because %s", e.ID, why))
		default:
			if err := im.delete(ctx, e); err != nil {
				return err
			}
			out.Deleted++
			if !e.Marker {
				out.freed(e.Node.Inode)
			}
		}
	}
	return nil
}

// whyKept returns why a stale copy must not be deleted, or "".
func (im *importer) whyKept(p *pairing, e *api.HistoryEntry) string {
	switch {
	case e.LegalHold || e.Retention != nil && e.Retention.Until.After(time.Now()):
		return "it is locked"
	case !e.Marker && hasOwnAttributes(e.Node.Inode):
		return "its mode, owner or extended attributes were changed here"
	case !hasOwnTags(e):
		return ""
	case originOf(e.Node.Inode) == origin{} && (im.DryRun || slices.ContainsFunc(p.copies, func(twin *api.HistoryEntry) bool {
		return twin != nil && !twin.Marker && timeOf(twin).Equal(timeOf(e)) && tagsOf(twin.Node.Inode) == tagsOf(e.Node.Inode)
	})):
		return "" // it has no record of its tags, but the copy that replaces it has the same
	}
	return "its tags were changed here"
}

// delete removes a copy, unless a write here has just taken its place, as it can under the null version ID.
func (im *importer) delete(ctx context.Context, e *api.HistoryEntry) error {
	switch {
	case im.DryRun && e.ID != "":
		return im.previewActions(ctx, string(e.Key), "delete-versions")
	case im.DryRun:
		return im.previewActions(ctx, string(e.Key), "delete")
	case e.Marker:
		return im.to.DeleteVersionIf(ctx, im.target, string(e.Key), e.ID, api.Conditions{IfNoneMatch: []string{"*"}})
	case e.ID != "":
		return im.to.DeleteVersionIf(ctx, im.target, string(e.Key), e.ID, api.Conditions{IfMatch: []string{e.Node.ETag()}})
	case e.Node.IsDir():
		return im.to.Delete(ctx, im.target, string(e.Key), api.Conditions{})
	}
	return im.to.Delete(ctx, im.target, string(e.Key), api.Conditions{IfMatch: []string{e.Node.ETag()}})
}

// syncDirKey is syncKey for a key that ends in "/". A directory has no versions, so only the latest one counts.
func (im *importer) syncDirKey(ctx context.Context, key string, theirs []version, ours []api.HistoryEntry, out *outcome) error {
	if len(theirs) > 1 {
		out.warn(version{}, fmt.Sprintf("a directory has no versions, so %d earlier ones are left out", len(theirs)-1))
	}
	if len(theirs) == 0 || theirs[0].marker {
		if p := im.pair(key, nil, ours); len(p.stale) > 0 {
			return im.prune(ctx, p, out, func(*api.HistoryEntry) bool { return true })
		}
		return nil
	}
	var have *object.Inode
	if len(ours) > 0 {
		have = ours[0].Node.Inode
	}
	latest := theirs[0]
	latest.named = false
	return im.syncDir(ctx, latest, have, out)
}
