package s3import

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/transfer"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file imports a current object without its history. It makes ordinary writes, which need only the write role
// and work in every release.

// attrIncomplete marks an object that was imported without something that belongs to it, so that
// the next run does not take it for done.
const attrIncomplete = "user.bucketdb.import-incomplete"

var errNewerHere = errors.New("skipped because it is newer here")

// syncObject copies one object unless it is here already.
func (im *importer) syncObject(ctx context.Context, v version, out *outcome) error {
	have, err := im.to.Attributes(ctx, im.target, v.key)
	isMissing := object.IsKind(err, object.KindNotFound) || !im.exists
	switch {
	case err != nil && !isMissing:
		return err
	case v.isDir():
		return im.syncDir(ctx, v, have, out)
	case isMissing:
		return im.copy(ctx, v, nil, "", out)
	}
	modified, lacked := v.modified.UnixNano(), string(have.Xattrs[attrIncomplete])
	written := have.LastModified() // clients choose the mtime
	same := written >= modified && have.Size == v.size && have.ETag() == v.plainETag()
	switch {
	case same && lacked == "":
		return im.revisit(ctx, v, have, out)
	case !same && written > modified && !im.from.gave(v.key, have): // a copy is newer if its version was deleted at the source
		return errNewerHere
	case !same:
		lacked = ""
	}
	return im.copy(ctx, v, have, lacked, out)
}

// revisit compares what may have changed at the source since an object was copied.
func (im *importer) revisit(ctx context.Context, v version, have *object.Inode, out *outcome) error {
	c, err := im.readChangeable(ctx, v, &s3.GetObjectOutput{})
	if err != nil {
		return err
	}
	if originOf(have).Encrypted && !im.skips("encryption") {
		encrypted, err := im.isEncryptedHere(ctx, v.key)
		switch {
		case err != nil:
			return err
		case !encrypted && im.encrypts:
			return im.copy(ctx, v, have, "", out)
		case !encrypted:
			out.lack(v, "its earlier copy is plaintext, although "+im.errPlaintext().Error())
		}
	}
	switch change := compareTags(have, c.tags); {
	case change == tagsFollow: // the write role cannot change tags in any other way
		return im.copy(ctx, v, have, "", out)
	case change == tagsConflict && im.from.gave(v.key, have):
		out.lack(v, tagsConflictReason)
	case change == tagsConflict:
		out.warn(v, "its tags differ from the source's, and stay")
	}
	out.Present++
	out.lack(v, c.lacks.reasons...)
	if im.DryRun {
		return nil
	}
	return im.applyMtime(ctx, v, have) // an earlier run may have ended before that
}

// isEncryptedHere reports whether the current file of a key is encrypted. Only the history shows that, so the
// bucket's setting stands for it if a policy hides the history.
func (im *importer) isEncryptedHere(ctx context.Context, key string) (bool, error) {
	first, err := im.readHistory(key, 16).peek(ctx)
	if object.IsKind(err, object.KindPermission) || err == nil && (first == nil || first.Unreadable != "") {
		return im.encrypts, nil
	}
	return err == nil && first.Encrypted, err
}

// errPlaintext refuses an encrypted object, which an ordinary write encrypts only if the bucket does.
func (im *importer) errPlaintext() error {
	return errCannotEncrypt(fmt.Errorf("%s does not encrypt: run 'bucketdb bucket encryption %[1]s on', or import with --history", im.target))
}

// copy copies one object, which appears whole, in place of have unless that is nil. lacked is the
// attrIncomplete of an earlier copy of the same content, which stays if no more can be brought now.
func (im *importer) copy(ctx context.Context, v version, have *object.Inode, lacked string, out *outcome) error {
	got, d, err := im.open(ctx, v, min(v.size, im.PartSize))
	if err != nil {
		return err
	}
	defer got.Body.Close()
	if d.encrypted && !im.encrypts && !im.skips("encryption") {
		return im.errPlaintext()
	}
	came := origin{Seal: im.from.seal(v), Tags: textDigest(aws.ToString(d.tags)), Attributes: attributesToNote(d.meta), Encrypted: d.encrypted}
	o := api.PutOptions{ContentType: d.contentType, Meta: d.meta, Mtime: v.modified, ETag: v.plainETag(),
		Xattrs: append(d.xattrs(), api.Xattr{Name: object.XattrOrigin, Value: []byte(came.String())})}
	mark := strings.Join(d.lacks.kinds, ",")
	if mark != "" {
		o.Xattrs = append(o.Xattrs, api.Xattr{Name: attrIncomplete, Value: []byte(mark)})
	}
	cond, lost := api.Conditions{IfNoneMatch: []string{"*"}}, []string(nil)
	if have != nil {
		cond, lost = api.Conditions{IfMatch: []string{have.ETag()}}, carryOver(have, aws.ToString(d.tags), &o)
	}
	if mark != "" && mark == lacked {
		out.Present++
	} else if err := im.store(ctx, v, got, o, cond); err != nil {
		return err
	} else {
		out.copied(v)
		if have != nil && im.versioning != bucketsettings.Enabled {
			out.freed(have)
		}
		d.warnOfParts(v, out)
		if lost != nil {
			out.warn(v, "replacing it discards what was set here: "+strings.Join(lost, ", "))
		}
	}
	out.lack(v, d.lacks.reasons...)
	return nil
}

// maxCarried bounds the attributes that carryOver adds. They travel in a header, which a proxy may limit.
const maxCarried = 4 << 10

// carryOver adds the user attributes of a file to the upload that replaces it, and names what else was set here and is
// lost. Attributes of other namespaces may grant rights that were meant for the old content.
func carryOver(have *object.Inode, newTags string, o *api.PutOptions) (lost []string) {
	if tags := tagsOf(have); tags != "" && tags != newTags && textDigest(tags) != originOf(have).Tags {
		lost = append(lost, "its tags")
	}
	own, free := ownXattrs(have), maxCarried
	for _, name := range slices.Sorted(maps.Keys(own)) {
		switch size := len(name) + len(own[name]); {
		case name == object.XattrACL: // any upload keeps that, with the mode and the owner
		case name == policy.ListAttribute:
			lost = append(lost, "its S3 ACL")
		case strings.HasPrefix(name, "user.") && size <= free:
			o.Xattrs, free = append(o.Xattrs, api.Xattr{Name: api.Name(name), Value: own[name]}), free-size
		default:
			lost = append(lost, fmt.Sprintf("the attribute %q", name))
		}
	}
	return lost
}

// open describes a version and fetches its first n bytes, or in a dry run none.
func (im *importer) open(ctx context.Context, v version, n int64) (got *s3.GetObjectOutput, d description, err error) {
	if im.DryRun {
		d, err = im.describeByHead(ctx, v)
		return &s3.GetObjectOutput{Body: http.NoBody}, d, err
	}
	if got, err = im.from.get(ctx, v, 0, n); err != nil {
		return nil, d, err
	}
	if d, err = im.describe(ctx, v, got); err != nil {
		got.Body.Close()
	}
	return got, d, err
}

// store writes an object, of which got has the first part.
func (im *importer) store(ctx context.Context, v version, got *s3.GetObjectOutput, o api.PutOptions, cond api.Conditions) (err error) {
	switch {
	case im.DryRun:
		return im.previewPut(ctx, v.key)
	case v.size > im.PartSize:
		err = im.parts(ctx, v, im.verified(v, got), got, o, cond)
	case v.size == 0:
		o.Cond = cond
		_, err = im.to.Put(ctx, im.target, v.key, nil, o)
	default:
		o.Size, o.Cond = v.size, cond
		_, err = im.to.Put(ctx, im.target, v.key, im.verified(v, got), o)
	}
	if err == nil && statedMtime(o.Meta) != nil {
		var have *object.Inode
		if have, err = im.to.Attributes(ctx, im.target, v.key); err == nil {
			err = im.applyMtime(ctx, v, have)
		}
	}
	return err
}

// statedMtime is the mtime that rclone or s3fs-fuse recorded in user metadata, or nil.
func statedMtime(meta map[string]string) *int64 {
	return namespace.ParsePOSIXMetadata(meta, false).Mtime
}

// applyMtime gives an imported file the mtime in its metadata. That takes a second request, because
// a PUT sets the mtime and Last-Modified to the same time. A cluster that is still being upgraded
// stores only one of them, which has to stay the Last-Modified.
func (im *importer) applyMtime(ctx context.Context, v version, have *object.Inode) error {
	mtime := statedMtime(have.Meta)
	if mtime == nil || *mtime == have.Mtime || have.Modified == 0 || have.Mtime != v.modified.UnixNano() {
		return nil
	}
	if _, err := im.to.SetAttr(ctx, have.ID, api.SetAttr{Mtime: mtime}); err != nil {
		return fmt.Errorf("the mtime in its metadata: %w", err)
	}
	return nil
}

// parts copies an object that is too large for one body: all is the whole of it, which is not read.
func (im *importer) parts(ctx context.Context, v version, all *verifiedBody, first *s3.GetObjectOutput, o api.PutOptions, cond api.Conditions) (err error) {
	key := v.key
	up, err := im.to.CreateUpload(ctx, im.target, key, o)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			transfer.AbortUpload(ctx, im.to, remote.Location{Bucket: im.target, Key: key}, up.ID)
		}
	}()
	var done []api.Part
	for at := int64(0); at < all.left; at += im.PartSize {
		n := min(im.PartSize, all.left-at)
		got := first
		if at > 0 {
			if got, err = im.from.get(ctx, v, at, n); err != nil {
				return err
			}
		}
		body := &verifiedBody{r: io.TeeReader(got.Body, im.progress), left: n, sum: all.sum}
		if at+n == all.left {
			body.want = all.want // the MD5 is of all parts: the last one is not taken if it is wrong
		}
		p, err := im.to.PutPart(ctx, im.target, key, up.ID, len(done)+1, body, n)
		got.Body.Close()
		if err != nil {
			return err
		}
		done = append(done, p)
	}
	obj, err := im.to.CompleteUpload(ctx, im.target, key, up.ID, done, cond)
	if err != nil {
		return err
	}
	if mtime := statedMtime(o.Meta); mtime != nil && *mtime == obj.Modified.UnixNano() {
		return nil // setting another mtime would rewrite the metadata, too
	}
	at := o.Mtime.UnixNano()
	_, err = im.to.SetAttr(ctx, object.InodeID(obj.Inode), api.SetAttr{Mtime: &at})
	return err
}
