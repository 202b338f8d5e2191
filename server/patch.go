package server

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// patchObject is PATCH /objects/:bucket/*key, which changes an object in place
// in one of four ways: Content-Range writes a range, ?append writes at the end,
// ?truncate=N sets the size, ?attributes changes attributes.
func (s objectAPI) patchObject(c *gin.Context) error {
	bucket, key, err := s.writeKey(c)
	if err != nil {
		return err
	}
	verb, q, err := verbOf(c, "append", "truncate", "attributes")
	if err != nil {
		return err
	}
	contentRange := c.GetHeader("Content-Range")
	if (contentRange != "") == (verb != "") {
		return object.Errorf(object.KindInvalid, "PATCH needs exactly one of: a Content-Range header (bytes FIRST-LAST/*), ?append, ?truncate=SIZE, ?attributes")
	}
	if verb == "truncate" && c.Request.ContentLength > 0 {
		return object.Errorf(object.KindInvalid, "?truncate takes no body; PUT replaces the content")
	}
	ctx, cond, err := change(c)
	if err != nil {
		return err
	}
	ctx, n, err := s.inodeAt(ctx, bucket, key)
	if err != nil {
		return err
	}
	switch verb {
	case "attributes":
		n, err = s.patchAttributes(ctx, c, n, cond)
	case "truncate":
		n, err = s.truncate(ctx, n, q, cond)
	default:
		n, err = s.patchBytes(ctx, c, n, contentRange, cond)
	}
	if object.IsKind(err, object.KindStale) {
		err = object.Errorf(object.KindConflict, "the object was replaced or removed concurrently")
	}
	if err != nil {
		return object.WithOp(err, "patch", bucket, key)
	}
	return s.stored(c, http.StatusOK, bucket, key, n)
}

// inodeAt is the file behind a key now, and the context for a change of it: that is made only if
// the key leads to this file at that moment, too.
func (s objectAPI) inodeAt(ctx context.Context, bucket, key string) (context.Context, *object.Inode, error) {
	obj, err := s.objectStore.Stat(ctx, bucket, key)
	if err != nil {
		return nil, nil, object.WithOp(err, "patch", bucket, key)
	}
	return replication.UnderKey(ctx, bucket, key), obj.Inode, nil
}

func (s objectAPI) patchBytes(ctx context.Context, c *gin.Context, n *object.Inode, contentRange string, cond replication.Conditions) (*object.Inode, error) {
	r, size, err := s.openBody(c)
	if err != nil {
		return nil, err
	}
	o := replication.WriteOptions{Size: size, Append: contentRange == "", Cond: cond}
	var offset int64
	if contentRange != "" {
		sp, err := httpx.ParseContentRange(contentRange)
		if err != nil {
			return nil, err
		}
		if size >= 0 && size != sp.Length {
			return nil, object.Errorf(object.KindInvalid, "Content-Range names %d bytes, but the body has %d", sp.Length, size)
		}
		offset, o.Size = sp.Offset, sp.Length
	}
	digests, err := httpx.DeclaredDigests(c.Request.Header)
	if err != nil {
		return nil, err
	}
	if r, err = httpx.VerifyWhole(r, o.Size, digests); err != nil {
		return nil, err
	}
	n, _, err = s.fileStore.Write(ctx, n.ID, offset, r, o)
	return n, err
}

// truncate is an empty write that ends the file where it stands: so its
// conditions are judged where it is applied.
func (s objectAPI) truncate(ctx context.Context, n *object.Inode, q url.Values, cond replication.Conditions) (*object.Inode, error) {
	size, err := httpx.IntParam(q, "truncate", 0, 0, object.MaxFileSize)
	if err != nil {
		return nil, err
	}
	n, _, err = s.fileStore.Write(ctx, n.ID, size, strings.NewReader(""), replication.WriteOptions{Size: 0, Truncate: true, Cond: cond})
	return n, err
}

func (s objectAPI) patchAttributes(ctx context.Context, c *gin.Context, n *object.Inode, cond replication.Conditions) (*object.Inode, error) {
	if !httpx.IsUnconditional(cond) {
		return nil, object.Errorf(object.KindNotSupported, "?attributes does not support conditional headers; omit them")
	}
	var a api.SetAttr
	if err := readJSON(c, s.Server, &a); err != nil {
		return nil, err
	}
	set, err := setAttrOf(a)
	if err != nil {
		return nil, err
	}
	return s.fileStore.SetAttr(ctx, n.ID, set)
}

// setAttrOf checks a SetAttr from the wire.
func setAttrOf(a api.SetAttr) (replication.SetAttr, error) {
	out := replication.SetAttr{Mode: a.Mode, UID: a.UID, GID: a.GID, Size: a.Size, Atime: a.Atime, Mtime: a.Mtime, ContentType: a.ContentType}
	if a.Mode != nil && *a.Mode&^0o7777 != 0 {
		return out, object.Errorf(object.KindInvalid, "mode %o has bits outside 07777", *a.Mode)
	}
	if a.Size != nil && (*a.Size < 0 || *a.Size > object.MaxFileSize) {
		return out, object.Errorf(object.KindInvalid, "size %d is not between 0 and %d", *a.Size, int64(object.MaxFileSize))
	}
	var err error
	out.Meta, err = checkMeta(a.Meta)
	return out, err
}

// checkMeta validates user metadata from a JSON body and returns it with names in lower case.
func checkMeta(in map[string]string) (map[string]string, error) {
	if in == nil {
		return nil, nil
	}
	out := make(map[string]string, len(in))
	for name, value := range in {
		if !isToken(name) || strings.ContainsAny(value, "\r\n\x00") {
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

// isToken reports whether a name can be the end of a header's name.
func isToken(s string) bool { return fitID(s) }

// getAttributes is GET ?attributes.
func (s objectAPI) getAttributes(c *gin.Context, store objectStore, bucket, key string) error {
	obj, err := store.Stat(c.Request.Context(), bucket, key)
	if err != nil {
		return object.WithOp(err, "attributes", bucket, key)
	}
	n := *obj.Inode // the engine's record stays as it is
	if _, tagged := n.Xattrs[tagsAttribute]; tagged {
		view, err := s.viewOf(c, bucket, key)
		if err != nil {
			return err
		}
		r := policy.Request{Action: "s3:GetObjectTagging", Bucket: bucket, Key: key}
		view.Restate(c.Request.Context(), &r)
		err = s.permit(c, auth.Read, r)
		if object.IsKind(err, object.KindPermission) {
			n.Xattrs = maps.Clone(n.Xattrs)
			delete(n.Xattrs, tagsAttribute)
		} else if err != nil {
			return err
		}
	}
	return s.writeJSON(c, http.StatusOK, api.Inode{Inode: &n})
}

// getXattr is GET ?xattr=NAME: the value's bytes.
func (s objectAPI) getXattr(c *gin.Context, store objectStore, bucket, key, name string) error {
	obj, err := store.Stat(c.Request.Context(), bucket, key)
	if err != nil {
		return object.WithOp(err, "get xattr", bucket, key)
	}
	value, ok := obj.Inode.Xattrs[name]
	if !ok {
		return object.WithOp(object.Errorf(object.KindNoAttr, "there is no extended attribute %q", name), "get xattr", bucket, key)
	}
	h := c.Writer.Header()
	h["Content-Type"] = []string{"application/octet-stream"}
	h["X-Content-Type-Options"] = []string{"nosniff"}
	s.begin(c, http.StatusOK, int64(len(value)))
	_, err = c.Writer.Write(value)
	return gone(err)
}

// putXattr is PUT ?xattr=NAME: the body is the value.
func (s objectAPI) putXattr(c *gin.Context, bucket, key string, q url.Values) error {
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	ctx, n, err := s.inodeAt(ctx, bucket, key)
	if err != nil {
		return err
	}
	var check func([]byte) error
	if q.Get("xattr") == tagsAttribute {
		check = object.CheckTags
	}
	return s.writeXattr(ctx, c, n.ID, q.Get("xattr"), q, check)
}

// writeXattr sets an attribute to the request's body, which check, where there is one, may refuse.
func (s *Server) writeXattr(ctx context.Context, c *gin.Context, ino object.InodeID, name string, q url.Values, check func(value []byte) error) error {
	if err := checkXattr(name); err != nil {
		return err
	}
	if err := refuseFragment(c.Request.Header); err != nil {
		return err
	}
	if name == policy.ListAttribute { // who writes objects must not let others in
		if err := s.allow(c, auth.Own, auth.Everything); err != nil {
			return err
		}
	}
	value, err := s.readVerified(c, object.MaxXattrValue)
	if err == nil && check != nil {
		err = check(value)
	}
	if err != nil {
		return err
	}
	if err := s.fileStore.SetXattr(ctx, ino, name, value, q.Has("create"), q.Has("replace")); err != nil {
		return object.WithOp(err, "set xattr", "", name)
	}
	return s.noContent(c)
}

func checkXattr(name string) error {
	if name == "" || len(name) > object.MaxName || strings.IndexByte(name, 0) >= 0 {
		return object.Errorf(object.KindInvalid, "an attribute name must have 1 to %d bytes and no NUL", object.MaxName)
	}
	return nil
}

// deleteXattr is DELETE ?xattr=NAME.
func (s objectAPI) deleteXattr(c *gin.Context, bucket, key, name string) error {
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	ctx, n, err := s.inodeAt(ctx, bucket, key)
	if err != nil {
		return err
	}
	if err := s.fileStore.RemoveXattr(ctx, n.ID, name); err != nil {
		return object.WithOp(err, "remove xattr", bucket, key)
	}
	return s.noContent(c)
}
