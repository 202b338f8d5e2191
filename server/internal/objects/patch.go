package objects

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// patchObject is PATCH /objects/:bucket/*key, which changes an object in place
// in one of four ways: Content-Range writes a range, ?append writes at the end,
// ?truncate=N sets the size, ?attributes changes attributes.
func (s *Service) patchObject(c *gin.Context, bucket, key string) error {
	verb, q, err := rest.Verb(c, "append", "truncate", "attributes")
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
	ctx, cond, err := rest.Mutation(c)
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
	return s.writeObject(c, http.StatusOK, bucket, key, n)
}

// inodeAt returns the file at a key, and a context in which a change applies only if the key still
// leads to that file.
func (s *Service) inodeAt(ctx context.Context, bucket, key string) (context.Context, *object.Inode, error) {
	obj, err := s.Node.Stat(ctx, bucket, key)
	if err != nil {
		return nil, nil, object.WithOp(err, "patch", bucket, key)
	}
	return replication.UnderKey(ctx, bucket, key), obj.Inode, nil
}

func (s *Service) patchBytes(ctx context.Context, c *gin.Context, n *object.Inode, contentRange string, cond replication.Conditions) (*object.Inode, error) {
	r, size, err := s.IO.OpenBody(c)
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
	if r, err = rest.VerifyWhole(c, r, o.Size); err != nil {
		return nil, err
	}
	n, _, err = s.Node.Write(ctx, n.ID, offset, r, o)
	return n, err
}

// truncate is an empty write that ends the file, so its conditions are evaluated atomically.
func (s *Service) truncate(ctx context.Context, n *object.Inode, q url.Values, cond replication.Conditions) (*object.Inode, error) {
	size, err := httpx.IntParam(q, "truncate", 0, 0, object.MaxFileSize)
	if err != nil {
		return nil, err
	}
	n, _, err = s.Node.Write(ctx, n.ID, size, strings.NewReader(""), replication.WriteOptions{Size: 0, Truncate: true, Cond: cond})
	return n, err
}

func (s *Service) patchAttributes(ctx context.Context, c *gin.Context, n *object.Inode, cond replication.Conditions) (*object.Inode, error) {
	if !httpx.IsUnconditional(cond) {
		return nil, object.Errorf(object.KindNotSupported, "?attributes does not support conditional headers; omit them")
	}
	var a api.SetAttr
	if err := s.IO.ReadJSON(c, &a); err != nil {
		return nil, err
	}
	set, err := wire.SetAttr(a)
	if err != nil {
		return nil, err
	}
	return s.Node.SetAttr(ctx, n.ID, set)
}

// getAttributes is GET ?attributes.
func (s *Service) getAttributes(c *gin.Context, store snapview.Store, bucket, key string) error {
	obj, err := store.Stat(c.Request.Context(), bucket, key)
	if err != nil {
		return object.WithOp(err, "attributes", bucket, key)
	}
	n := *obj.Inode // do not modify the engine's record
	if _, tagged := n.Xattrs[object.XattrTags]; tagged {
		view, err := s.Keys.View(c, bucket, key)
		if err != nil {
			return err
		}
		r := policy.Request{Action: "s3:GetObjectTagging", Bucket: bucket, Key: key}
		view.Restate(c.Request.Context(), &r)
		err = s.Guard.Permit(c, auth.Read, r)
		if object.IsKind(err, object.KindPermission) {
			n.Xattrs = maps.Clone(n.Xattrs)
			delete(n.Xattrs, object.XattrTags)
		} else if err != nil {
			return err
		}
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Inode{Inode: &n})
}

// getXattr is GET ?xattr=NAME: the value's bytes.
func (s *Service) getXattr(c *gin.Context, store snapview.Store, bucket, key, name string) error {
	obj, err := store.Stat(c.Request.Context(), bucket, key)
	if err != nil {
		return object.WithOp(err, "get xattr", bucket, key)
	}
	value, ok := obj.Inode.Xattrs[name]
	if !ok {
		return object.WithOp(object.Errorf(object.KindNoAttr, "there is no extended attribute %q", name), "get xattr", bucket, key)
	}
	return rest.WriteBytes(c, value)
}

// putXattr is PUT ?xattr=NAME: the body is the value.
func (s *Service) putXattr(c *gin.Context, bucket, key string, q url.Values) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	ctx, n, err := s.inodeAt(ctx, bucket, key)
	if err != nil {
		return err
	}
	name := q.Get("xattr")
	value, err := wire.ReadXattr(c, s.IO, s.Guard, name)
	if err == nil && name == object.XattrTags {
		err = object.CheckTags(value)
	}
	if err != nil {
		return err
	}
	err = s.Node.SetXattr(ctx, n.ID, name, value, q.Has("create"), q.Has("replace"))
	return s.IO.NoContent(c, object.WithOp(err, "set xattr", "", name))
}

// deleteXattr is DELETE ?xattr=NAME.
func (s *Service) deleteXattr(c *gin.Context, bucket, key, name string) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	ctx, n, err := s.inodeAt(ctx, bucket, key)
	if err != nil {
		return err
	}
	err = s.Node.RemoveXattr(ctx, n.ID, name)
	return s.IO.NoContent(c, object.WithOp(err, "remove xattr", bucket, key))
}
