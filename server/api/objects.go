package api

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Conditions are HTTP's preconditions. ETags have no quotes, and "*" matches any existing object.
// The node evaluates them atomically with the change.
type Conditions struct {
	IfMatch           []string
	IfNoneMatch       []string
	IfModifiedSince   time.Time // reads only
	IfUnmodifiedSince time.Time
}

func (c Conditions) stamp(k *call) {
	tags := func(name string, list []string) {
		if len(list) > 0 {
			k.set(name, joinETags(list))
		}
	}
	tags("If-Match", c.IfMatch)
	tags("If-None-Match", c.IfNoneMatch)
	if !c.IfModifiedSince.IsZero() {
		k.set("If-Modified-Since", c.IfModifiedSince.UTC().Format(TimeFormat))
	}
	if !c.IfUnmodifiedSince.IsZero() {
		k.set("If-Unmodified-Since", c.IfUnmodifiedSince.UTC().Format(TimeFormat))
	}
}

func joinETags(list []string) string {
	quoted := make([]string, len(list))
	for i, tag := range list {
		quoted[i] = tag
		if tag != "*" {
			quoted[i] = `"` + tag + `"`
		}
	}
	return strings.Join(quoted, ", ")
}

// PutOptions are the options of a write of a whole object.
type PutOptions struct {
	// Size, if positive, is the length of the body. Otherwise the client takes the length from the
	// body if it can, and else uses chunked encoding.
	Size        int64
	ContentType string
	Meta        map[string]string // names without prefix; values in UTF-8
	Mode        uint32            // 0 means the node's default
	UID, GID    uint32
	Mtime       time.Time // zero means now
	SHA256      []byte    // the body's digest, which the node verifies before it stores the object
	Cond        Conditions
	// Xattrs and ETag preserve those of an object that is imported from another store.
	Xattrs []Xattr
	ETag   string // "" lets the node choose
}

func (o PutOptions) stamp(k *call) {
	if o.ContentType != "" {
		k.set("Content-Type", o.ContentType)
	}
	for name, value := range o.Meta {
		k.set(HeaderMeta+name, value)
	}
	if o.Mode != 0 {
		k.set(HeaderMode, strconv.FormatUint(uint64(o.Mode), 8))
	}
	if o.UID != 0 || o.GID != 0 {
		k.set(HeaderUID, strconv.FormatUint(uint64(o.UID), 10))
		k.set(HeaderGID, strconv.FormatUint(uint64(o.GID), 10))
	}
	if !o.Mtime.IsZero() {
		k.set(HeaderMtime, strconv.FormatInt(o.Mtime.UnixNano(), 10))
	}
	if o.SHA256 != nil {
		k.set("Content-Digest", contentDigest(o.SHA256))
	}
	if len(o.Xattrs) > 0 || o.ETag != "" {
		raw, err := json.Marshal(NewNode{Type: Type(object.TypeRegular), Xattrs: o.Xattrs, ETag: o.ETag})
		if err != nil { // strings and bytes
			panic(err)
		}
		k.set(HeaderNode, string(raw))
	}
	o.Cond.stamp(k)
}

func contentDigest(sha256 []byte) string {
	return "sha-256=:" + base64.StdEncoding.EncodeToString(sha256) + ":"
}

func objectPath(bucket, key string) string {
	return "/objects/" + EscapeKey(bucket) + "/" + EscapeKey(key)
}

func objectCall(op, method, bucket, key string, query url.Values) *call {
	return &call{op: op, bucket: bucket, key: key, method: method, path: objectPath(bucket, key), query: query,
		mutation: method != http.MethodGet && method != http.MethodHead, byKey: true}
}

// Buckets lists the buckets by name.
func (c *Client) Buckets(ctx context.Context) ([]Bucket, error) {
	var out BucketList
	err := c.doJSON(ctx, &call{op: "list buckets", method: "GET", path: "/buckets"}, &out)
	return out.Buckets, err
}

// Bucket describes a bucket.
func (c *Client) Bucket(ctx context.Context, name string) (b Bucket, err error) {
	err = c.doJSON(ctx, &call{op: "bucket", bucket: name, method: "GET", path: "/buckets/" + EscapeKey(name)}, &b)
	return b, err
}

// CreateBucket creates a bucket with default settings, or fails with KindBucketExists.
func (c *Client) CreateBucket(ctx context.Context, name, owner string) (Bucket, error) {
	return c.MakeBucket(ctx, NewBucket{Name: Name(name), Owner: owner})
}

// MakeBucket creates a bucket with settings. It fails with KindBucketExists, or with KindInvalid if
// the cluster cannot provide its storage scheme.
func (c *Client) MakeBucket(ctx context.Context, in NewBucket) (b Bucket, err error) {
	k, err := (&call{op: "create bucket", bucket: string(in.Name), method: "POST", path: "/buckets", mutation: true}).withJSON(in)
	if err != nil {
		return b, err
	}
	return b, c.doJSON(ctx, k, &b)
}

// DeleteBucket deletes an empty bucket, or fails with KindNotEmpty.
func (c *Client) DeleteBucket(ctx context.Context, name string) error {
	return c.doJSON(ctx, &call{op: "delete bucket", bucket: name, method: "DELETE", path: "/buckets/" + EscapeKey(name), mutation: true}, nil)
}

// Put stores body as an object, and does not close it. A failed request is retried only if the body
// is an io.Seeker or has not been read. Put returns when ctx ends even if a Read of the body is
// blocked, and calls no further Read.
func (c *Client) Put(ctx context.Context, bucket, key string, body io.Reader, o PutOptions) (obj Object, err error) {
	k := objectCall("put", "PUT", bucket, key, nil)
	k.body, k.size = body, o.Size
	o.stamp(k)
	err = c.doJSON(ctx, k, &obj)
	c.leaders.noteObject(bucket, key, object.InodeID(obj.Inode))
	return obj, err
}

// Head returns an object's metadata. If a condition does not hold, it fails with KindNotModified or
// KindPrecondition.
func (c *Client) Head(ctx context.Context, bucket, key string, cond Conditions) (Object, error) {
	k := objectCall("head", "HEAD", bucket, key, nil)
	cond.stamp(k)
	resp, err := c.do(ctx, k)
	if err != nil {
		return Object{}, err
	}
	resp.Body.Close()
	return objectOfHeaders(bucket, key, resp)
}

// Delete deletes an object, or fails with KindNotFound.
func (c *Client) Delete(ctx context.Context, bucket, key string, cond Conditions) error {
	k := objectCall("delete", "DELETE", bucket, key, nil)
	cond.stamp(k)
	return c.doJSON(ctx, k, nil)
}

// RenameObject moves an object or, with keys that end in "/", a directory.
func (c *Client) RenameObject(ctx context.Context, bucket, key string, to Target) error {
	return c.verb(ctx, "rename", bucket, key, to, Conditions{}, nil)
}

// Copy copies an object. The copy shares the source's chunks, so no data is moved unless the target
// needs another encryption. cond applies to the target.
func (c *Client) Copy(ctx context.Context, bucket, key string, to Target, cond Conditions) (obj Object, err error) {
	return obj, c.verb(ctx, "copy", bucket, key, to, cond, &obj)
}

// LinkObject creates a hard link to an object.
func (c *Client) LinkObject(ctx context.Context, bucket, key string, to Target) error {
	return c.verb(ctx, "link", bucket, key, to, Conditions{}, nil)
}

func (c *Client) verb(ctx context.Context, verb, bucket, key string, to Target, cond Conditions, out any) error {
	k, err := objectCall(verb, "POST", bucket, key, url.Values{verb: {""}}).withJSON(to)
	if err != nil {
		return err
	}
	cond.stamp(k)
	k.slow, k.byKey, k.cumulative = verb == "copy", false, to.Exchange
	return c.doJSON(ctx, k, out)
}

// Attributes returns the inode of the file with a key.
func (c *Client) Attributes(ctx context.Context, bucket, key string) (*object.Inode, error) {
	var out Inode
	err := c.doJSON(ctx, objectCall("attributes", "GET", bucket, key, url.Values{"attributes": {""}}), &out)
	return out.Inode, err
}

// SetAttributes changes the attributes of the file or directory with a key.
func (c *Client) SetAttributes(ctx context.Context, bucket, key string, a SetAttr) (obj Object, err error) {
	k, err := objectCall("setattr", "PATCH", bucket, key, url.Values{"attributes": {""}}).withJSON(a)
	if err == nil {
		err = c.doJSON(ctx, k, &obj)
	}
	return obj, err
}

// SetObjectXattr sets an extended attribute of the file or directory with a key.
func (c *Client) SetObjectXattr(ctx context.Context, bucket, key, name string, value []byte) error {
	k := objectCall("set xattr", "PUT", bucket, key, url.Values{"xattr": {name}})
	k.body = newBytes(value)
	return c.doJSON(ctx, k, nil)
}

// RemoveObjectXattr removes an extended attribute of the file or directory with a key, or fails with
// KindNoAttr.
func (c *Client) RemoveObjectXattr(ctx context.Context, bucket, key, name string) error {
	return c.doJSON(ctx, objectCall("remove xattr", "DELETE", bucket, key, url.Values{"xattr": {name}}), nil)
}

// Share returns a link with which anyone can read an object, for whole seconds up to seven days.
// The link is signed for the node that answered, which Endpoint then returns. It ends no later
// than temporary credentials do: see Share.Shortened.
func (c *Client) Share(ctx context.Context, bucket, key string, life time.Duration) (s Share, err error) {
	seconds := strconv.FormatInt(int64(life/time.Second), 10)
	k := objectCall("share", "POST", bucket, key, url.Values{"share": {seconds}})
	k.mutation, k.byKey = false, false
	err = c.doJSON(ctx, k, &s)
	return s, err
}

// ListOptions select a page of a bucket's keys.
type ListOptions struct {
	Prefix    string
	Delimiter string
	Cursor    string // from the previous page; "" for the first
	After     string // lists only keys that sort after it; an alternative to Cursor
	Limit     int    // 0 means the node's default
}

func (o ListOptions) query() url.Values {
	q := url.Values{}
	for name, v := range map[string]string{"prefix": o.Prefix, "delimiter": o.Delimiter, "cursor": o.Cursor, "after": o.After} {
		if v != "" {
			q.Set(name, v)
		}
	}
	if o.Limit > 0 {
		q.Set("limit", strconv.Itoa(o.Limit))
	}
	return q
}

// List returns one page of keys in byte order.
func (c *Client) List(ctx context.Context, bucket string, o ListOptions) (page ObjectList, err error) {
	k := &call{op: "list", bucket: bucket, method: "GET", path: "/buckets/" + EscapeKey(bucket) + "/objects", query: o.query(),
		byKey: !strings.Contains(o.Prefix, "/")} // with the objects in the bucket's root
	return page, c.doJSON(ctx, k, &page)
}

// objectOfHeaders reads what GET and HEAD say about an object.
func objectOfHeaders(bucket, key string, resp *http.Response) (Object, error) {
	h := resp.Header
	obj := Object{Bucket: Name(bucket), Key: Name(key), Size: resp.ContentLength, ETag: strings.Trim(h.Get("Etag"), `"`),
		ContentType: h.Get("Content-Type")}
	if cr := h.Get("Content-Range"); cr != "" {
		_, total, ok := strings.Cut(cr, "/")
		size, err := strconv.ParseInt(total, 10, 64)
		if !ok || err != nil {
			return obj, object.Errorf(object.KindInternal, "the server's Content-Range %q is malformed", cr)
		}
		obj.Size = size
	}
	obj.LastModified, _ = time.Parse(TimeFormat, h.Get("Last-Modified"))
	obj.Modified = obj.LastModified // unless the header below is there
	if name := h.Get(HeaderType); name != "" {
		target, err := url.PathUnescape(h.Get(HeaderTarget))
		if err := errors.Join(err, obj.Type.UnmarshalText([]byte(name))); err != nil {
			return obj, err
		}
		obj.Target = Name(target)
	}
	if ns, err := strconv.ParseInt(h.Get(HeaderMtime), 10, 64); err == nil {
		obj.Modified = time.Unix(0, ns).UTC()
	}
	if id, err := object.ParseInodeID(h.Get(HeaderInode)); err == nil {
		obj.Inode = ID(id)
	}
	obj.Version, _ = strconv.ParseUint(h.Get(HeaderVersion), 10, 64) // 0 where a proxy dropped it
	if err := obj.SHA256.UnmarshalText([]byte(h.Get(HeaderSHA256))); err != nil {
		return obj, err
	}
	for name := range maps.Keys(h) {
		if meta, ok := strings.CutPrefix(name, HeaderMeta); ok {
			if obj.Meta == nil {
				obj.Meta = map[string]string{}
			}
			obj.Meta[strings.ToLower(meta)] = h.Get(name)
		}
	}
	return obj, nil
}
