package s3

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// What S3 knows of an object and an inode has no field for stands in two of its attributes: what came with the
// content, and the tags, which change by themselves.
const (
	attrRecord = "trusted.bucketdb.s3"
	attrTags   = object.XattrTags
)

// record is what came with a content.
type record struct {
	Headers map[string]string `json:"headers,omitempty"` // kept ones, by canonical name
	// The rest is of the content with this tag. A change through another door leaves the attribute and changes the
	// inode's tag, and so ends it.
	ETag     string `json:"etag,omitempty"`
	Checksum string `json:"checksum,omitempty"` // ALGORITHM:BASE64, of a composite one with -PARTS
	Whole    bool   `json:"whole,omitempty"`    // it is that of the whole object
	Parts    string `json:"parts,omitempty"`    // sizes; see packSizes
	Sums     []byte `json:"sums,omitempty"`     // of the parts, one behind the other, where the client chose the algorithm
	Upload   string `json:"upload,omitempty"`   // that made it: its completion can be repeated
	// Of an upload under way: the client chose the algorithm.
	Chosen bool `json:"chosen,omitempty"`
}

// recordOf reads that of an object.
func recordOf(n *object.Inode) record {
	r := uploadRecord(n)
	if r.ETag == "" || r.ETag != n.ETagValue {
		// Only a write under protocol 8 leaves another ETag. Without one, the object may just have
		// been restored.
		if r.ETag != "" && n.Modified != 0 && n.ETagValue != "" {
			delete(r.Headers, "Content-Encoding") // it describes the bytes that were replaced
		}
		return record{Headers: r.Headers}
	}
	return r
}

// uploadRecord reads that of an object to be, which has no content yet.
func uploadRecord(n *object.Inode) (r record) {
	raw, ok := n.Xattrs[attrRecord]
	if r, usual := usualRecord(string(raw)); usual {
		return r
	}
	if !ok || json.Unmarshal(raw, &r) != nil { // written by a person, perhaps: it tells nothing
		return record{}
	}
	return r
}

// usualRecord reads the JSON that put writes for most objects: a listing has a thousand of them.
func usualRecord(raw string) (r record, ok bool) {
	raw, begins := strings.CutPrefix(raw, `{"etag":"`)
	raw, ends := strings.CutSuffix(raw, `","whole":true}`)
	etag, sum, both := strings.Cut(raw, `","checksum":"`)
	if !begins || !ends || !both || !plainJSON.All(etag) || !plainJSON.All(sum) {
		return record{}, false
	}
	return record{ETag: etag, Checksum: sum, Whole: true}, true
}

// plainJSON are the bytes that stand for themselves in a JSON string.
var plainJSON = escape.PrintableExcept(`"\`)

// put writes the record into an inode's record to be.
func (r record) put(n *object.Inode) {
	raw, err := json.Marshal(r)
	if err != nil { // strings and maps of them
		panic(err)
	}
	setAttr(n, attrRecord, raw)
}

func setAttr(n *object.Inode, name string, value []byte) {
	if n.Xattrs == nil {
		n.Xattrs = map[string][]byte{}
	}
	n.Xattrs[name] = value
}

// algorithm and sum are the two parts of Checksum.
func (r record) algorithm() string { a, _, _ := strings.Cut(r.Checksum, ":"); return a }

func (r record) checksumType() string {
	if r.Whole {
		return fullObject
	}
	return composite
}

// keptHeaders are those that come back with the object as they were sent.
func keptHeaders() []string {
	return []string{"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Expires", headerRedirect, headerStorageClass}
}

const (
	headerRedirect     = "X-Amz-Website-Redirect-Location"
	headerStorageClass = "X-Amz-Storage-Class"
	headerMeta         = "X-Amz-Meta-"
	standard           = "STANDARD"
	defaultType        = "binary/octet-stream"
	// maxMeta bounds names and values of user metadata together.
	maxMeta = 2 << 10
)

// description is what the headers of a request say of an object to be.
type description struct {
	contentType string
	meta        map[string]string
	record      record
	tags        []byte // as attrTags has them; nil: none
	list        []byte // as policy.ListAttribute has it; nil: none
	lock        *object.Retention
	encryption  *replication.Encryption // nil: as the bucket says
}

// key is the one that the client keeps; nil: there is none.
func (d *description) key() []byte {
	if d.encryption == nil {
		return nil
	}
	return d.encryption.Key
}

func (x *call) description() (d description, err error) {
	h := x.Request.Header
	if err := checkStorageClass(h); err != nil {
		return d, err
	}
	d.contentType = h.Get("Content-Type")
	if d.meta, err = metaOf(h); err != nil {
		return d, err
	}
	for _, name := range keptHeaders() {
		v := strings.Join(h[name], ", ")
		if name == "Content-Encoding" {
			v = withoutChunks(v)
		}
		if !utf8.ValidString(v) {
			return d, argument(name, v, "The value is not valid UTF-8.")
		}
		if v != "" && (name != headerStorageClass || v != standard) {
			if d.record.Headers == nil {
				d.record.Headers = map[string]string{}
			}
			d.record.Headers[name] = v
		}
	}
	if to := h.Get(headerRedirect); to != "" && !strings.HasPrefix(to, "/") && !strings.HasPrefix(to, "http://") && !strings.HasPrefix(to, "https://") {
		return d, fail(codeInvalidRedirect, "")
	}
	if d.lock, err = x.lockOf(h); err != nil {
		return d, err
	}
	if d.encryption, err = x.encryption(); err != nil {
		return d, err
	}
	if v := h.Get("X-Amz-Tagging"); v != "" {
		tags, err := parseTags(v)
		if err != nil {
			return d, err
		}
		d.tags = []byte(tags.Encode())
	}
	d.list, err = x.newObjectList()
	return d, err
}

// withoutChunks is a Content-Encoding without the framing of the body, which is gone by now.
func withoutChunks(v string) string {
	var left []string
	for coding := range strings.SplitSeq(v, ",") {
		if coding = strings.TrimSpace(coding); coding != "" && coding != "aws-chunked" {
			left = append(left, coding)
		}
	}
	return strings.Join(left, ",")
}

// checkStorageClass refuses classes whose objects would have to be restored before they are read.
func checkStorageClass(h http.Header) error {
	switch h.Get(headerStorageClass) {
	case "", standard, "REDUCED_REDUNDANCY", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR":
		return nil
	}
	return fail(codeInvalidStorageClass, "")
}

// metaOf is the user metadata in headers.
func metaOf(h http.Header) (map[string]string, error) {
	meta, size := map[string]string{}, 0
	for name, values := range h {
		rest, ok := strings.CutPrefix(name, headerMeta)
		if !ok || rest == "" {
			continue
		}
		value := strings.Join(values, ",")
		if !utf8.ValidString(value) {
			return nil, argument(name, value, "The value is not valid UTF-8.")
		}
		meta[strings.ToLower(rest)] = value
		size += len(rest) + len(value)
	}
	if size > maxMeta {
		return nil, tell(fail(codeMetadataTooLarge, "%d bytes of user metadata; %d are allowed", size, maxMeta),
			"Size", strconv.Itoa(size), "MaxSizeAllowed", strconv.Itoa(maxMeta))
	}
	return meta, nil
}

// describeObject sets the headers that tell about an object.
func (x objectCall) describeObject(n *object.Inode, r record) {
	x.set("Etag", quote(n.ETag()))
	x.set(headerModified, time.Unix(0, n.LastModified()).UTC().Format(http.TimeFormat))
	x.set("Accept-Ranges", "bytes")
	x.set("Content-Type", contentTypeOf(x.key, n))
	x.set(headerStorageClass, standard)  // Amazon leaves it out; clients were seen that want it
	for _, name := range keptHeaders() { // no others: who writes attributes through REST may have written the record
		x.set(name, r.Headers[name])
	}
	x.tellExpiry(n)
	x.describeLock(n.Retain)
	x.describeSSE(n.SSE)
	for name, value := range n.Meta {
		x.Writer.Header()[strings.ToLower(headerMeta)+name] = []string{value} // in small letters: boto3 takes the name as it is written
	}
	x.describeFileType(n)
	if raw := n.Xattrs[attrTags]; len(raw) > 0 {
		if tags, err := url.ParseQuery(string(raw)); err == nil {
			x.set("X-Amz-Tagging-Count", strconv.Itoa(len(tags)))
		}
	}
}

// describeFileType marks what is neither a file nor a directory as s3fs-fuse does: by st_mode in
// decimal. The body of a symlink is its target.
func (x objectCall) describeFileType(n *object.Inode) {
	if n.Type == object.TypeRegular || n.IsDir() {
		return
	}
	typeBits := map[object.FileType]uint32{object.TypeSymlink: 0o120000, object.TypeFIFO: 0o010000, object.TypeSocket: 0o140000,
		object.TypeCharDevice: 0o020000, object.TypeBlockDevice: 0o060000}
	h := x.Writer.Header()
	h[strings.ToLower(headerMeta)+"mode"] = []string{strconv.Itoa(int(typeBits[n.Type] | n.Mode))}
	if n.Type == object.TypeSymlink {
		h[strings.ToLower(headerMeta)+"symlink-target"] = []string{encodeName(n.Target)}
	}
}

func contentTypeOf(key string, n *object.Inode) string {
	if n.IsDir() {
		return cmp.Or(n.ContentType, "application/x-directory")
	}
	return cmp.Or(n.ContentTypeAt(key), defaultType)
}

func quote(etag string) string { return `"` + etag + `"` }

// stamp is a time as S3 writes it in documents.
func stamp(ns int64) string {
	// Package time formats RFC 3339 much faster than a layout with milliseconds.
	t := time.Unix(0, ns).UTC()
	b := t.AppendFormat(make([]byte, 0, 32), time.RFC3339)
	ms := t.Nanosecond() / 1e6
	return string(append(b[:len(b)-1], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z'))
}

// packSizes writes the sizes of an object's parts, where few differ: "5242880x99,77".
func packSizes(sizes []int64) string {
	var b strings.Builder
	for i := 0; i < len(sizes); {
		n := 1
		for i+n < len(sizes) && sizes[i+n] == sizes[i] {
			n++
		}
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(strconv.FormatInt(sizes[i], 10))
		if n > 1 {
			b.WriteString("x" + strconv.Itoa(n))
		}
		i += n
	}
	return b.String()
}

// count is how many parts the object was put together from; 0: it was put as a whole.
func (r record) count() int { _, _, count, _ := r.part(0); return count }

// part is where the part with a number, from 1, lies in the object, and how many there are; ok is false where there is no such part.
func (r record) part(number int) (offset, length int64, count int, ok bool) {
	at := int64(0)
	for run := range strings.SplitSeq(r.Parts, ",") {
		size, times, _ := strings.Cut(run, "x")
		s, err := strconv.ParseInt(size, 10, 64)
		if err != nil {
			return 0, 0, 0, false
		}
		n := 1
		if times != "" {
			if n, err = strconv.Atoi(times); err != nil || n < 1 {
				return 0, 0, 0, false
			}
		}
		if number > count && number <= count+n {
			offset, length, ok = at+int64(number-count-1)*s, s, true
		}
		at += int64(n) * s
		count += n
	}
	return offset, length, count, ok
}
