package server

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Buckets' policies speak of S3's actions. Reading objects and listing them is the same thing here, and what a policy allows of it is allowed.
// Most else does more than the action of S3 that comes next, and so only what a policy denies counts.

// permit refuses who calls what their role does not allow, or the bucket's policy denies.
func (s *Server) permit(c *gin.Context, what auth.Action, r policy.Request) error {
	if !s.opts.RequireAuth {
		return nil
	}
	r.HTTP, r.REST, r.DenyOnly = c.Request, true, true
	return s.authority.Permit(c.Request.Context(), s.caller(c), what, r)
}

// permitRoute is permit for what a route with a bucket in its path does.
func (s *Server) permitRoute(c *gin.Context, path string, what auth.Action) error {
	bucket, err := httpx.DecodeName("bucket's name", c.Param("bucket"))
	if err != nil {
		return err
	}
	r := policy.Request{Bucket: bucket, HTTP: c.Request, REST: true}
	if c.Request.URL.RawQuery != "" {
		r.Query = c.Request.URL.Query()
	}
	plain := false
	if r.Action, plain = actionOf(c.Request.Method, path, r.Query); path == objectRoute {
		if r.Key, err = httpx.DecodeKey(c.Param("key")); err != nil {
			return err
		}
	}
	r.DenyOnly = !plain
	delete(r.Query, "max-keys") // REST calls it limit
	if v, ok := r.Query["limit"]; ok {
		r.Query["max-keys"] = v
	}
	if strings.HasPrefix(path, snapshotRoute) {
		snapshotAPI{s}.restate(c, path, &r)
	} else if path == objectRoute || plain {
		view, err := s.viewOf(c, bucket, cmp.Or(r.Key, r.Query.Get("prefix")))
		if err != nil {
			return err
		}
		view.Restate(c.Request.Context(), &r)
	}
	return s.authority.Permit(c.Request.Context(), s.caller(c), what, r)
}

// hide takes out of a listing what only those may know who may read the object: it shows what S3's would.
func (s *Server) hide(c *gin.Context, bucket, prefix string, list []api.Object) error {
	if !s.opts.RequireAuth {
		return nil
	}
	keys := make([]string, len(list))
	for i, o := range list {
		keys[i] = string(o.Key)
	}
	refused, err := s.permitGets(c, bucket, prefix, keys)
	for i := range refused {
		if refused[i] != nil {
			conceal(&list[i])
		}
	}
	return err
}

func conceal(o *api.Object) {
	o.SHA256, o.ContentType, o.Meta, o.Target, o.Mode = nil, "", nil, "", 0
}

// permitGets returns, for each key from the listing of a prefix, why a GET would be refused, or nil.
func (s *Server) permitGets(c *gin.Context, bucket, prefix string, keys []string) ([]error, error) {
	view, err := s.viewOf(c, bucket, prefix)
	if err != nil {
		return nil, err
	}
	ctx, get := c.Request.Context(), policy.Request{Action: "s3:GetObject", Bucket: bucket, HTTP: c.Request, REST: true}
	return s.authority.PermitAll(ctx, s.caller(c), auth.Read, get, len(keys), func(i int, r *policy.Request) {
		r.Key = keys[i]
		view.Restate(ctx, r)
	})
}

// permitTree refuses to rename a directory where a policy denies something on some objects: it would not hold for them at their new keys.
func (s objectAPI) permitTree(c *gin.Context, buckets ...string) error {
	if !s.opts.RequireAuth {
		return nil
	}
	for _, bucket := range buckets {
		denies, err := s.authority.DeniesSome(c.Request.Context(), bucket)
		if err != nil {
			return err
		}
		if denies {
			return object.Errorf(object.KindPermission, "the policy of bucket %s has Deny statements for some keys, which a directory rename could bypass: rename the objects one by one", bucket)
		}
	}
	return nil
}

// tagsAttribute is where the S3 gateway keeps an object's tags.
const tagsAttribute = object.XattrTags

const objectRoute = "/objects/:bucket/*key"

// actionOf is the action of S3 that a request comes next to; plain: it is just that. What a POST changes its handler asks about.
func actionOf(method, path string, q url.Values) (action string, plain bool) {
	reads := method == http.MethodGet || method == http.MethodHead
	switch {
	case path == "/buckets/:bucket/objects", path == zipRoute: // whose handler authorizes each object
		return "s3:ListBucket", true
	case path == "/buckets/:bucket/uploads":
		return "s3:ListBucketMultipartUploads", false
	case path == "/buckets/:bucket/versions":
		return "s3:ListBucketVersions", false
	case path == policyRoute:
		return policyActions[method], false
	case path != objectRoute && reads:
		return "s3:ListBucket", false
	case path != objectRoute: // nothing that S3 knows
		return "", false
	case q.Get("xattr") == tagsAttribute && reads:
		return "s3:GetObjectTagging", false
	case q.Get("xattr") == tagsAttribute && method == http.MethodDelete:
		return "s3:DeleteObjectTagging", false
	case q.Get("xattr") == tagsAttribute:
		return "s3:PutObjectTagging", false
	case q.Has("version") && method == http.MethodDelete:
		return "s3:DeleteObjectVersion", false
	case q.Has("version"):
		return "s3:GetObjectVersion", false
	case reads && q.Has("upload"):
		return "s3:ListMultipartUploadParts", false
	case reads:
		return "s3:GetObject", len(q) == 0
	case method == http.MethodPost && (q.Has("copy") || q.Has("rename") || q.Has("link")):
		return "s3:GetObject", false
	case method == http.MethodDelete && q.Has("upload"):
		return "s3:AbortMultipartUpload", false
	case method == http.MethodDelete && !q.Has("xattr"):
		return "s3:DeleteObject", false
	}
	return "s3:PutObject", false
}
