package s3

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/xml"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// objectCall is a call that reads or writes an object.
type objectCall struct{ *call }

// putObject stores a body. Everything that can refuse it is judged before the first byte is asked for.
func (x objectCall) putObject() error {
	cond, err := x.writeConditions()
	if err != nil {
		return err
	}
	d, err := x.description()
	if err != nil {
		return err
	}
	declared, err := declaredChecksum(x.Request.Header)
	if err != nil {
		return err
	}
	algorithm := declared.algorithm
	if algorithm == "" {
		algorithm = defaultAlgorithm
	}
	b, err := x.body(x.g.door.MaxObjectSize(), []string{algorithm})
	if err != nil {
		return err
	}
	n, err := x.store(b, &d, algorithm, cond)
	if err != nil {
		return err
	}
	x.set("Etag", quote(n.ETag()))
	x.set("X-Amz-Object-Size", strconv.FormatInt(n.ContentLength(), 10))
	if v := x.node.VersionOf(x.ctx, x.bucket, n); v != replication.NullVersion {
		x.set(headerVersion, v)
	}
	x.setChecksum(algorithm+":"+b.sum(algorithm), true)
	x.tellExpiry(n)
	x.describeSSE(n.SSE)
	return x.empty(http.StatusOK)
}

// store stores a whole object, with its checksum of the algorithm that b knows at its end.
func (x objectCall) store(b *body, d *description, algorithm string, cond replication.Conditions) (*object.Inode, error) {
	o := replication.PutOptions{Size: b.size, RawKey: x.rawKey, ContentType: d.contentType, Meta: d.meta, Cond: cond, Encryption: d.encryption, Seal: func(n *object.Inode) {
		n.ETagValue = hidden(d.key(), b.etag())
		d.record.ETag, d.record.Checksum, d.record.Whole = n.ETagValue, telling(d.key(), algorithm+":"+b.sum(algorithm)), true
		d.seal(n)
	}}
	content := b.unsummed()
	if x.statesSymlink(d, b.size) {
		target, err := io.ReadAll(b) // to its end, which verifies it
		if err != nil {
			return nil, err
		}
		if content = bytes.NewReader(target); int64(len(target)) == b.size && !bytes.Contains(target, []byte{0}) {
			o.Symlink = string(target)
		}
	}
	obj, err := x.node.Put(x.ctx, x.bucket, x.key, content, o)
	if err != nil {
		return nil, x.conditional(err, cond)
	}
	if strings.HasSuffix(x.key, "/") { // a directory is no new record to seal
		if err := x.retag(obj.Inode, d.tags); err != nil {
			return nil, err
		}
	}
	x.g.door.Received(obj.Inode.ContentLength())
	return obj.Inode, nil
}

// statesSymlink reports whether an upload is a symbolic link as s3fs-fuse stores one: st_mode in
// decimal, and the target as the body. Mounts follow links, so anonymous clients and forms make none.
// Nor does a request for encryption, because a target is not encrypted.
func (x objectCall) statesSymlink(d *description, size int64) bool {
	const typeBits, symlink = 0o170000, 0o120000
	if d.meta["mode"] == "" || x.operation != "PutObject" || x.who.User == "" || d.encryption != nil || strings.HasSuffix(x.key, "/") {
		return false
	}
	mode, err := strconv.ParseUint(d.meta["mode"], 10, 16)
	return err == nil && mode&typeBits == symlink && size > 0 && size <= object.MaxSymlink
}

// retag replaces the tags of a directory.
func (x objectCall) retag(n *object.Inode, tags []byte) error {
	switch {
	case len(tags) > 0:
		return x.node.SetXattr(x.ctx, n.ID, attrTags, tags, false, false)
	case len(n.Xattrs[attrTags]) > 0:
		return x.node.RemoveXattr(x.ctx, n.ID, attrTags)
	}
	return nil
}

// seal writes what S3 keeps into an object's record to be.
func (d *description) seal(n *object.Inode) {
	d.record.put(n)
	n.Retain = d.lock
	delete(n.Xattrs, attrTags)
	delete(n.Xattrs, policy.ListAttribute)
	if len(d.list) > 0 {
		setAttr(n, policy.ListAttribute, d.list)
	}
	if len(d.tags) > 0 {
		setAttr(n, attrTags, d.tags)
	}
}

func (x objectCall) deleteObject() error {
	id, err := x.version()
	if err != nil {
		return err
	}
	cond := replication.Conditions{IfMatch: tagsOf(x.Request.Header["If-Match"])}
	d, err := x.removeIf(x.key, id, x.header("X-Amz-If-Match-Size"), x.header("X-Amz-If-Match-Last-Modified-Time"), cond)
	if err != nil {
		return err
	}
	if x.set(headerVersion, d.version); d.marker {
		x.set(headerMarker, "true")
	}
	return x.empty(http.StatusNoContent)
}

// removeIf is remove with conditions on the size and the modification time; "" is no condition.
func (x objectCall) removeIf(key, id, size, modified string, c replication.Conditions) (removed, error) {
	if size != "" || modified != "" {
		if id != "" {
			return removed{}, errVersionCondition()
		}
		if err := x.onlyIf(key, size, modified, &c); err != nil {
			return removed{}, err
		}
	}
	return x.remove(key, id, c)
}

// onlyIf judges a deletion's conditions on size and time, which the engine does not know, and has it delete only what was judged: what
// comes to the key, or is changed, after that is PreconditionFailed, whatever its size.
func (x objectCall) onlyIf(key, size, modified string, c *replication.Conditions) error {
	obj, err := x.node.Stat(x.ctx, x.bucket, key)
	if err != nil {
		if object.IsKind(err, object.KindNotFound) { // it is gone, as was asked
			c.IfNoneMatch = []string{"*"}
			return nil
		}
		return err
	}
	n := obj.Inode
	if size != "" && size != strconv.FormatInt(n.ContentLength(), 10) {
		return tell(fail(codePreconditionFailed, "the object has %d bytes", n.ContentLength()), "Condition", "x-amz-if-match-size")
	}
	if modified != "" {
		at, err := http.ParseTime(modified)
		if err != nil {
			return argument("x-amz-if-match-last-modified-time", modified, "The time is not a valid HTTP date.")
		}
		if at.Unix() != n.LastModified()/int64(time.Second) {
			return tell(fail(codePreconditionFailed, "the object was changed at %s", time.Unix(0, n.LastModified()).UTC().Format(http.TimeFormat)),
				"Condition", "x-amz-if-match-last-modified-time")
		}
		c.IfUnmodifiedSince = at
	}
	c.Version = n.Version // others may have the same tag
	if c.IfMatch == nil || slices.Contains(c.IfMatch, "*") {
		c.IfMatch = []string{n.ETag()}
	}
	return nil
}

// copyResult is the answer of both copies.
type copyResult struct {
	LastModified string
	ETag         string
	checksums
	ChecksumType string `xml:",omitempty"`
}

// copyObject makes a copy that shares the source's data.
func (x objectCall) copyObject() error {
	cond, err := x.writeConditions()
	if err != nil {
		return err
	}
	replace, err := x.directive("X-Amz-Metadata-Directive", "metadata")
	if err != nil {
		return err
	}
	replaceTags, err := x.directive("X-Amz-Tagging-Directive", "tagging")
	if err != nil {
		return err
	}
	d, err := x.description()
	if err != nil {
		return err
	}
	from, err := x.copySource()
	if err != nil {
		return err
	}
	if !replaceTags {
		if err := x.permitTags(from); err != nil {
			return err
		}
	}
	algorithm := strings.ToUpper(x.header("X-Amz-Checksum-Algorithm"))
	if algorithm != "" && newSum(algorithm) == nil {
		return fail(codeInvalidRequest, "Checksum algorithm provided is unsupported. Please try again with any of the valid types: [%s]", algorithms)
	}
	if from == (source{bucket: x.bucket, key: x.key}) && !replace && algorithm == "" && d.encryption == nil && x.header(headerStorageClass) == "" && x.header(headerRedirect) == "" {
		return fail(codeInvalidRequest, "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, storage class, "+
			"website redirect location or encryption attributes.")
	}
	var src *object.Inode
	o := replication.CopyOptions{Version: from.version, SourceCond: x.sourceConditions(), Cond: cond, Replace: replace, ContentType: d.contentType, Meta: d.meta,
		RawKey: x.rawKey, Encryption: d.encryption, Reencrypt: from.bucket == x.bucket && from.key == x.key,
		Unlock: func(n *object.Inode) ([]byte, error) {
			src = n
			x.nameSource(from, n)
			return x.keyFor(n, headerSourceCustomer)
		}}
	var anew read
	if algorithm != "" {
		if anew, err = x.wantedSum(from, algorithm, &o.SourceCond); err != nil {
			return err
		}
	}
	var kept record
	var tags []byte
	o.Seal = func(n *object.Inode) {
		kept = sealCopy(n, src, d, replace, replaceTags, anew)
		tags = n.Xattrs[attrTags]
	}
	obj, err := x.node.Copy(x.ctx, from.bucket, from.key, x.bucket, x.key, o)
	if err == nil && obj.Inode.IsDir() { // as in store
		err = x.retag(obj.Inode, tags)
	}
	if err != nil {
		if object.IsKind(err, object.KindNotModified) {
			err = fail(codePreconditionFailed, "")
		}
		return x.conditional(from.found(err), cond)
	}
	x.set(headerVersion, x.node.VersionOf(x.ctx, x.bucket, obj.Inode))
	x.tellExpiry(obj.Inode)
	x.describeSSE(obj.Inode.SSE)
	return x.xml(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CopyObjectResult"`
		copyResult
	}{copyResult: copied(obj.Inode.LastModified(), obj.Inode.ETag(), kept)})
}

// permitTags asks whether who calls may take the tags of a copy's source along, where it has any.
func (x objectCall) permitTags(from source) error {
	err := x.permit(auth.Read, "s3:GetObjectTagging", from.bucket, from.key)
	if err == nil {
		err = x.permit(auth.Write, "s3:PutObjectTagging", x.bucket, x.key)
	}
	if !object.IsKind(err, object.KindPermission) {
		return err
	}
	obj, lookErr := x.node.StatVersion(x.ctx, from.bucket, from.key, from.version)
	if lookErr != nil || len(obj.Inode.Xattrs[attrTags]) == 0 {
		return lookErr
	}
	return err
}

func copied(mtime int64, etag string, r record) copyResult {
	c := copyResult{LastModified: stamp(mtime), ETag: quote(etag), checksums: checksumsOf(r.Checksum)}
	if r.Checksum != "" {
		c.ChecksumType = r.checksumType()
	}
	return c
}

// wantedSum is the source's checksum of the kind that the copy shall have; where that is computed anew, only the content that was read may be copied.
func (x objectCall) wantedSum(from source, algorithm string, c *replication.Conditions) (read, error) {
	obj, err := x.node.StatVersion(x.ctx, from.bucket, from.key, from.version)
	if err != nil {
		return read{}, err
	}
	if r := recordOf(obj.Inode); r.Whole && r.algorithm() == algorithm {
		return read{}, nil
	}
	if err := evaluateSource(*c, obj.Inode); err != nil {
		return read{}, err
	}
	anew, err := x.read(from, algorithm)
	c.IfMatch = []string{anew.etag} // the client's tag was judged: it is that one, or the copy fails
	return anew, err
}

// sealCopy changes what the copy has from its source. A redirect is never copied.
func sealCopy(n, src *object.Inode, d description, replace, replaceTags bool, anew read) record {
	r := recordOf(n)
	tags := n.Xattrs[attrTags]
	if replace {
		r.Headers = d.record.Headers
	} else {
		headers := map[string]string{}
		for name, value := range recordOf(src).Headers { // only src tells whether it was written to
			if name != headerRedirect && name != headerStorageClass {
				headers[name] = value
			}
		}
		for _, name := range []string{headerRedirect, headerStorageClass} {
			if v := d.record.Headers[name]; v != "" {
				headers[name] = v
			}
		}
		r.Headers = headers
	}
	if anew.sum != "" {
		if n.ETagValue == "" {
			n.ETagValue = anew.md5
		}
		r.Checksum, r.Whole, r.ETag, r.Sums = anew.sum, true, n.ETagValue, nil
	}
	if key := d.key(); key != nil {
		n.ETagValue = hidden(key, n.ETagValue)
		r.ETag, r.Checksum, r.Sums = n.ETagValue, "", nil
	}
	if r.Headers["Content-Encoding"] != "" { // it ends with the content that the record names
		if n.ETagValue == "" {
			n.ETagValue = randomETag()
		}
		r.ETag = n.ETagValue
	}
	r.Upload = ""
	if replaceTags {
		tags = d.tags
	}
	d.record, d.tags = r, tags
	d.seal(n)
	return r
}

// randomETag has the shape of a multipart ETag, which clients do not take for an MD5.
func randomETag() string {
	var id [16]byte
	rand.Read(id[:])
	return hex.EncodeToString(id[:]) + "-1"
}

// directive says whether a copy takes something from the request instead of from its source.
func (x objectCall) directive(header, what string) (replace bool, err error) {
	switch v := x.header(header); v {
	case "", "COPY":
		return false, nil
	case "REPLACE":
		return true, nil
	default:
		return false, argument(strings.ToLower(header), v, "Unknown %s directive.", what)
	}
}

// deletion is the body of DeleteObjects.
type deletion struct {
	Quiet   bool
	Objects []struct {
		Key       string
		VersionID string `xml:"VersionId"`
		ETag      []string
		Size      string
		Modified  string `xml:"LastModifiedTime"`
	} `xml:"Object"`
}

type deleted struct {
	Key             string
	VersionID       string `xml:"VersionId,omitempty"` // that was to be deleted
	DeleteMarker    *bool  `xml:",omitempty"`
	MarkerVersionID string `xml:"DeleteMarkerVersionId,omitempty"`
}

type undeleted struct {
	Key       string
	VersionID string `xml:"VersionId,omitempty"`
	Code      code
	Message   string
}

// maxDeletions is how many objects one request may delete.
const maxDeletions = 1000

// permitDeletions authorizes each entry of a DeleteObjects request, and returns an error or nil for each.
func (x objectCall) permitDeletions(in *deletion) ([]error, error) {
	keys, versions := make([]string, len(in.Objects)), make([]string, len(in.Objects))
	for i, o := range in.Objects {
		keys[i], versions[i] = escape.OriginalKey(o.Key), o.VersionID
	}
	refused, err := x.g.authority().PermitVersions(x.ctx, x.who, auth.Write, x.asked("s3:DeleteObject", x.bucket, ""), keys, versions)
	for i := range refused {
		if refused[i] == nil {
			refused[i] = x.checkWritable(keys[i])
		}
	}
	return refused, err
}

// removeInBulk deletes the entries without an error that can share their commits, and sets their results.
// It returns the indexes of the others, which include all that have conditions or are locked, even
// if the request may bypass the lock.
func (x objectCall) removeInBulk(in *deletion, done []removed, errs []error) (left []int) {
	mayBypass := func(key string) bool {
		_, err := x.bypass(key)
		return err == nil
	}
	var keys []replication.KeyVersion
	var indexes []int
	for i, o := range in.Objects {
		switch key := escape.OriginalKey(o.Key); {
		case errs[i] != nil:
		case len(in.Objects) == 1, len(o.ETag) > 0, o.Size != "", o.Modified != "", o.VersionID != "" && !mayBypass(key):
			left = append(left, i)
		default:
			keys, indexes = append(keys, replication.KeyVersion{Key: key, Version: o.VersionID}), append(indexes, i)
		}
	}
	if len(keys) == 0 {
		return left
	}
	for k, o := range x.node.DeleteKeys(x.ctx, x.bucket, keys) {
		if i := indexes[k]; o.Deleted || o.Err != nil {
			done[i], errs[i] = removed{version: cmp.Or(keys[k].Version, o.Marker), marker: o.Marker != ""}, o.Err
		} else {
			left = append(left, i)
		}
	}
	return left
}

func isMissingBucket(err error) bool { return object.IsKind(err, object.KindBucketNotFound) }

// deleteObjects deletes up to 1,000 objects. Each succeeds or fails by itself.
func (x objectCall) deleteObjects() error {
	var in deletion
	raw, err := x.text(maxXML)
	if err != nil {
		return err
	}
	// Clients send the control characters of keys as they are, although XML has none.
	if err := decode([]byte(escape.XML(string(raw))), "", &in); err != nil {
		return err
	}
	if len(in.Objects) > maxDeletions {
		return fail(codeMalformedXML, "%d objects; one request can delete at most %d", len(in.Objects), maxDeletions)
	}
	errs, err := x.permitDeletions(&in)
	if err != nil {
		return err
	}
	if len(errs) > 0 && !slices.Contains(errs, nil) {
		return errs[0]
	}
	for i, o := range in.Objects {
		if errs[i] == nil && o.Key == "" {
			errs[i] = fail(codeInvalidRequest, "a key is empty")
		} else if errs[i] == nil {
			errs[i] = checkVersion(o.VersionID)
		}
	}
	done := make([]removed, len(errs))
	left := x.removeInBulk(&in, done, errs)
	inParallel(len(left), func(k int) {
		defer fair.Step(x.ctx, fair.Commit).End()
		i := left[k]
		o := in.Objects[i]
		done[i], errs[i] = x.removeIf(escape.OriginalKey(o.Key), o.VersionID, o.Size, o.Modified, replication.Conditions{IfMatch: tagsOf(o.ETag)})
	})
	if i := slices.IndexFunc(errs, isMissingBucket); i >= 0 && !slices.Contains(errs, nil) {
		return errs[i]
	}
	out := struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ DeleteResult"`
		Deleted []deleted
		Error   []undeleted
	}{}
	for i, err := range errs {
		outcome := "deleted"
		if err != nil {
			outcome = "refused"
		}
		x.g.door.Audit(x.Context, outcome, in.Objects[i].Key)
		if err != nil {
			p, _ := describe(err)
			out.Error = append(out.Error, undeleted{in.Objects[i].Key, in.Objects[i].VersionID, p.Code, p.Message})
		} else if !in.Quiet {
			d := deleted{Key: in.Objects[i].Key, VersionID: in.Objects[i].VersionID}
			if done[i].version != "" {
				d.DeleteMarker = &done[i].marker
			}
			if done[i].marker {
				d.MarkerVersionID = done[i].version
			}
			out.Deleted = append(out.Deleted, d)
		}
	}
	return x.xml(out)
}
