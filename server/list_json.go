package server

import (
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// plainJSON are the bytes that encoding/json writes as they are.
var plainJSON = escape.PrintableExcept(`"\<>&`)

// listEncoder writes a listing exactly as encoding/json does, which would take a third of the
// request's time. It leaves rare values, and all text that needs escaping, to that package.
type listEncoder struct {
	b   []byte
	err error // the first
}

// encodeObjectList is json.Marshal for a list whose Objects are not nil.
func encodeObjectList(list api.ObjectList) ([]byte, error) {
	const usualObject = 384 // bytes
	e := listEncoder{b: make([]byte, 0, (len(list.Objects)+1)*usualObject)}
	e.raw(`{"objects":[`)
	for i := range list.Objects {
		if i > 0 {
			e.raw(",")
		}
		e.object(&list.Objects[i])
	}
	e.raw("]")
	if len(list.Prefixes) > 0 {
		e.marshal(`,"prefixes":`, list.Prefixes)
	}
	if list.Cursor != "" {
		e.text(`,"cursor":`, list.Cursor)
	}
	e.raw("}")
	return e.b, e.err
}

func (e *listEncoder) object(o *api.Object) {
	e.name(`{"bucket":`, o.Bucket)
	e.name(`,"key":`, o.Key)
	e.b = strconv.AppendInt(append(e.b, `,"size":`...), o.Size, 10)
	e.text(`,"etag":`, o.ETag)
	if len(o.SHA256) > 0 {
		e.b = append(hex.AppendEncode(append(e.b, `,"sha256":"`...), o.SHA256), '"')
	}
	e.time(`,"modified":`, o.Modified)
	if o.ContentType != "" {
		e.text(`,"content_type":`, o.ContentType)
	}
	if len(o.Meta) > 0 {
		e.marshal(`,"meta":`, o.Meta)
	}
	e.raw(`,"inode":"`)
	if o.Inode != 0 {
		e.b = appendID(e.b, uint64(o.Inode))
	}
	e.b = strconv.AppendUint(append(e.b, `","version":`...), o.Version, 10)
	if !o.LastModified.IsZero() {
		e.time(`,"last_modified":`, o.LastModified)
	}
	if o.Type != 0 {
		e.marshal(`,"type":`, o.Type)
	}
	if o.Target != "" {
		e.name(`,"target":`, o.Target)
	}
	if o.Mode != 0 {
		e.b = strconv.AppendUint(append(e.b, `,"mode":`...), uint64(o.Mode), 10)
	}
	e.raw("}")
}

func (e *listEncoder) raw(s string) { e.b = append(e.b, s...) }

// The methods below write label as it is, and then a value.

func (e *listEncoder) name(label string, n api.Name) {
	if !e.plain(label, string(n)) {
		e.marshal(label, n)
	}
}

func (e *listEncoder) text(label, s string) {
	if !e.plain(label, s) {
		e.marshal(label, s)
	}
}

// plain writes nothing and returns false if s needs escaping.
func (e *listEncoder) plain(label, s string) bool {
	if !plainJSON.All(s) {
		return false
	}
	e.b = append(append(append(append(e.b, label...), '"'), s...), '"')
	return true
}

func (e *listEncoder) time(label string, t time.Time) {
	e.b = append(t.AppendFormat(append(append(e.b, label...), '"'), time.RFC3339Nano), '"')
}

func (e *listEncoder) marshal(label string, v any) {
	raw, err := json.Marshal(v)
	if e.err == nil {
		e.err = err
	}
	e.b = append(append(e.b, label...), raw...)
}
