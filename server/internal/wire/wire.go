// Package wire converts between the types of the node and of the REST API, for attributes, pages
// and content that more than one family of routes serves.
package wire

import (
	"cmp"
	"context"
	"encoding/base64"
	"io"
	"math"
	"net/url"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NewNode validates and converts the description of a new inode.
func NewNode(in api.NewNode) (replication.NewNode, error) {
	out := replication.NewNode{Type: object.FileType(in.Type), Mode: in.Mode, UID: in.UID, GID: in.GID, Rdev: in.Rdev, Target: string(in.Target), Umasked: in.Umasked, ETag: in.ETag}
	switch {
	case in.Type == 0:
		return out, object.Errorf(object.KindInvalid, "a new node needs its type: file, dir, symlink, fifo, socket, char or block")
	case in.Umasked&^0o777 != 0:
		return out, object.Errorf(object.KindInvalid, "umasked %o has bits outside 0777", in.Umasked)
	case in.Mode&^0o7777 != 0:
		return out, object.Errorf(object.KindInvalid, "mode %o has bits outside 07777", in.Mode)
	case len(in.Target) > object.MaxSymlink:
		return out, object.Errorf(object.KindNameTooLong, "the link's target has %d bytes; up to %d are allowed", len(in.Target), object.MaxSymlink)
	case in.Type == api.Type(object.TypeDirectory) && (len(in.Xattrs) > 0 || in.ETag != ""):
		return out, object.Errorf(object.KindInvalid, "a new directory cannot have extended attributes or an ETag: set them after creating it")
	case len(in.ETag) > maxETag || strings.ContainsFunc(in.ETag, func(r rune) bool { return r <= ' ' || r == '"' || r > '~' }):
		return out, object.Errorf(object.KindInvalid, "%q is not an entity tag: use up to %d visible ASCII characters without quotes", in.ETag, maxETag)
	}
	return out, xattrsOf(in.Xattrs, &out)
}

// maxETag is the longest ETag that a new file is given.
const maxETag = 128

// xattrsOf gives a new node its extended attributes.
func xattrsOf(list []api.Xattr, out *replication.NewNode) error {
	if len(list) == 0 {
		return nil
	}
	out.Xattrs = make(map[string][]byte, len(list))
	for _, x := range list {
		name := string(x.Name)
		if err := checkXattr(name); err != nil {
			return err
		}
		if name == object.XattrACL || name == object.XattrDefaultACL {
			return object.Errorf(object.KindInvalid, "%s also changes the mode: set it after creating the file", name)
		}
		if len(x.Value) > object.MaxXattrValue {
			return object.Errorf(object.KindTooLarge, "the extended attribute %s has %d bytes; up to %d are allowed", name, len(x.Value), object.MaxXattrValue)
		}
		out.Xattrs[name] = x.Value
	}
	if object.AttributeBytes(out.Xattrs, nil) > object.MaxXattrTotal {
		return object.Errorf(object.KindTooLarge, "the extended attributes exceed %d bytes in total", object.MaxXattrTotal)
	}
	return nil
}

// OpenContent parses what writes by inode ID share: body, attributes, digests and conditions.
func OpenContent(c *gin.Context, x *rest.IO) (ctx context.Context, r io.Reader, o replication.WriteOptions, err error) {
	if ctx, o.Cond, err = rest.Mutation(c); err != nil {
		return
	}
	if r, o.Size, err = x.OpenWhole(c); err != nil {
		return
	}
	if raw := c.GetHeader(api.HeaderAttr); raw != "" {
		var a api.SetAttr
		if err = rest.DecodeJSON(api.HeaderAttr+" header", []byte(raw), &a); err != nil {
			return
		}
		if a.Size != nil {
			err = object.Errorf(object.KindInvalid, "%s cannot set the size in a write; use ?truncate", api.HeaderAttr)
			return
		}
		if o.Attr, err = SetAttr(a); err != nil {
			return
		}
	}
	r, err = rest.VerifyWhole(c, r, o.Size)
	return
}

// SetAttr validates and converts a change of attributes.
func SetAttr(a api.SetAttr) (replication.SetAttr, error) {
	out := replication.SetAttr{Mode: a.Mode, UID: a.UID, GID: a.GID, Size: a.Size, Atime: a.Atime, Mtime: a.Mtime, ContentType: a.ContentType}
	if a.Mode != nil && *a.Mode&^0o7777 != 0 {
		return out, object.Errorf(object.KindInvalid, "mode %o has bits outside 07777", *a.Mode)
	}
	if a.Size != nil && (*a.Size < 0 || *a.Size > object.MaxFileSize) {
		return out, object.Errorf(object.KindInvalid, "size %d is not between 0 and %d", *a.Size, int64(object.MaxFileSize))
	}
	var err error
	out.Meta, err = CheckMeta(a.Meta)
	return out, err
}

// CheckMeta validates user metadata from a JSON body and returns it with names in lower case.
func CheckMeta(in map[string]string) (map[string]string, error) {
	if in == nil {
		return nil, nil
	}
	out := make(map[string]string, len(in))
	for name, value := range in {
		if !rest.IsToken(name) || strings.ContainsAny(value, "\r\n\x00") {
			return nil, object.Errorf(object.KindInvalid, "user metadata %q: a name may contain only letters, digits and -_., and a value cannot contain line breaks", name)
		}
		name = strings.ToLower(name)
		if _, repeated := out[name]; repeated {
			return nil, object.Errorf(object.KindInvalid, "user metadata %q is given twice: names are case-insensitive", name)
		}
		out[name] = value
	}
	return out, nil
}

// ReadXattr reads the value for an extended attribute from the request's body.
func ReadXattr(c *gin.Context, x *rest.IO, g *guard.Guard, name string) ([]byte, error) {
	if err := cmp.Or(checkXattr(name), rest.RefuseFragment(c.Request.Header)); err != nil {
		return nil, err
	}
	if name == policy.ListAttribute { // a writer must not grant access to others
		if err := g.Allow(c, auth.Own, auth.Everything); err != nil {
			return nil, err
		}
	}
	return x.ReadVerified(c, object.MaxXattrValue)
}

func checkXattr(name string) error {
	if name == "" || len(name) > object.MaxName || strings.IndexByte(name, 0) >= 0 {
		return object.Errorf(object.KindInvalid, "an attribute name must have 1 to %d bytes and no NUL", object.MaxName)
	}
	return nil
}

// SeekParams returns the ?offset= and ?block= of a seek.
func SeekParams(q url.Values) (offset, block int64, err error) {
	if offset, err = httpx.IntParam(q, "offset", 0, 0, object.MaxFileSize); err == nil {
		block, err = httpx.IntParam(q, "block", 1, 1, object.MaxFileSize)
	}
	return offset, block, err
}

// Usage converts a filesystem's usage.
func Usage(u replication.Usage) api.Usage {
	return api.Usage{TotalBytes: u.TotalBytes, FreeBytes: u.FreeBytes, TotalInodes: u.TotalInodes, FreeInodes: u.FreeInodes, Quota: u.Quota}
}

// DefaultDirLimit is the default size of a directory page.
const DefaultDirLimit = 1000

// DirLimit returns the number of entries that a query requests for a page of a directory, and reserves
// their memory. It never shortens the page: a mount that reads one again relies on its length.
func DirLimit(c *gin.Context, q url.Values) (int, error) {
	limit, err := httpx.IntParam(q, "limit", DefaultDirLimit, 1, math.MaxInt32)
	if limit = min(limit, replication.MaxListLimit); err == nil {
		err = admit.Of(c.Request.Context()).ReservePage(int(limit))
	}
	return int(limit), err
}

// maxPageBytes is the approximate limit of a page, before it is encoded.
const maxPageBytes = 4 << 20

// RecordBytes is the approximate size of a record without its variable-length parts.
const RecordBytes = 400

// FitPage reads a page with ever fewer entries until it is small enough to send in one piece.
func FitPage(limit int, read func(limit int) (count, bytes int, err error)) error {
	for {
		count, bytes, err := read(limit)
		if err != nil || bytes <= maxPageBytes || count <= 1 {
			return err
		}
		// Half of what would fit on average, so that few rounds are enough.
		limit = max(1, count*(maxPageBytes/2)/bytes)
	}
}

// FitDirPage is FitPage for the entries of a directory.
func FitDirPage(limit int, read func(limit int) ([]object.DirEntry, string, error)) (entries []object.DirEntry, next string, err error) {
	err = FitPage(limit, func(limit int) (count, bytes int, err error) {
		entries, next, err = read(limit)
		for _, e := range entries {
			if bytes += len(e.Name); e.Attr != nil {
				bytes += RecordBytes + len(e.Attr.Target) + len(e.Attr.ContentType)
			}
		}
		return len(entries), bytes, err
	})
	return entries, next, err
}

// ListedInode returns an inode without extended attributes and user metadata, which can be large.
func ListedInode(n *object.Inode) *object.Inode {
	if n == nil || (n.Xattrs == nil && n.Meta == nil) {
		return n
	}
	short := *n // do not modify the engine's record
	short.Xattrs, short.Meta = nil, nil
	return &short
}

// BucketPage parses the parameters that a bucket's listings share. It caps the limit.
func BucketPage(c *gin.Context) (bucket string, q url.Values, after string, limit int, err error) {
	if bucket, err = rest.Bucket(c); err != nil {
		return
	}
	q = rest.Query(c)
	n, err := httpx.IntParam(q, "limit", replication.DefaultListLimit, 1, 1<<31-1)
	if err != nil {
		return
	}
	limit = admit.Of(c.Request.Context()).PageLimit(int(min(n, replication.MaxListLimit)))
	after = q.Get("after")
	if q.Has("cursor") {
		after, err = DecodeCursor(q.Get("cursor"))
	}
	return
}

// ListedObject is an object as listings show it.
func ListedObject(bucket string, o replication.Object) api.Object {
	out := api.ObjectOf(bucket, o.Key, o.Inode)
	out.Mode, out.HasACL = o.Inode.Mode, o.Inode.Xattrs[object.XattrACL] != nil
	if o.Inode.IsDir() {
		out.Size = 0
	}
	return out
}

// ListBytes estimates the size of a listing's page.
func ListBytes(list replication.ListPage) (sum int) {
	for _, p := range list.Prefixes {
		sum += len(p)
	}
	for _, o := range list.Objects {
		sum += RecordBytes + len(o.Key) + len(o.Inode.ContentType) + len(o.Inode.Target)
		for name, value := range o.Inode.Meta {
			sum += len(name) + len(value)
		}
	}
	return sum
}

// EncodeCursor makes a position, any bytes, fit for a URL.
func EncodeCursor(after string) string { return base64.RawURLEncoding.EncodeToString([]byte(after)) }

// DecodeCursor reverses EncodeCursor.
func DecodeCursor(s string) (string, error) {
	raw, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil {
		return "", object.Errorf(object.KindInvalid, "cursor %q was not issued by this server", s)
	}
	return string(raw), nil
}
