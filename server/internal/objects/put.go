package objects

import (
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// putOptions reads the headers that describe the object to be stored.
func putOptions(h http.Header, size int64, cond replication.Conditions) (o replication.PutOptions, err error) {
	o = replication.PutOptions{Size: size, ContentType: h.Get("Content-Type"), Cond: cond}
	if o.Meta, err = metaOf(h); err != nil {
		return o, err
	}
	if raw := h.Get(api.HeaderNode); raw != "" {
		in := api.NewNode{Type: api.Type(object.TypeRegular)}
		if err := rest.DecodeJSON(api.HeaderNode+" header", []byte(raw), &in); err != nil {
			return o, err
		}
		node, err := wire.NewNode(in)
		if err != nil {
			return o, err
		}
		delete(node.Xattrs, policy.ListAttribute) // a writer must not grant access to others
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
func (s *Service) putObject(c *gin.Context, bucket, key string) error {
	verb, q, err := rest.Verb(c, "xattr create replace", "upload part")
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

// store is the PUT of a whole object. All checks precede the first read of the body.
func (s *Service) store(c *gin.Context, bucket, key string) error {
	ctx, cond, err := rest.Mutation(c)
	if err != nil {
		return err
	}
	r, size, err := s.IO.OpenWhole(c)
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
	if r, err = rest.VerifyWhole(c, r, size); err != nil {
		return err
	}
	obj, err := s.Node.Put(ctx, bucket, key, r, o)
	if object.IsKind(err, object.KindConflict) { // nothing was changed; as in S3, the client should retry
		err = object.Errorf(object.KindUnavailable, "%w", err)
	}
	if err != nil {
		return object.WithOp(err, "put", bucket, key)
	}
	s.IO.CountReceived(obj.Inode.Size)
	return s.writeObject(c, http.StatusCreated, bucket, key, obj.Inode)
}

// permitGiven authorizes the tags that may be among a new object's attributes.
func (s *Service) permitGiven(c *gin.Context, bucket, key string) error {
	if c.GetHeader(api.HeaderNode) == "" {
		return nil
	}
	return s.Guard.Permit(c, auth.Write, policy.Request{Action: "s3:PutObjectTagging", Bucket: bucket, Key: key})
}

// writeObject responds with an object's description.
func (s *Service) writeObject(c *gin.Context, status int, bucket, key string, n *object.Inode) error {
	h := c.Writer.Header()
	h["Etag"] = []string{`"` + n.ETag() + `"`}
	if status == http.StatusCreated {
		h["Location"] = []string{"/objects/" + api.EscapeKey(bucket) + "/" + api.EscapeKey(key)}
	}
	return s.IO.WriteJSON(c, status, api.ObjectOf(bucket, key, n))
}

// postObject is POST /objects/:bucket/*key: the verbs ?rename, ?copy and ?link,
// multipart's ?uploads and ?upload=, ?share=, and without any of them a PUT.
func (s *Service) postObject(c *gin.Context, bucket, key string) error {
	verb, q, err := rest.Verb(c, "rename", "copy version", "link", "uploads", "upload", "share")
	if err != nil {
		return err
	}
	if verb == "share" {
		return s.share(c, bucket, key, q)
	}
	if verb != "copy" { // a copy only reads this key
		r := policy.Request{Action: "s3:PutObject", Bucket: bucket, Key: key}
		if verb == "rename" {
			r.Action = "s3:DeleteObject"
		}
		if err := s.Guard.Permit(c, auth.Write, r); err != nil {
			return err
		}
		if err := s.Keys.CheckWritable(c, bucket, key); err != nil {
			return err
		}
	}
	switch verb {
	case "rename", "copy", "link":
		return s.toTarget(c, bucket, key, verb)
	case "uploads":
		return s.createUpload(c, bucket, key)
	case "upload":
		return s.completeUpload(c, bucket, key, q.Get("upload"))
	}
	return s.store(c, bucket, key)
}

// toTarget is a rename, copy or link to the target that the body names.
func (s *Service) toTarget(c *gin.Context, bucket, key, verb string) error {
	var to api.Target
	if err := s.IO.ReadJSON(c, &to); err != nil {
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
	if err := s.Guard.Permit(c, auth.Write, policy.Request{Action: "s3:PutObject", Bucket: string(to.Bucket), Key: string(to.Key)}); err != nil {
		return err
	}
	if err := s.Keys.CheckWritable(c, string(to.Bucket), string(to.Key)); err != nil {
		return err
	}
	if to.Exchange { // the target also moves to the source's key
		for _, r := range []policy.Request{{Action: "s3:GetObject", Bucket: string(to.Bucket), Key: string(to.Key)}, {Action: "s3:DeleteObject", Bucket: string(to.Bucket), Key: string(to.Key)},
			{Action: "s3:PutObject", Bucket: bucket, Key: key}} {
			if err := s.Guard.Permit(c, auth.Write, r); err != nil {
				return err
			}
		}
	}
	if verb == "copy" {
		return s.copyObject(c, bucket, key, to)
	}
	if verb == "rename" && strings.HasSuffix(key, "/") {
		if err := s.Guard.PermitDirRename(c, bucket, string(to.Bucket)); err != nil {
			return err
		}
	}
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	if verb == "link" {
		err = s.Node.LinkObject(ctx, bucket, key, string(to.Bucket), string(to.Key))
		err = object.WithOp(err, "link", bucket, key)
	} else {
		f := replication.RenameFlags{NoReplace: to.NoReplace, Exchange: to.Exchange}
		err = s.Node.RenameObject(ctx, bucket, key, string(to.Bucket), string(to.Key), f)
		err = object.WithOp(err, "rename", bucket, key)
	}
	return s.IO.NoContent(c, err)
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
func (s *Service) copyObject(c *gin.Context, bucket, key string, to api.Target) error {
	ctx, cond, err := rest.Mutation(c)
	if err != nil {
		return err
	}
	if to.NoReplace {
		cond.IfNoneMatch = []string{"*"}
	}
	if !to.Replace { // the copy has those of its source
		to.ContentType, to.Meta = "", nil
	}
	meta, err := wire.CheckMeta(to.Meta)
	if err != nil {
		return err
	}
	store, err := s.Keys.Store(c, bucket, key)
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
	return s.writeObject(c, http.StatusCreated, string(to.Bucket), string(to.Key), obj.Inode)
}
