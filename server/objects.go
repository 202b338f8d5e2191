package server

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// objectAPI serves objects by key.
type objectAPI struct{ *Server }

// change is what every mutation starts with: its context, which carries the
// token, and its conditions.
func change(c *gin.Context) (context.Context, replication.Conditions, error) {
	t, err := token(c.Request.Header)
	if err != nil {
		return nil, replication.Conditions{}, err
	}
	cond, err := httpx.ParseConditions(c.Request.Header)
	if err != nil {
		return nil, cond, err
	}
	if err := httpx.CheckDates(c.Request.Header, cond); err != nil {
		return nil, cond, err
	}
	if !cond.IfModifiedSince.IsZero() {
		return nil, cond, object.Errorf(object.KindInvalid, "If-Modified-Since applies only to reads; use If-Match or If-Unmodified-Since")
	}
	ctx, err := withHolder(c)
	if err == nil {
		ctx, err = withGrant(ctx, c, t.Session)
	}
	if err != nil {
		return nil, cond, err
	}
	if !t.Session.IsZero() {
		ctx = replication.WithToken(ctx, t)
	}
	if t.Retry && strings.HasPrefix(c.FullPath(), "/fs/") {
		ctx = replication.WithSameInodes(ctx)
	}
	return ctx, cond, nil
}

// unconditional is change for operations that know no conditions: ignoring one
// would do what the client did not ask for.
func unconditional(c *gin.Context) (context.Context, error) {
	ctx, cond, err := change(c)
	if err == nil && !httpx.IsUnconditional(cond) {
		err = object.Errorf(object.KindNotSupported, "this operation does not support conditional headers; omit them")
	}
	return ctx, err
}

// request is how a change whose body is a JSON document begins: no conditions,
// the client's token, the document.
func request[T any](c *gin.Context, s *Server) (ctx context.Context, in T, err error) {
	if ctx, err = unconditional(c); err == nil {
		err = readJSON(c, s, &in)
	}
	return ctx, in, err
}

// putOptions reads the headers that describe the object to be stored.
func putOptions(h http.Header, size int64, cond replication.Conditions) (o replication.PutOptions, err error) {
	o = replication.PutOptions{Size: size, ContentType: h.Get("Content-Type"), Cond: cond}
	if o.Meta, err = metaOf(h); err != nil {
		return o, err
	}
	if raw := h.Get(api.HeaderNode); raw != "" {
		in := api.NewNode{Type: api.Type(object.TypeRegular)}
		if err := decodeJSON(api.HeaderNode+" header", []byte(raw), &in); err != nil {
			return o, err
		}
		node, err := nodeOf(in)
		if err != nil {
			return o, err
		}
		delete(node.Xattrs, policy.ListAttribute) // who may write does not say who else may read
		o.ETag, o.Seal = in.ETag, func(n *object.Inode) { n.Xattrs = node.Xattrs }
	}
	if !utf8.ValidString(o.ContentType) {
		return o, object.Errorf(object.KindInvalid, "Content-Type is not valid UTF-8")
	}
	number := func(name string, base, bits int) uint64 {
		v := h.Get(name)
		if v == "" || err != nil {
			return 0
		}
		n, bad := strconv.ParseUint(v, base, bits)
		if bad != nil {
			err = object.Errorf(object.KindInvalid, "%s: %q is not a number in base %d", name, v, base)
		}
		return n
	}
	o.Mode = uint32(number(api.HeaderMode, 8, 12))
	o.UID = uint32(number(api.HeaderUID, 10, 32))
	o.GID = uint32(number(api.HeaderGID, 10, 32))
	o.HasMode, o.HasUID, o.HasGID = h.Get(api.HeaderMode) != "", h.Get(api.HeaderUID) != "", h.Get(api.HeaderGID) != ""
	if text := h.Get(api.HeaderMtime); text != "" && err == nil {
		ns, bad := strconv.ParseInt(text, 10, 64) // negative before 1970
		if bad != nil {
			return o, object.Errorf(object.KindInvalid, "%s: %q is not a number in base 10", api.HeaderMtime, text)
		}
		o.Mtime = time.Unix(0, ns)
	}
	return o, err
}

// metaOf reads the headers of user metadata.
func metaOf(h http.Header) (map[string]string, error) {
	var meta map[string]string
	for name, values := range h {
		if len(name) <= len(api.HeaderMeta) || name[:len(api.HeaderMeta)] != api.HeaderMeta {
			continue
		}
		value := strings.Join(values, ",")
		if !utf8.ValidString(value) {
			return nil, object.Errorf(object.KindInvalid, "%s is not valid UTF-8", name)
		}
		if meta == nil {
			meta = map[string]string{}
		}
		meta[strings.ToLower(name[len(api.HeaderMeta):])] = value
	}
	return meta, nil
}

// putObject is PUT /objects/:bucket/*key, and its variants ?xattr= and ?upload=&part=.
func (s objectAPI) putObject(c *gin.Context) error {
	bucket, key, err := s.writeKey(c)
	if err != nil {
		return err
	}
	verb, q, err := verbOf(c, "xattr create replace", "upload part")
	if err != nil {
		return err
	}
	switch verb {
	case "xattr":
		return s.putXattr(c, bucket, key, q)
	case "upload":
		return s.putPart(c, bucket, key, q)
	}
	return s.store(c, bucket, key)
}

// store is the PUT of a whole object. Everything that can refuse it is judged
// before the first byte of the body is asked for.
func (s objectAPI) store(c *gin.Context, bucket, key string) error {
	ctx, cond, err := change(c)
	if err != nil {
		return err
	}
	r, size, err := s.openWhole(c)
	if err != nil {
		return err
	}
	o, err := putOptions(c.Request.Header, size, cond)
	if err != nil {
		return err
	}
	if err := s.permitGiven(c, bucket, key); err != nil {
		return err
	}
	digests, err := httpx.DeclaredDigests(c.Request.Header)
	if err != nil {
		return err
	}
	if r, err = httpx.VerifyWhole(r, size, digests); err != nil {
		return err
	}
	obj, err := s.objectStore.Put(ctx, bucket, key, r, o)
	if object.IsKind(err, object.KindConflict) { // nothing was changed, and to send it again helps: as in S3 a client is told so that it does
		err = object.Errorf(object.KindUnavailable, "%w", err)
	}
	if err != nil {
		return object.WithOp(err, "put", bucket, key)
	}
	s.metrics.received.Add(float64(obj.Inode.Size))
	return s.stored(c, http.StatusCreated, bucket, key, obj.Inode)
}

// permitGiven asks about the tags that an object may have among the attributes that come with it.
func (s objectAPI) permitGiven(c *gin.Context, bucket, key string) error {
	if c.GetHeader(api.HeaderNode) == "" {
		return nil
	}
	return s.permit(c, auth.Write, policy.Request{Action: "s3:PutObjectTagging", Bucket: bucket, Key: key})
}

// stored answers with an object's description.
func (s objectAPI) stored(c *gin.Context, status int, bucket, key string, n *object.Inode) error {
	h := c.Writer.Header()
	h["Etag"] = []string{`"` + n.ETag() + `"`}
	if status == http.StatusCreated {
		h["Location"] = []string{"/objects/" + api.EscapeKey(bucket) + "/" + api.EscapeKey(key)}
	}
	return s.writeJSON(c, status, api.ObjectOf(bucket, key, n))
}

// postObject is POST /objects/:bucket/*key: the verbs ?rename, ?copy and ?link,
// multipart's ?uploads and ?upload=, ?share=, and without any of them a PUT.
func (s objectAPI) postObject(c *gin.Context) error {
	bucket, key, err := bucketAndKey(c)
	if err != nil {
		return err
	}
	verb, q, err := verbOf(c, "rename", "copy version", "link", "uploads", "upload", "share")
	if err != nil {
		return err
	}
	if verb == "share" {
		return s.share(c, bucket, key, q)
	}
	if verb != "copy" { // which reads here, and changes where it goes
		r := policy.Request{Action: "s3:PutObject", Bucket: bucket, Key: key}
		if verb == "rename" {
			r.Action = "s3:DeleteObject"
		}
		if err := s.permit(c, auth.Write, r); err != nil {
			return err
		}
		if err := s.checkWritable(c, bucket, key); err != nil {
			return err
		}
	}
	switch verb {
	case "rename", "copy", "link":
		return s.verb(c, bucket, key, verb)
	case "uploads":
		return s.createUpload(c, bucket, key)
	case "upload":
		return s.completeUpload(c, bucket, key, q.Get("upload"))
	}
	return s.store(c, bucket, key)
}

// verb is a rename, copy or link to the target that the body names.
func (s objectAPI) verb(c *gin.Context, bucket, key, verb string) error {
	var to api.Target
	if err := readJSON(c, s.Server, &to); err != nil {
		return err
	}
	if err := checkTarget(verb, to); err != nil {
		return err
	}
	if to.Bucket == "" {
		to.Bucket = api.Name(bucket)
	}
	if err := httpx.CheckKey(string(to.Key)); err != nil {
		return object.Errorf(object.KindOf(err), "the target: %w", err)
	}
	if err := s.permit(c, auth.Write, policy.Request{Action: "s3:PutObject", Bucket: string(to.Bucket), Key: string(to.Key)}); err != nil {
		return err
	}
	if err := s.checkWritable(c, string(to.Bucket), string(to.Key)); err != nil {
		return err
	}
	if to.Exchange { // what is there comes to where the other was
		for _, r := range []policy.Request{{Action: "s3:GetObject", Bucket: string(to.Bucket), Key: string(to.Key)}, {Action: "s3:DeleteObject", Bucket: string(to.Bucket), Key: string(to.Key)},
			{Action: "s3:PutObject", Bucket: bucket, Key: key}} {
			if err := s.permit(c, auth.Write, r); err != nil {
				return err
			}
		}
	}
	if verb == "copy" {
		return s.copyObject(c, bucket, key, to)
	}
	if verb == "rename" && strings.HasSuffix(key, "/") {
		if err := s.permitTree(c, bucket, string(to.Bucket)); err != nil {
			return err
		}
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	if verb == "link" {
		err = s.objectStore.LinkObject(ctx, bucket, key, string(to.Bucket), string(to.Key))
		err = object.WithOp(err, "link", bucket, key)
	} else {
		f := replication.RenameFlags{NoReplace: to.NoReplace, Exchange: to.Exchange}
		err = s.objectStore.RenameObject(ctx, bucket, key, string(to.Bucket), string(to.Key), f)
		err = object.WithOp(err, "rename", bucket, key)
	}
	if err != nil {
		return err
	}
	return s.noContent(c)
}

// checkTarget refuses the fields of a target that belong to another verb.
func checkTarget(verb string, to api.Target) error {
	describes := to.ContentType != "" || len(to.Meta) > 0
	switch {
	case verb != "rename" && to.Exchange:
		return object.Errorf(object.KindInvalid, "exchange applies only to ?rename, not ?%s", verb)
	case verb != "copy" && (to.Replace || describes || len(to.SourceMatch) > 0):
		return object.Errorf(object.KindInvalid, "replace, content_type, meta and source_match apply only to ?copy, not ?%s", verb)
	}
	return nil
}

// copyObject makes the target a copy; the conditional headers are about the target.
func (s objectAPI) copyObject(c *gin.Context, bucket, key string, to api.Target) error {
	ctx, cond, err := change(c)
	if err != nil {
		return err
	}
	if to.NoReplace {
		cond.IfNoneMatch = []string{"*"}
	}
	if !to.Replace { // the copy has those of its source
		to.ContentType, to.Meta = "", nil
	}
	meta, err := checkMeta(to.Meta)
	if err != nil {
		return err
	}
	store, err := s.storeOf(c, bucket, key)
	if err != nil {
		return err
	}
	obj, err := store.Copy(ctx, bucket, key, string(to.Bucket), string(to.Key), replication.CopyOptions{Version: c.Query("version"),
		SourceCond: replication.Conditions{IfMatch: to.SourceMatch}, Cond: cond,
		Replace: to.Replace, ContentType: to.ContentType, Meta: meta,
		Seal: func(n *object.Inode) { delete(n.Xattrs, policy.ListAttribute) }}) // as with S3: a copy is not public because its source is
	if err != nil {
		return object.WithOp(err, "copy", bucket, key)
	}
	return s.stored(c, http.StatusCreated, string(to.Bucket), string(to.Key), obj.Inode)
}

// deleteObject is DELETE /objects/:bucket/*key, and its variants ?xattr= and ?upload=.
func (s objectAPI) deleteObject(c *gin.Context) error {
	bucket, key, err := bucketAndKey(c)
	if err != nil {
		return err
	}
	verb, q, err := verbOf(c, "xattr", "upload", "version")
	if err == nil && verb != "upload" { // an upload from before the first snapshot can still be aborted
		err = s.checkWritable(c, bucket, key)
	}
	if err != nil {
		return err
	}
	switch verb {
	case "version":
		return object.WithOp(s.deleteVersion(c, bucket, key, q.Get("version")), "delete version", bucket, key)
	case "xattr":
		return s.deleteXattr(c, bucket, key, q.Get("xattr"))
	case "upload":
		return s.abortUpload(c, bucket, key, q.Get("upload"))
	}
	ctx, cond, err := change(c)
	if err != nil {
		return err
	}
	if err := s.objectStore.Delete(ctx, bucket, key, cond); err != nil {
		return object.WithOp(err, "delete", bucket, key)
	}
	return s.noContent(c)
}
