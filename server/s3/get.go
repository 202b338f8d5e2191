package s3

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// span is a piece of an object; part: it was asked for as that, and not as a whole.
type span struct {
	offset, length int64
	part           bool
	number         int // of the part of a multipart object; 0: it is none
}

func (x objectCall) getObject() error {
	if strings.HasSuffix(x.key, "/") {
		return x.headObject() // a directory has no bytes
	}
	r, err := x.open()
	if err != nil {
		return err
	}
	defer r.Close()
	if err := x.unlock(r, headerCustomer); err != nil {
		return err
	}
	s, err := x.prepare(r.Inode())
	if err != nil {
		return err
	}
	x.begin(s)
	if s.length == 0 {
		return nil
	}
	return r.WriteRange(x.ctx, x.g.door.Writer(x.Context), s.offset, s.length)
}

func (x objectCall) headObject() error {
	n, err := x.look()
	if err == nil {
		_, err = x.keyFor(n, headerCustomer)
	}
	if err != nil {
		return err
	}
	s, err := x.prepare(n)
	if err != nil {
		return err
	}
	x.begin(s)
	return nil
}

// begin sets status and length. They are written with the first byte of the body, so that trouble before it still gets
// an answer of its own.
func (x objectCall) begin(s span) {
	status := http.StatusOK
	if s.part {
		status = http.StatusPartialContent
	}
	x.set("Content-Length", strconv.FormatInt(s.length, 10))
	x.Status(status)
	if s.length == 0 || x.Request.Method == http.MethodHead {
		x.Writer.WriteHeaderNow()
	}
}

// prepare judges conditions and ranges of a read, sets the headers that tell about the object, and finds what to send.
func (x objectCall) prepare(n *object.Inode) (span, error) {
	if err := x.sameObject(n); err != nil {
		return span{}, err
	}
	h := x.Request.Header
	r := recordOf(n)
	if err := httpx.EvaluateRead(conditionsOf(h, "", x.node.Now()), n); err != nil {
		if object.IsKind(err, object.KindNotModified) { // what RFC 9110 wants beside a 304
			x.describeObject(n, r)
			x.Writer.Header().Del("Content-Type")
		}
		return span{}, err
	}
	size := n.ContentLength()
	s, err := x.span(n, r, size)
	if err != nil {
		return s, err
	}
	x.describeObject(n, r)
	if s.part && s.length > 0 {
		x.set("Content-Range", "bytes "+strconv.FormatInt(s.offset, 10)+"-"+strconv.FormatInt(s.offset+s.length-1, 10)+"/"+strconv.FormatInt(size, 10))
	}
	if strings.EqualFold(h.Get("X-Amz-Checksum-Mode"), "ENABLED") {
		if one := r.partSum(s.number); one != "" { // of the bytes that are sent
			x.setChecksum(r.algorithm()+":"+one, r.Whole)
		} else if s.length == size {
			x.setChecksum(r.Checksum, r.Whole)
		}
	}
	return s, x.override()
}

// span is what the request asks for of an object of size bytes.
func (x objectCall) span(n *object.Inode, r record, size int64) (span, error) {
	ranged := x.header("Range")
	if strings.Contains(ranged, " ") { // it is not written as a range is: S3 sends everything
		ranged = ""
	}
	if x.query.Has("partNumber") {
		return x.partSpan(r, size, ranged)
	}
	if ranged == "" || !httpx.IfRangeHolds(x.header("If-Range"), n) {
		return span{length: size}, nil
	}
	offset, length, asked := httpx.OneRange(ranged, size)
	switch {
	case !asked:
		return span{length: size}, nil
	case length == 0:
		return span{}, tell(fail(codeInvalidRange, "the range %s is not satisfiable: the size is %d", ranged, size), "RangeRequested", ranged, "ActualObjectSize", strconv.FormatInt(size, 10))
	}
	return span{offset, length, true, 0}, nil
}

// partSpan is the part of a multipart object that the query names; one that was put as a whole has one part.
func (x objectCall) partSpan(r record, size int64, ranged string) (span, error) {
	number, err := x.partNumber()
	switch {
	case err != nil:
		return span{}, err
	case ranged != "":
		return span{}, fail(codeInvalidRequest, "Cannot specify both Range header and partNumber query parameter")
	case r.Parts == "" && number == 1:
		return span{0, size, size > 0, 0}, nil
	}
	offset, length, count, ok := r.part(number)
	if !ok {
		return span{}, tell(fail(codeInvalidPartNumber, ""), "PartNumberRequested", strconv.Itoa(number), "ActualPartCount", strconv.Itoa(max(count, 1)))
	}
	x.set("X-Amz-Mp-Parts-Count", strconv.Itoa(count))
	return span{offset, length, true, number}, nil
}

// override takes the headers of the answer that the query asks for. It has to be signed: nobody else decides what an object seems to be.
func (x objectCall) override() error {
	for _, name := range []string{"Content-Type", "Content-Language", "Expires", "Cache-Control", "Content-Disposition", "Content-Encoding"} {
		value := x.query.Get("response-" + strings.ToLower(name))
		if value != "" && x.who.User == "" {
			return fail(codeInvalidRequest, "Request specific response headers cannot be used for anonymous GET requests.")
		}
		x.set(name, value)
	}
	return nil
}

func storageClass(r record) string {
	if c := r.Headers[headerStorageClass]; c != "" {
		return c
	}
	return standard
}

// source is where a copy comes from.
type source struct {
	bucket, key string
	version     string // "": whatever the key leads to
}

// copySource reads x-amz-copy-source, BUCKET/KEY encoded as in a query (+ is a space), and asks whether who calls may read it.
func (x *call) copySource() (s source, err error) {
	header := x.header("X-Amz-Copy-Source")
	path, version, versioned := strings.Cut(header, "?versionId=")
	if whole, bad := url.QueryUnescape(header); !versioned && bad == nil { // all of it was encoded
		if name, id, ok := strings.CutLast(whole, "?versionId="); ok {
			path, version, versioned = url.QueryEscape(name), id, true
		}
	}
	if s.bucket, s.key, err = splitSource(path); err != nil {
		return s, argument("x-amz-copy-source", header, "Invalid copy source encoding")
	}
	switch {
	case s.bucket == "":
		return s, argument("x-amz-copy-source", header, "Invalid copy source bucket name")
	case s.key == "":
		return s, argument("x-amz-copy-source", s.key, "Invalid copy source object key")
	case versioned && version == "":
		return s, argument("x-amz-copy-source", header, "Version id cannot be the empty string")
	}
	if err := checkVersion(version); err != nil {
		return s, err
	}
	s.version = version
	if err := x.readFrom(s.bucket, s.key); err != nil {
		return s, err
	}
	r := x.asked(ofVersion("s3:GetObject", version), s.bucket, s.key)
	r.Version = version
	x.view.Restate(x.ctx, &r)
	if err := x.g.authority().Permit(x.ctx, x.who, auth.Read, r); err != nil {
		return s, x.orNoSuchBucket(s.bucket, err)
	}
	x.source = s
	if want := x.header("X-Amz-Source-Expected-Bucket-Owner"); want != "" {
		err = x.expectOwner(s.bucket, want)
	}
	return s, err
}

// nameSource tells which version of a source is copied, also where the client named none.
func (x *call) nameSource(from source, n *object.Inode) {
	if from.version == "" && !x.view.Serves(from.bucket, from.key) {
		from.version = x.node.VersionOf(x.ctx, from.bucket, n)
	}
	x.set("X-Amz-Copy-Source-Version-Id", from.version)
}

func splitSource(path string) (bucket, key string, err error) {
	if path, err = url.QueryUnescape(path); err != nil {
		return "", "", err
	}
	bucket, key, _ = strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return bucket, escape.OriginalKey(key), nil
}

// sourceConditions are those that a copy puts on its source. A source that is as the client has it is refused, too: there
// is nothing like a 304 of a copy.
func (x *call) sourceConditions() replication.Conditions {
	return conditionsOf(x.Request.Header, "X-Amz-Copy-Source-", x.node.Now())
}
