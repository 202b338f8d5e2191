package s3

import (
	"encoding/xml"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// uploadCall is a call on a multipart upload.
type uploadCall struct{ *call }

const maxParts = 10000

// number reads one from lo to hi.
func number(s string, lo, hi int) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < lo || n > hi {
		return 0, object.Errorf(object.KindInvalid, "%q is not a number from %d to %d", s, lo, hi)
	}
	return n, nil
}

func (x *call) partNumber() (int, error) {
	v := x.query.Get("partNumber")
	n, err := number(v, 1, maxParts)
	if err != nil {
		return 0, argument("partNumber", v, "Part number must be an integer between 1 and 10000, inclusive.")
	}
	return n, nil
}

// createUpload begins an upload. Its headers describe the object to be, and how its checksum will be made.
func (x uploadCall) createUpload() error {
	d, err := x.description()
	if err != nil {
		return err
	}
	algorithm, kind := strings.ToUpper(x.header("X-Amz-Checksum-Algorithm")), strings.ToUpper(x.header("X-Amz-Checksum-Type"))
	d.record.Chosen = algorithm != ""
	switch {
	case algorithm != "" && newSum(algorithm) == nil:
		return fail(codeInvalidRequest, "Checksum algorithm provided is unsupported. Please try again with any of the valid types: [%s]", algorithms)
	case kind != "" && kind != fullObject && kind != composite:
		return fail(codeInvalidRequest, "Value for x-amz-checksum-type header is invalid.")
	case algorithm == "" && kind != "":
		return fail(codeInvalidRequest, "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.")
	case algorithm == "":
		algorithm = defaultAlgorithm
	}
	if kind == "" {
		if kind = composite; algorithm == defaultAlgorithm {
			kind = fullObject
		}
	}
	if kind == composite && algorithm == "CRC64NVME" || kind == fullObject && polynomial(algorithm) == 0 {
		return fail(codeInvalidRequest, "The %s checksum type cannot be used with the %s checksum algorithm.", kind, strings.ToLower(algorithm))
	}
	d.record.Checksum, d.record.Whole = algorithm+":", kind == fullObject
	up, err := x.node.CreateUpload(x.ctx, x.bucket, x.key, replication.PutOptions{Size: -1, RawKey: x.rawKey, ContentType: d.contentType, Meta: d.meta, Encryption: d.encryption, Seal: d.seal})
	if err != nil {
		return err
	}
	x.tellAbort(up.Started)
	x.describeSSE(up.Inode.SSE)
	if d.record.Chosen {
		x.set("X-Amz-Checksum-Algorithm", algorithm)
		x.set("X-Amz-Checksum-Type", kind)
	}
	return x.xml(struct {
		XMLName  xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ InitiateMultipartUploadResult"`
		Bucket   string
		Key      string
		UploadID string `xml:"UploadId"`
	}{Bucket: x.bucket, Key: escape.XMLKey(x.key), UploadID: up.ID})
}

// upload finds the one that the query names, and what S3 knows of it.
func (x uploadCall) upload() (replication.Upload, record, error) {
	up, err := x.node.Upload(x.ctx, x.bucket, x.key, x.query.Get("uploadId"))
	if err != nil {
		return up, record{}, x.uploadError(err)
	}
	return up, uploadRecord(up.Inode), nil
}

// uploadError gives the error of an upload that is not there its own code.
func (x uploadCall) uploadError(err error) error {
	if !object.IsKind(err, object.KindNotFound) {
		return err
	}
	if _, missing := x.node.Bucket(x.ctx, x.bucket); missing != nil {
		return missing
	}
	return tell(fail(codeNoSuchUpload, ""), "UploadId", x.query.Get("uploadId"))
}

func (x uploadCall) uploadPart() error {
	n, err := x.partNumber()
	if err != nil {
		return err
	}
	up, r, err := x.upload()
	if err != nil {
		return err
	}
	d, err := declaredChecksum(x.Request.Header)
	if err != nil {
		return err
	}
	if named := strings.ToUpper(x.header("X-Amz-Sdk-Checksum-Algorithm")); d.algorithm == "" {
		d.algorithm = named
	}
	keep := r.algorithm()
	if keep == "" { // begun through another door
		keep = defaultAlgorithm
	}
	if r.Chosen && d.algorithm != keep && (d.algorithm != "" || !r.Whole) {
		return fail(codeInvalidRequest, "Checksum Type mismatch occurred, expected checksum Type: %s, actual checksum Type: %s", keep, orNull(d.algorithm))
	}
	key, err := x.partKey(up.Inode)
	if err != nil {
		return err
	}
	b, err := x.body(x.g.door.MaxObjectSize(), []string{keep})
	if err != nil {
		return err
	}
	p, err := x.storePart(up, n, b.unsummed(), b, keep, key)
	if err != nil {
		return err
	}
	x.g.door.Received(p.Size)
	x.set("Etag", quote(p.ETag))
	shown := b.declared.algorithm
	if shown == "" && r.Chosen {
		shown = keep
	}
	if shown != "" {
		x.set(headerChecksum+shown, b.sum(shown))
	}
	return x.empty(http.StatusOK)
}

func orNull(s string) string {
	if s == "" {
		return "null"
	}
	return s
}

// storePart stores what is read from r, which b sees.
func (x uploadCall) storePart(up replication.Upload, n int, r io.Reader, b *body, keep string, key []byte) (replication.Part, error) {
	p, err := x.node.StorePart(x.ctx, x.bucket, x.key, up.ID, n, r, replication.PartOptions{Size: b.size, Key: key, Seal: func(p *replication.Part) {
		p.ETag, p.Checksum = hidden(key, b.etag()), telling(key, keep+":"+b.sum(keep))
	}})
	if err != nil {
		return p, x.uploadError(err)
	}
	x.describeSSE(up.Inode.SSE)
	return p, nil
}

// uploadPartCopy reads a part from another object.
func (x uploadCall) uploadPartCopy() error {
	n, err := x.partNumber()
	if err != nil {
		return err
	}
	from, err := x.copySource()
	if err != nil {
		return err
	}
	up, r, err := x.upload()
	if err != nil {
		return err
	}
	src, err := x.node.OpenVersion(x.ctx, from.bucket, from.key, from.version)
	if err != nil {
		return from.found(err)
	}
	defer src.Close()
	if err := x.unlock(src, headerSourceCustomer); err != nil {
		return err
	}
	key, err := x.partKey(up.Inode)
	if err != nil {
		return err
	}
	x.nameSource(from, src.Inode())
	if err := evaluateSource(x.sourceConditions(), src.Inode()); err != nil {
		return err
	}
	offset, length, err := sourceRange(x.header("X-Amz-Copy-Source-Range"), src.Inode().ContentLength())
	if err != nil {
		return err
	}
	keep := r.algorithm()
	if keep == "" {
		keep = defaultAlgorithm
	}
	b := newBody(length, keep)
	pr, pw := io.Pipe()
	read := make(chan struct{})
	go func() {
		defer close(read)
		pw.CloseWithError(src.WriteRange(x.ctx, pw, offset, length))
	}()
	defer func() {
		pr.Close() // ends the reading, whatever happens
		<-read
	}()
	p, err := x.storePart(up, n, replication.Copied(io.TeeReader(pr, seer(b.see)), src, offset), b, keep, key)
	if err != nil {
		return err
	}
	shown := record{Whole: r.Whole}
	if r.Chosen {
		shown.Checksum = p.Checksum
	}
	out := copied(p.Modified.UnixNano(), p.ETag, shown)
	out.ChecksumType = ""
	return x.xml(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CopyPartResult"`
		copyResult
	}{copyResult: out})
}

// seer is a writer that shows what it gets.
type seer func([]byte)

func (s seer) Write(p []byte) (int, error) { s(p); return len(p), nil }

// sourceRange reads x-amz-copy-source-range: bytes=FIRST-LAST, all of it inside the source.
func sourceRange(header string, size int64) (offset, length int64, err error) {
	if header == "" {
		return 0, size, nil
	}
	first, last, ok := strings.Cut(strings.TrimPrefix(header, "bytes="), "-")
	a, err1 := strconv.ParseUint(first, 10, 62)
	b, err2 := strconv.ParseUint(last, 10, 62)
	if !ok || !strings.HasPrefix(header, "bytes=") || err1 != nil || err2 != nil || b < a {
		return 0, 0, argument("x-amz-copy-source-range", header, "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based offsets of the first and last bytes to copy")
	}
	if int64(b) >= size {
		return 0, 0, argument("x-amz-copy-source-range", strconv.FormatInt(size, 10), "Range specified is not valid for source object of size: %d", size)
	}
	return int64(a), int64(b-a) + 1, nil
}

func (x uploadCall) abortUpload() error {
	if v := x.header("X-Amz-If-Match-Initiated-Time"); v != "" {
		at, err := http.ParseTime(v)
		if err != nil {
			return argument("x-amz-if-match-initiated-time", v, "The time is not a valid HTTP date.")
		}
		up, _, err := x.upload()
		if err != nil {
			return err
		}
		if up.Started.Unix() != at.Unix() && !at.After(x.node.Now()) { // a date to come is no condition
			return fail(codePreconditionFailed, "the upload began at %s", up.Started.UTC().Format(http.TimeFormat))
		}
	}
	if err := x.node.AbortUpload(x.ctx, x.bucket, x.key, x.query.Get("uploadId")); err != nil {
		return x.uploadError(err)
	}
	return x.empty(http.StatusNoContent)
}

type partEntry struct {
	PartNumber   int
	LastModified string
	ETag         string
	checksums
	Size int64
}

func (x uploadCall) listParts() error {
	limit, err := x.limit("max-parts")
	if err != nil {
		return err
	}
	after := 0
	if v := x.query.Get("part-number-marker"); v != "" {
		if after, err = number(v, 0, 1<<31-1); err != nil {
			return argument("part-number-marker", v, "Argument part-number-marker must be an integer between 0 and 2147483647")
		}
	}
	up, r, err := x.upload()
	if err != nil {
		return err
	}
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	parts, err := x.node.Parts(x.ctx, x.bucket, x.key, up.ID, after, limit+1)
	if err != nil {
		return x.uploadError(err)
	}
	truncated := len(parts) > limit
	parts = parts[:min(len(parts), limit)]
	next := 0
	list := make([]partEntry, len(parts))
	for i, p := range parts {
		list[i] = partEntry{PartNumber: p.Number, LastModified: stamp(p.Modified.UnixNano()), ETag: quote(p.ETag), Size: p.Size}
		if r.Chosen {
			list[i].checksums = checksumsOf(p.Checksum)
		}
		next = p.Number
	}
	algorithm, kind := "", ""
	if r.Chosen {
		algorithm, kind = r.algorithm(), r.checksumType()
	}
	x.tellAbort(up.Started)
	return x.xml(struct {
		XMLName              xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListPartsResult"`
		Bucket               string
		Key                  string
		UploadID             string `xml:"UploadId"`
		Initiator            *owner
		Owner                *owner
		StorageClass         string
		PartNumberMarker     int
		NextPartNumberMarker int
		MaxParts             int
		IsTruncated          bool
		ChecksumAlgorithm    string      `xml:",omitempty"`
		ChecksumType         string      `xml:",omitempty"`
		Parts                []partEntry `xml:"Part"`
	}{Bucket: x.bucket, Key: escape.XMLKey(x.key), UploadID: up.ID, Initiator: ownerOf(b), Owner: ownerOf(b), StorageClass: storageClass(r), PartNumberMarker: after,
		NextPartNumberMarker: next, MaxParts: limit, IsTruncated: truncated, ChecksumAlgorithm: algorithm, ChecksumType: kind, Parts: list})
}
