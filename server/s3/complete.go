package s3

import (
	"crypto/md5"
	"encoding/hex"
	"encoding/xml"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// minPart is how long all parts but the last have to be.
const minPart = 5 << 20

type completion struct {
	Parts []completedPart `xml:"Part"`
}

type completedPart struct {
	PartNumber *int
	ETag       *string
	checksums
	Size, LastModified string // from clients that pass on a ListParts entry; the ETag implies both
}

// completeUpload puts the parts together that the body names. Whose answer was lost may ask again.
func (x uploadCall) completeUpload() error {
	cond, err := x.writeConditions()
	if err != nil {
		return err
	}
	var in completion
	if err := x.document("", &in); err != nil {
		return err
	}
	if err := in.check(); err != nil {
		return err
	}
	id := x.query.Get("uploadId")
	up, r, err := x.upload()
	if err != nil {
		return x.completedBefore(id, in.Parts, err)
	}
	stored, err := x.node.Parts(x.ctx, x.bucket, x.key, id, 0, maxParts)
	if err != nil {
		return x.completedBefore(id, in.Parts, x.uploadError(err))
	}
	w, err := x.assemble(in.Parts, stored, &r)
	if err != nil {
		return x.completedBefore(id, in.Parts, err)
	}
	if err := x.checkWhole(&w, r); err != nil {
		return err
	}
	r.Upload = up.ID
	obj, err := x.node.CompleteUpload(x.ctx, x.bucket, x.key, id, w.parts, cond, func(n *object.Inode) {
		n.ETagValue = w.etag
		r.ETag, r.Chosen = w.etag, false
		r.put(n)
	})
	if err != nil {
		return x.completedBefore(id, in.Parts, x.conditional(x.uploadError(err), cond))
	}
	return x.completed(obj.Inode)
}

// check judges what the body alone tells.
func (c *completion) check() error {
	if len(c.Parts) == 0 || len(c.Parts) > maxParts {
		return fail(codeMalformedXML, "completing an upload needs 1 to %d parts, not %d", maxParts, len(c.Parts))
	}
	last := 0
	for _, p := range c.Parts {
		switch {
		case p.PartNumber == nil || p.ETag == nil:
			return fail(codeMalformedXML, "a part needs its PartNumber and its ETag")
		case *p.PartNumber < 1:
			return argument("PartNumber", strconv.Itoa(*p.PartNumber), "PartNumber must be >= 1")
		case *p.PartNumber <= last:
			return fail(codeInvalidPartOrder, "part %d is listed after part %d", *p.PartNumber, last)
		}
		last = *p.PartNumber
	}
	return nil
}

// whole is what the parts come to.
type whole struct {
	parts []replication.Part
	size  int64
	etag  string // the MD5 of the parts' MD5s, and their number
}

// assemble finds the parts that the client names, and completes the record of the object with what they tell.
func (x uploadCall) assemble(named []completedPart, stored []replication.Part, r *record) (w whole, err error) {
	algorithm := r.algorithm()
	if algorithm == "" {
		algorithm, r.Whole = defaultAlgorithm, true
	}
	sum := newJoined(algorithm, r.Whole)
	var sizes []int64
	var sums []byte
	for i, p := range named {
		at, found := slices.BinarySearchFunc(stored, *p.PartNumber, func(s replication.Part, n int) int { return s.Number - n })
		if !found || strings.Trim(*p.ETag, `"`) != stored[at].ETag {
			return w, tell(fail(codeInvalidPart, "part %d", *p.PartNumber), "PartNumber", strconv.Itoa(*p.PartNumber), "ETag", *p.ETag)
		}
		s := stored[at]
		if i < len(named)-1 && s.Size < minPart {
			return w, tell(fail(codeTooSmall, "part %d has %d bytes; all but the last need %d", s.Number, s.Size, minPart),
				"ProposedSize", strconv.FormatInt(s.Size, 10), "MinSizeAllowed", strconv.Itoa(minPart), "PartNumber", strconv.Itoa(s.Number), "ETag", s.ETag)
		}
		if err := p.checkSum(r, algorithm, s); err != nil {
			return w, err
		}
		sum.add(s.Checksum, s.Size)
		w.parts = append(w.parts, replication.Part{Number: s.Number, ETag: s.ETag})
		w.size += s.Size
		sizes = append(sizes, s.Size)
		_, one, _ := strings.Cut(s.Checksum, ":")
		sums = append(sums, decodeSum(one)...)
	}
	r.Checksum = sum.value()
	if packed := packSizes(sizes); len(packed) <= maxPacked { // of thousands of different sizes nobody asks for one part
		r.Parts = packed
	}
	if r.Chosen && r.Checksum != "" && len(sums) <= maxPacked { // every look at the object reads them
		r.Sums = sums
	}
	w.etag = joinETags(named)
	if w.etag == "" {
		return w, object.Errorf(object.KindInternal, "a stored part has an ETag that is not hexadecimal")
	}
	return w, nil
}

// joinETags returns the ETag of an object that consists of some parts, or "" if one's is malformed.
func joinETags(parts []completedPart) string {
	sum := md5.New()
	for _, p := range parts {
		raw, err := hex.DecodeString(strings.Trim(*p.ETag, `"`))
		if err != nil {
			return ""
		}
		sum.Write(raw)
	}
	return hex.EncodeToString(sum.Sum(nil)) + "-" + strconv.Itoa(len(parts))
}

// checkSum holds the checksum that the client names for a part against the part's.
func (p *completedPart) checkSum(r *record, algorithm string, s replication.Part) error {
	given := *p.field(algorithm)
	_, kept, _ := strings.Cut(s.Checksum, ":")
	count, other := 0, ""
	for name, sum := range p.fields() {
		if *sum != "" {
			count++
			if name != algorithm {
				other = name
			}
		}
	}
	switch {
	case count > 1:
		return argument("Checksum", "", "Invalid Base64 or multiple checksums present in request")
	case other != "" && r.Chosen: // nobody can tell whether it is right
		return fail(codeBadDigest, "The %s you specified for part %d did not match what we received.", strings.ToLower(other), s.Number)
	case given != "" && !fits(algorithm, given):
		return argument("Checksum", given, "Invalid Base64 or multiple checksums present in request")
	case given != "" && kept != "" && given != kept:
		return fail(codeInvalidPart, "the checksum of part %d is %s", s.Number, kept)
	case given == "" && r.Chosen && !r.Whole:
		return fail(codeInvalidRequest, "The upload was created using a %s checksum. The complete request must include the checksum for each part. It was missing for part %d in the request.",
			strings.ToLower(algorithm), s.Number)
	}
	return nil
}

// checkWhole holds what the headers say of the whole object against it.
func (x uploadCall) checkWhole(w *whole, r record) error {
	if v := x.header("X-Amz-Mp-Object-Size"); v != "" {
		size, err := strconv.ParseInt(v, 10, 64)
		switch {
		case err != nil:
			return fail(codeInvalidRequest, "Value for x-amz-mp-object-size header is invalid: '%s'", v)
		case size < 0:
			return fail(codeInvalidRequest, "Value for x-amz-mp-object-size header is less than zero: '%d'", size)
		case size != w.size:
			return fail(codeInvalidRequest, "The provided 'x-amz-mp-object-size' header value %d does not match what was computed: %d", size, w.size)
		}
	}
	if kind := strings.ToUpper(x.header("X-Amz-Checksum-Type")); kind != "" {
		if kind != fullObject && kind != composite {
			return fail(codeInvalidRequest, "Value for x-amz-checksum-type header is invalid.")
		}
		if r.Chosen && kind != r.checksumType() {
			return fail(codeInvalidRequest, "The upload was created using the %s checksum mode. The complete request must use the same checksum mode.", r.checksumType())
		}
	}
	algorithm, sum, _ := strings.Cut(r.Checksum, ":")
	for name := range x.Request.Header {
		other, ok := strings.CutPrefix(name, headerChecksum)
		if other = strings.ToUpper(other); ok && sum != "" && other != algorithm && newSum(other) != nil {
			return fail(codeInvalidRequest, "Checksum Type mismatch occurred, expected checksum Type: %s, actual checksum Type: %s", strings.ToLower(algorithm), strings.ToLower(other))
		}
	}
	want := x.header(headerChecksum + algorithm)
	if want == "" || sum == "" {
		return nil
	}
	value, parts, composite := strings.Cut(want, "-")
	bare, _, _ := strings.Cut(sum, "-") // MinIO's clients leave out the number of parts
	_, err := strconv.ParseUint(parts, 10, 16)
	switch {
	case !fits(algorithm, value), composite && err != nil:
		return fail(codeInvalidRequest, "Value for x-amz-checksum-%s header is invalid.", strings.ToLower(algorithm))
	case want != sum && want != bare:
		return fail(codeBadDigest, "The %s you specified did not match the calculated checksum.", algorithm)
	}
	return nil
}

// completedBefore gives a repeated completion the first one's response, if the object consists of
// those parts of that upload. If the node failed in between, the upload remains and is removed now.
func (x uploadCall) completedBefore(id string, parts []completedPart, err error) error {
	obj, statErr := x.node.Stat(x.ctx, x.bucket, x.key)
	if statErr != nil || recordOf(obj.Inode).Upload != id || id == "" || obj.Inode.ETag() != joinETags(parts) {
		return err
	}
	if err := x.checkWhole(&whole{size: obj.Inode.Size}, recordOf(obj.Inode)); err != nil {
		return err
	}
	if object.IsKind(err, object.KindInvalid) || object.IsKind(err, object.KindPrecondition) { // it was found
		if err := x.node.AbortUpload(x.ctx, x.bucket, x.key, id); err != nil && !object.IsKind(err, object.KindNotFound) {
			return err
		}
	}
	return x.completed(obj.Inode)
}

func (x uploadCall) completed(n *object.Inode) error {
	r := recordOf(n)
	kind := ""
	x.set(headerVersion, x.node.VersionOf(x.ctx, x.bucket, n))
	x.tellExpiry(n)
	if !n.SSE.Customer() { // who completes an upload need not have the key
		x.describeSSE(n.SSE)
	}
	if r.Checksum != "" {
		kind = r.checksumType()
	}
	scheme := "http"
	if x.Request.TLS != nil {
		scheme = "https"
	}
	return x.xml(struct {
		XMLName  xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CompleteMultipartUploadResult"`
		Location string
		Bucket   string
		Key      string
		ETag     string
		checksums
		ChecksumType string `xml:",omitempty"`
	}{Location: scheme + "://" + x.Request.Host + x.Request.URL.EscapedPath(), Bucket: x.bucket, Key: escape.XMLKey(x.key), ETag: quote(n.ETag()), checksums: checksumsOf(r.Checksum), ChecksumType: kind})
}

type uploadEntry struct {
	Key               string
	UploadID          string `xml:"UploadId"`
	Initiator         *owner
	Owner             *owner
	StorageClass      string
	Initiated         string
	ChecksumAlgorithm string `xml:",omitempty"`
	ChecksumType      string `xml:",omitempty"`
}

// uploadsPerEntry is how many uploads a listing reads for each entry of its page, since a common prefix
// stands for many.
const uploadsPerEntry = 10

// listUploads lists the uploads under way, by key and then by id.
func (x uploadCall) listUploads() error {
	limit, encode, b, err := x.paged("max-uploads")
	if err != nil {
		return err
	}
	keyMarker, idMarker := x.query.Get("key-marker"), x.query.Get("upload-id-marker")
	if keyMarker == "" {
		idMarker = "" // S3 ignores it then
	}
	prefix, delimiter := x.query.Get("prefix"), x.query.Get("delimiter")
	after, last := keyMarker, "" // last is the common prefix of the previous upload
	switch {
	case keyMarker != "" && commonOf(keyMarker, prefix, delimiter) == keyMarker:
		// A page ended with that prefix, so continue after the greatest key that it can have.
		after, idMarker = keyMarker+strings.Repeat("\xff", object.MaxPath), ""
	case idMarker != "":
		after = replication.Upload{Key: keyMarker, ID: idMarker}.Cursor()
	}
	scanned := min(uploadsPerEntry*(limit+1), replication.MaxListLimit)
	uploads, err := x.node.Uploads(x.ctx, x.bucket, prefix, after, scanned)
	if err == nil && len(uploads) == 0 && after == "" {
		err = x.checkEmptyListing()
	}
	if err != nil {
		return err
	}
	var list []uploadEntry
	var prefixes []commonPrefix
	nextKey, nextID, truncated := "", "", false
	for _, u := range uploads {
		common := commonOf(u.Key, prefix, delimiter)
		if common != "" && common == last {
			continue
		}
		if truncated = len(list)+len(prefixes) == limit; truncated {
			break
		}
		nextKey, nextID = u.Key, u.ID
		if last = common; common != "" {
			prefixes = append(prefixes, commonPrefix{encode(common)})
			nextKey, nextID = common, ""
			continue
		}
		r := uploadRecord(u.Inode)
		e := uploadEntry{Key: encode(u.Key), UploadID: u.ID, Initiator: ownerOf(b), Owner: ownerOf(b), StorageClass: storageClass(r), Initiated: stamp(u.Started.UnixNano())}
		if r.Chosen {
			e.ChecksumAlgorithm, e.ChecksumType = r.algorithm(), r.checksumType()
		}
		list = append(list, e)
	}
	switch {
	case truncated:
	case len(uploads) >= scanned: // there may be more
		truncated = true
	default:
		nextKey, nextID = "", ""
	}
	return x.xml(struct {
		XMLName            xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListMultipartUploadsResult"`
		Bucket             string
		KeyMarker          string
		UploadIDMarker     string `xml:"UploadIdMarker"`
		NextKeyMarker      string
		NextUploadIDMarker string `xml:"NextUploadIdMarker"`
		Prefix             string
		Delimiter          string `xml:",omitempty"`
		EncodingType       string `xml:",omitempty"`
		MaxUploads         int
		IsTruncated        bool
		Upload             []uploadEntry
		CommonPrefixes     []commonPrefix
	}{Bucket: x.bucket, KeyMarker: encode(keyMarker), UploadIDMarker: idMarker, NextKeyMarker: encode(nextKey), NextUploadIDMarker: nextID, Prefix: encode(prefix),
		Delimiter: encode(delimiter), EncodingType: x.query.Get("encoding-type"), MaxUploads: limit, IsTruncated: truncated, Upload: list, CommonPrefixes: prefixes})
}

// commonOf is the common prefix that a listing shows in place of a key; "": it shows the key.
func commonOf(key, prefix, delimiter string) string {
	rest, ok := strings.CutPrefix(key, prefix)
	i := strings.Index(rest, delimiter)
	if !ok || delimiter == "" || i < 0 {
		return ""
	}
	return key[:len(prefix)+i+len(delimiter)]
}
