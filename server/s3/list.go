package s3

import (
	"bytes"
	"encoding/base64"
	"encoding/xml"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listCall is a call that lists objects or versions, or configures versioning.
type listCall struct{ *call }

// maxPage is how many keys, uploads or parts one page has.
const maxPage = 1000

// limit is a parameter for the length of a page.
func (x *call) limit(name string) (int, error) {
	v := x.query.Get(name)
	if v == "" {
		return maxPage, nil
	}
	n, err := strconv.ParseInt(v, 10, 32)
	if err != nil {
		return 0, argument(name, v, "Provided %s not an integer or within integer range", name)
	}
	if n < 0 {
		return 0, argument(name, v, "Argument %s must be an integer between 0 and 2147483647", name)
	}
	return int(min(n, maxPage)), nil
}

// encoding is that of the names in an answer: XML cannot carry all of them.
func (x *call) encoding() (func(string) string, error) {
	switch v := x.query.Get("encoding-type"); v {
	case "":
		return escape.XMLKey, nil
	case "url":
		return encodeName, nil
	default:
		return nil, argument("encoding-type", v, "Invalid Encoding Method specified in Request")
	}
}

// paged is what every listing with markers begins with: the length of a page, the encoding of its names, and the bucket.
func (x *call) paged(limitName string) (limit int, encode func(string) string, b replication.Bucket, err error) {
	if limit, err = x.limit(limitName); err != nil {
		return
	}
	if encode, err = x.encoding(); err != nil {
		return
	}
	b, err = x.node.Bucket(x.ctx, x.bucket)
	return
}

// encodeName leaves '/' and writes a space as %20, which every way to decode understands.
func encodeName(s string) string {
	return queryToPath.Replace(url.QueryEscape(escape.Key(s)))
}

var queryToPath = strings.NewReplacer("%2F", "/", "+", "%20")

type owner struct {
	ID          string
	DisplayName string
}

func ownerOf(b replication.Bucket) *owner { return &owner{ownerID(b), ownerID(b)} }

// ownerID is whose a bucket is; one that was made on a mount belongs to nobody in particular.
func ownerID(b replication.Bucket) string {
	if b.Owner == "" {
		return "root"
	}
	return b.Owner
}

type entry struct {
	Key               string
	LastModified      string
	ETag              string
	ChecksumAlgorithm string `xml:",omitempty"`
	ChecksumType      string `xml:",omitempty"`
	Size              int64
	StorageClass      string
	Owner             *owner
}

type commonPrefix struct{ Prefix string }

// listing is what the three listings of objects have in common.
type listing struct {
	bucket replication.Bucket
	page   replication.ListPage
	max    int
	encode func(string) string
}

func (x listCall) list(after string) (l listing, err error) {
	if l.max, err = x.limit("max-keys"); err != nil {
		return l, err
	}
	if l.encode, err = x.encoding(); err != nil {
		return l, err
	}
	if l.bucket, err = x.node.Bucket(x.ctx, x.bucket); err != nil || l.max == 0 {
		return l, err
	}
	l.page, err = x.node.List(x.ctx, x.bucket, replication.ListOptions{
		Prefix: x.query.Get("prefix"), Delimiter: x.query.Get("delimiter"), After: after, Limit: admit.Of(x.ctx).PageLimit(l.max)})
	if err == nil && len(l.page.Objects)+len(l.page.Prefixes) == 0 {
		err = x.checkEmptyListing()
	}
	return l, err
}

// respond sends a page. document has all its elements but the objects, which follow IsTruncated.
// encoding/xml would take most of the request's time for those.
func (x listCall) respond(l *listing, document any, withOwner bool) error {
	const (
		mark        = "</IsTruncated>" // no text contains it, because text is escaped
		usualObject = 384              // bytes
	)
	raw, err := xml.Marshal(document)
	if err != nil {
		return object.Errorf(object.KindInternal, "cannot encode the listing: %w", err)
	}
	var who *owner
	if withOwner {
		who = ownerOf(l.bucket)
	}
	head, tail, _ := bytes.Cut(raw, []byte(mark))
	b := make([]byte, 0, len(xml.Header)+len(raw)+len(l.page.Objects)*usualObject)
	b = append(append(append(b, xml.Header...), head...), mark...)
	for _, o := range l.page.Objects {
		e := entryOf(l.encode(o.Key), o.Inode, who)
		b = e.append(b, "Contents")
	}
	return x.g.send(x.Context, http.StatusOK, typeXML, append(b, tail...))
}

// append writes an element as encoding/xml does.
func (e *entry) append(b []byte, name string) []byte {
	b = append(append(append(b, '<'), name...), '>')
	b = appendElement(b, "Key", e.Key)
	b = appendElement(b, "LastModified", e.LastModified)
	b = appendElement(b, "ETag", e.ETag)
	if e.ChecksumAlgorithm != "" {
		b = appendElement(b, "ChecksumAlgorithm", e.ChecksumAlgorithm)
	}
	if e.ChecksumType != "" {
		b = appendElement(b, "ChecksumType", e.ChecksumType)
	}
	b = appendElement(b, "Size", strconv.FormatInt(e.Size, 10))
	b = appendElement(b, "StorageClass", e.StorageClass)
	if e.Owner != nil {
		b = append(b, "<Owner>"...)
		b = appendElement(b, "ID", e.Owner.ID)
		b = appendElement(b, "DisplayName", e.Owner.DisplayName)
		b = append(b, "</Owner>"...)
	}
	return append(append(append(b, "</"...), name...), '>')
}

// plainXML are the bytes that encoding/xml writes as they are.
var plainXML = escape.PrintableExcept(`"'&<>`)

func appendElement(b []byte, name, text string) []byte {
	b = append(append(append(b, '<'), name...), '>')
	for text != "" {
		n := plainXML.Span(text)
		b, text = append(b, text[:n]...), text[n:]
		if rest, ok := strings.CutPrefix(text, `"`); ok { // every ETag has two
			b, text = append(b, "&#34;"...), rest
		} else if text != "" {
			out := bytes.NewBuffer(b)
			_ = xml.EscapeText(out, []byte(text)) // a buffer takes everything
			b, text = out.Bytes(), ""
		}
	}
	return append(append(append(b, "</"...), name...), '>')
}

func entryOf(key string, n *object.Inode, who *owner) entry {
	r := recordOf(n)
	e := entry{Key: key, LastModified: stamp(n.LastModified()), ETag: quote(n.ETag()), Size: n.ContentLength(), StorageClass: storageClass(r), ChecksumAlgorithm: r.algorithm(), Owner: who}
	if r.Checksum != "" {
		e.ChecksumType = r.checksumType()
	}
	return e
}

func (l *listing) prefixes() []commonPrefix {
	out := make([]commonPrefix, len(l.page.Prefixes))
	for i, p := range l.page.Prefixes {
		out[i] = commonPrefix{l.encode(p)}
	}
	return out
}

func (x listCall) listObjects() error {
	marker := x.query.Get("marker")
	l, err := x.list(marker)
	if err != nil {
		return err
	}
	return x.respond(&l, struct {
		XMLName        xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListBucketResult"`
		Name           string
		Prefix         string
		Marker         string
		NextMarker     string `xml:",omitempty"`
		MaxKeys        int
		Delimiter      string `xml:",omitempty"`
		EncodingType   string `xml:",omitempty"`
		IsTruncated    bool
		CommonPrefixes []commonPrefix
	}{Name: x.bucket, Prefix: l.encode(x.query.Get("prefix")), Marker: l.encode(marker), NextMarker: l.encode(l.page.Next), MaxKeys: l.max,
		Delimiter: l.encode(x.query.Get("delimiter")), EncodingType: x.query.Get("encoding-type"), IsTruncated: l.page.Next != "",
		CommonPrefixes: l.prefixes()}, true)
}

func (x listCall) listObjectsV2() error {
	if v := x.query.Get("list-type"); v != "2" {
		return argument("list-type", v, "Invalid List Type specified in Request")
	}
	after, token := x.query.Get("start-after"), x.query.Get("continuation-token")
	if x.query.Has("continuation-token") {
		raw, err := base64.RawURLEncoding.DecodeString(token)
		if err != nil || token == "" {
			return argument("continuation-token", token, "The continuation token provided is incorrect")
		}
		after = string(raw)
	}
	l, err := x.list(after)
	if err != nil {
		return err
	}
	next := ""
	if l.page.Next != "" {
		next = base64.RawURLEncoding.EncodeToString([]byte(l.page.Next))
	}
	return x.respond(&l, struct {
		XMLName               xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListBucketResult"`
		Name                  string
		Prefix                string
		StartAfter            string `xml:",omitempty"`
		ContinuationToken     string `xml:",omitempty"`
		NextContinuationToken string `xml:",omitempty"`
		KeyCount              int
		MaxKeys               int
		Delimiter             string `xml:",omitempty"`
		EncodingType          string `xml:",omitempty"`
		IsTruncated           bool
		CommonPrefixes        []commonPrefix
	}{Name: x.bucket, Prefix: l.encode(x.query.Get("prefix")), StartAfter: l.encode(x.query.Get("start-after")), ContinuationToken: token,
		NextContinuationToken: next, KeyCount: len(l.page.Objects) + len(l.page.Prefixes), MaxKeys: l.max, Delimiter: l.encode(x.query.Get("delimiter")),
		EncodingType: x.query.Get("encoding-type"), IsTruncated: next != "", CommonPrefixes: l.prefixes()}, x.query.Get("fetch-owner") == "true")
}
