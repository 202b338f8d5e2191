package s3import

import (
	"context"
	"crypto/md5" // it is S3's ETag
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/transfer"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// attrIncomplete marks an object that was imported without something that belongs to it, so that
// the next run does not take it for done.
const attrIncomplete = "user.bucketdb.import-incomplete"

// imported is the result for one object.
type imported struct {
	copied bool     // false: it was here already
	lacks  []string // what belongs to it and is not here
}

var errNewerHere = errors.New("skipped because it is newer here")

// sync copies one object unless it is here already.
func (im *importer) sync(ctx context.Context, listed types.Object) (imported, error) {
	key, size := *listed.Key, aws.ToInt64(listed.Size)
	isDir := strings.HasSuffix(key, "/")
	if isDir && size > 0 {
		return imported{}, fmt.Errorf("it has %d bytes, but a key that ends in / is a directory here", size)
	}
	have, err := im.to.Attributes(ctx, im.target, key)
	switch {
	case isDir && (err == nil || object.IsKind(err, object.KindNotFound)):
		return im.syncDir(ctx, listed, have)
	case object.IsKind(err, object.KindNotFound):
		return im.copy(ctx, listed, api.Conditions{IfNoneMatch: []string{"*"}}, "")
	case err != nil:
		return imported{}, err
	}
	modified, lacked := aws.ToTime(listed.LastModified).UnixNano(), string(have.Xattrs[attrIncomplete])
	written := have.LastModified() // clients choose the mtime
	same := written >= modified && have.Size == size && have.ETag() == etagOf(listed)
	switch {
	case same && lacked == "":
		return imported{}, im.applyMtime(ctx, listed, have) // an earlier run may have ended before that
	case !same && written > modified:
		return imported{}, errNewerHere
	case !same:
		lacked = ""
	}
	return im.copy(ctx, listed, api.Conditions{IfMatch: []string{have.ETag()}}, lacked)
}

func etagOf(o types.Object) string { return strings.Trim(aws.ToString(o.ETag), `"`) }

// copy copies one object, which appears whole. lacked is the attrIncomplete of an earlier copy of
// the same content, which stays if no more can be brought now.
func (im *importer) copy(ctx context.Context, listed types.Object, cond api.Conditions, lacked string) (imported, error) {
	key, size := *listed.Key, aws.ToInt64(listed.Size)
	got, err := im.get(ctx, listed, 0, min(size, im.PartSize))
	if err != nil {
		return imported{}, err
	}
	defer got.Body.Close()
	o, lacks, err := im.describe(ctx, listed, got)
	if err != nil {
		return imported{}, err
	}
	if len(lacks.kinds) > 0 {
		mark := strings.Join(lacks.kinds, ",")
		if mark == lacked {
			return imported{lacks: lacks.reasons}, nil
		}
		o.Xattrs = append(o.Xattrs, api.Xattr{Name: attrIncomplete, Value: []byte(mark)})
	}
	im.progress.Expect(size)
	body := &verifiedBody{r: io.TeeReader(got.Body, im.progress), left: size}
	if !im.NoMD5 && isMD5(o.ETag, got) {
		body.want, body.sum = o.ETag, md5.New()
	}
	switch {
	case size > im.PartSize:
		err = im.parts(ctx, listed, body, got, o, cond)
	case size == 0:
		o.Cond = cond
		_, err = im.to.Put(ctx, im.target, key, nil, o)
	default:
		o.Size, o.Cond = size, cond
		_, err = im.to.Put(ctx, im.target, key, body, o)
	}
	if err == nil && statedMtime(o.Meta) != nil {
		var have *object.Inode
		if have, err = im.to.Attributes(ctx, im.target, key); err == nil {
			err = im.applyMtime(ctx, listed, have)
		}
	}
	return imported{copied: true, lacks: lacks.reasons}, err
}

// statedMtime is the mtime that rclone or s3fs-fuse recorded in user metadata, or nil.
func statedMtime(meta map[string]string) *int64 {
	return namespace.ParsePOSIXMetadata(meta, false).Mtime
}

// applyMtime gives an imported file the mtime in its metadata. That takes a second request, because
// a PUT sets the mtime and Last-Modified to the same time. A cluster that is still being upgraded
// stores only one of them, which has to stay the Last-Modified.
func (im *importer) applyMtime(ctx context.Context, listed types.Object, have *object.Inode) error {
	mtime := statedMtime(have.Meta)
	if mtime == nil || *mtime == have.Mtime || have.Modified == 0 || have.Mtime != aws.ToTime(listed.LastModified).UnixNano() {
		return nil
	}
	if _, err := im.to.SetAttr(ctx, have.ID, api.SetAttr{Mtime: mtime}); err != nil {
		return fmt.Errorf("the mtime in its metadata: %w", err)
	}
	return nil
}

// get fetches n bytes of the object that was listed.
func (im *importer) get(ctx context.Context, listed types.Object, at, n int64) (*s3.GetObjectOutput, error) {
	in := &s3.GetObjectInput{Bucket: &im.from.bucket, Key: listed.Key, IfMatch: listed.ETag, ChecksumMode: types.ChecksumModeEnabled}
	if n < aws.ToInt64(listed.Size) {
		in.Range = aws.String(fmt.Sprintf("bytes=%d-%d", at, at+n-1))
	}
	got, err := request(ctx, im.from, im.from.client.GetObject, in)
	if err != nil {
		return nil, err
	}
	switch {
	case got.ContentLength != nil && *got.ContentLength >= 0 && *got.ContentLength != n:
		err = fmt.Errorf("the source sent %d bytes, but its listing says %d", *got.ContentLength, n)
	case got.ETag != nil && listed.ETag != nil && strings.Trim(strings.TrimPrefix(*got.ETag, "W/"), `"`) != etagOf(listed):
		err = errors.New("it changed at the source after it was listed")
	default:
		return got, nil
	}
	got.Body.Close()
	return nil, err
}

// isMD5 reports whether an ETag has to be the MD5 of the content, as far as the source lets on.
func isMD5(etag string, got *s3.GetObjectOutput) bool {
	sum, err := hex.DecodeString(etag)
	checked, _ := s3.GetChecksumValidationMetadata(got.ResultMetadata)
	return err == nil && len(sum) == md5.Size &&
		(got.ServerSideEncryption == "" || got.ServerSideEncryption == types.ServerSideEncryptionAes256) &&
		got.SSECustomerAlgorithm == nil && got.StorageClass != types.StorageClassExpressOnezone &&
		len(checked.AlgorithmsUsed) == 0 // the SDK verifies a checksum that does not need guessing
}

// omissions are the parts of an object that cannot be brought.
type omissions struct{ kinds, reasons []string }

func (o *omissions) add(kind, format string, args ...any) {
	o.kinds, o.reasons = append(o.kinds, kind), append(o.reasons, fmt.Sprintf(format, args...))
}

// describe is what goes with an object: here S3's headers and tags are two of its attributes.
func (im *importer) describe(ctx context.Context, listed types.Object, got *s3.GetObjectOutput) (o api.PutOptions, lacks omissions, err error) {
	o = api.PutOptions{ContentType: aws.ToString(got.ContentType), Meta: got.Metadata, Mtime: aws.ToTime(listed.LastModified), ETag: etagOf(listed)}
	headers := map[string]string{}
	for name, v := range map[string]*string{"Cache-Control": got.CacheControl, "Content-Disposition": got.ContentDisposition, "Content-Encoding": got.ContentEncoding,
		"Content-Language": got.ContentLanguage, "Expires": got.ExpiresString, "X-Amz-Website-Redirect-Location": got.WebsiteRedirectLocation} {
		if aws.ToString(v) != "" {
			headers[name] = *v
		}
	}
	if len(headers) > 0 {
		raw, err := json.Marshal(struct {
			Headers map[string]string `json:"headers"`
			ETag    string            `json:"etag,omitempty"` // Content-Encoding ends with this content
		}{headers, o.ETag})
		if err != nil {
			return o, lacks, err
		}
		o.Xattrs = append(o.Xattrs, api.Xattr{Name: "trusted.bucketdb.s3", Value: raw})
	}
	if n := aws.ToInt32(got.MissingMeta); n > 0 {
		lacks.add("metadata", "%d metadata entries that the source cannot send as headers", n)
	}
	if !im.NoTags {
		tags, err := im.from.tags(ctx, *listed.Key, got)
		if err == nil {
			err = object.CheckTags([]byte(tags.Encode()))
		}
		switch {
		case errors.Is(err, errSourceDown):
			return o, lacks, err
		case err != nil:
			lacks.add("tags", "its tags (skip them with --no-tags): %v", err)
		case len(tags) > 0:
			o.Xattrs = append(o.Xattrs, api.Xattr{Name: object.XattrTags, Value: []byte(tags.Encode())})
		}
	}
	if !im.NoLocks {
		switch lock, err := im.from.lock(ctx, *listed.Key, got, im.queryLocks); {
		case errors.Is(err, errSourceDown):
			return o, lacks, err
		case err != nil:
			lacks.add("lock", "its retention and legal hold, if it has any (skip them with --no-locks): %v", err)
		case lock != "":
			lacks.add("lock", "its %s, which import cannot set (skip with --no-locks)", lock)
		}
	}
	return o, lacks, nil
}

// parts copies an object that is too large for one body: all is the whole of it, which is not read.
func (im *importer) parts(ctx context.Context, listed types.Object, all *verifiedBody, first *s3.GetObjectOutput, o api.PutOptions, cond api.Conditions) (err error) {
	key := *listed.Key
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
			if got, err = im.get(ctx, listed, at, n); err != nil {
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

// verifiedBody has a known length, and ends only if its MD5, where that is known, is right.
type verifiedBody struct {
	r    io.Reader
	left int64
	want string
	sum  hash.Hash
}

func (w *verifiedBody) Read(b []byte) (int, error) {
	if w.left == 0 {
		return 0, io.EOF
	}
	n, err := w.r.Read(b[:min(int64(len(b)), w.left)])
	w.left -= int64(n)
	if w.sum != nil {
		w.sum.Write(b[:n])
	}
	if w.left == 0 && err == nil { // the SDK compares checksums at the end of the body
		if _, err = io.ReadFull(w.r, make([]byte, 1)); err == nil {
			return 0, errors.New("the source sent more bytes than its listing says")
		}
	}
	switch {
	case err != nil && (err != io.EOF || w.left > 0):
		return 0, fmt.Errorf("the source's response was cut off: %w", err)
	case w.left == 0 && w.want != "" && !strings.EqualFold(hex.EncodeToString(w.sum.Sum(nil)), w.want):
		return 0, fmt.Errorf("the MD5 of the received data differs from the source's ETag %s; if its ETags are not MD5 sums, use --no-md5", w.want)
	}
	return n, nil
}

// syncDir imports a key that ends in "/". have is the directory here, or nil. A directory gets its
// attributes in several requests, so every run queries the source and adds what is missing. What is
// here already is replaced only if the source's key is newer.
func (im *importer) syncDir(ctx context.Context, listed types.Object, have *object.Inode) (imported, error) {
	o, lacks, err := im.describeDir(ctx, listed)
	if err != nil {
		return imported{}, err
	}
	done := imported{lacks: lacks.reasons}
	replace := have == nil || have.Implicit || have.LastModified() < aws.ToTime(listed.LastModified).UnixNano()
	if replace || len(have.Meta) == 0 && len(o.Meta) > 0 {
		if _, err := im.to.Put(ctx, im.target, *listed.Key, nil, api.PutOptions{Meta: o.Meta}); err != nil {
			return done, err
		}
		if have, err = im.to.Attributes(ctx, im.target, *listed.Key); err != nil {
			return done, err
		}
		done.copied = true
	}
	if o.ContentType != "" && (replace || have.ContentType == "") {
		if _, err := im.to.SetAttr(ctx, have.ID, api.SetAttr{ContentType: &o.ContentType}); err != nil {
			return done, err
		}
		done.copied = true
	}
	for _, x := range o.Xattrs {
		if _, has := have.Xattrs[string(x.Name)]; replace || !has {
			if err := im.to.SetXattr(ctx, have.ID, string(x.Name), x.Value, false, false); err != nil {
				return done, err
			}
			done.copied = true
		}
	}
	return done, nil
}

// describeDir is describe for a key that ends in "/".
func (im *importer) describeDir(ctx context.Context, listed types.Object) (o api.PutOptions, lacks omissions, err error) {
	h, err := request(ctx, im.from, im.from.client.HeadObject, &s3.HeadObjectInput{Bucket: &im.from.bucket, Key: listed.Key})
	switch {
	case errors.Is(err, errSourceDown) || ctx.Err() != nil:
		return o, lacks, errors.Join(err, ctx.Err())
	case statusOf(err) == http.StatusNotFound: // some stores list directories that are not objects
		return o, lacks, nil
	case err != nil:
		lacks.add("metadata", "its metadata, if it has any: %v", err)
		return o, lacks, nil
	}
	return im.describe(ctx, listed, &s3.GetObjectOutput{
		ContentType: h.ContentType, Metadata: h.Metadata, MissingMeta: h.MissingMeta, TagCount: h.TagCount,
		CacheControl: h.CacheControl, ContentDisposition: h.ContentDisposition, ContentEncoding: h.ContentEncoding,
		ContentLanguage: h.ContentLanguage, ExpiresString: h.ExpiresString, WebsiteRedirectLocation: h.WebsiteRedirectLocation,
		ObjectLockRetainUntilDate: h.ObjectLockRetainUntilDate, ObjectLockLegalHoldStatus: h.ObjectLockLegalHoldStatus,
	})
}
