package objects

import (
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listObjects is GET /buckets/:bucket/objects.
func (s *Service) listObjects(c *gin.Context) error {
	name, q, after, limit, err := wire.BucketPage(c)
	if err != nil {
		return err
	}
	store, err := s.Keys.Store(c, name, q.Get("prefix"))
	if err != nil {
		return err
	}
	var list replication.ListPage
	err = wire.FitPage(limit, func(limit int) (count, bytes int, err error) {
		list, err = store.List(c.Request.Context(), name, replication.ListOptions{
			Prefix: q.Get("prefix"), Delimiter: q.Get("delimiter"), After: after, Limit: limit})
		return len(list.Objects) + len(list.Prefixes), wire.ListBytes(list), err
	})
	_, isView := store.(*snapview.View) // a view reports a missing snapshot itself
	if err == nil && !isView && len(list.Objects)+len(list.Prefixes) == 0 {
		err = s.checkEmptyListing(c, name, q)
	}
	if err != nil {
		return object.WithOp(err, "list", name, "")
	}
	out := api.ObjectList{Objects: make([]api.Object, len(list.Objects)), Prefixes: make([]api.Name, len(list.Prefixes))}
	for i, o := range list.Objects {
		out.Objects[i] = wire.ListedObject(name, o)
	}
	if err := s.Guard.Conceal(c, name, q.Get("prefix"), out.Objects); err != nil {
		return object.WithOp(err, "list", name, "")
	}
	for i, p := range list.Prefixes {
		out.Prefixes[i] = api.Name(p)
	}
	if list.Next != "" {
		out.Cursor = wire.EncodeCursor(list.Next)
	}
	raw, err := encodeObjectList(out)
	if err != nil {
		return object.WithOp(err, "list", name, "")
	}
	return s.IO.SendJSON(c, http.StatusOK, raw)
}

// checkEmptyListing fails if a listing has found nothing because its snapshot is missing.
func (s *Service) checkEmptyListing(c *gin.Context, bucket string, q url.Values) error {
	return s.Keys.CheckEmptyListing(c, bucket, q.Get("prefix"), func(v *snapview.View) error {
		list := policy.Request{Action: "s3:ListBucket", Bucket: bucket, Query: q}
		v.Restate(c.Request.Context(), &list)
		return s.Guard.Permit(c, auth.Read, list)
	})
}

// listVersions is GET /buckets/:bucket/versions.
func (s *Service) listVersions(c *gin.Context) error {
	name, q, after, limit, err := wire.BucketPage(c)
	if err != nil {
		return err
	}
	o := replication.VersionOptions{Prefix: q.Get("prefix"), Delimiter: q.Get("delimiter")}
	o.After, o.AfterID, _ = strings.Cut(after, "\x00") // no key has one
	var list replication.VersionPage
	err = wire.FitPage(limit, func(limit int) (count, bytes int, err error) {
		o.Limit = limit
		list, err = s.Node.Versions(c.Request.Context(), name, o)
		for _, v := range list.Versions {
			bytes += wire.RecordBytes + len(v.Key) + object.AttributeBytes(nil, v.Inode.Meta)
		}
		return len(list.Versions) + len(list.Prefixes), bytes, err
	})
	if err == nil && len(list.Versions)+len(list.Prefixes) == 0 && after+list.Next == "" {
		err = s.checkEmptyListing(c, name, q)
	}
	if err != nil {
		return object.WithOp(err, "list versions", name, "")
	}
	objects := make([]api.Object, len(list.Versions))
	for i, v := range list.Versions {
		objects[i] = api.ObjectOf(name, v.Key, v.Inode)
	}
	if err := s.Guard.Conceal(c, name, "", objects); err != nil {
		return object.WithOp(err, "list versions", name, "")
	}
	out := api.VersionList{Versions: make([]api.Version, len(list.Versions)), Prefixes: make([]api.Name, len(list.Prefixes))}
	for i, v := range list.Versions {
		out.Versions[i] = api.Version{Object: objects[i], ID: v.ID, Latest: v.Latest, Marker: v.Marker}
		if v.Marker {
			out.Versions[i].Object = api.Object{Bucket: api.Name(name), Key: api.Name(v.Key), Modified: objects[i].Modified, Inode: objects[i].Inode}
		}
	}
	for i, p := range list.Prefixes {
		out.Prefixes[i] = api.Name(p)
	}
	if list.Next != "" {
		out.Cursor = wire.EncodeCursor(list.Next + "\x00" + list.NextID)
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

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
		e.b = wire.AppendID(e.b, uint64(o.Inode))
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
	if o.HasACL {
		e.raw(`,"has_acl":true`)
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
