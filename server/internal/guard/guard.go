// Package guard authorizes REST requests by bucket and key, with roles and bucket policies.
package guard

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Guard authorizes requests by role and bucket policy. It is safe for concurrent use.
type Guard struct {
	Authority *auth.Authority
	Keys      snapview.Keys
	// RestateSnapshot completes the policy request of a route under SnapshotRoute.
	RestateSnapshot func(c *gin.Context, path string, r *policy.Request)
}

// Required reports whether a request is subject to roles and policies. If not, it may do everything.
func (g *Guard) Required(c *gin.Context) bool { return !rest.IsTrusted(c) }

// CallerKey returns the caller's access key, or fails if that has been removed or has expired.
func (g *Guard) CallerKey(c *gin.Context) (auth.Key, error) {
	return g.Authority.KeyOf(c.Request.Context(), rest.Caller(c))
}

// SigningKey returns the key that signs the caller's links. A caller who needs no credentials acts as
// root, and gets the zero Key only if the cluster has none for root.
func (g *Guard) SigningKey(c *gin.Context) (auth.Key, error) {
	if !g.Required(c) {
		return g.Authority.RootKey(c.Request.Context())
	}
	return g.CallerKey(c)
}

// Everywhere reports whether the caller has a role on all buckets, according to the cached users.
func (g *Guard) Everywhere(c *gin.Context, what auth.Action) (bool, error) {
	if !g.Required(c) {
		return true, nil
	}
	return g.Authority.Everywhere(c.Request.Context(), rest.Caller(c), what)
}

// Allow fails unless the caller has a role on a bucket, or on auth.Everything.
func (g *Guard) Allow(c *gin.Context, what auth.Action, bucket string) error {
	if !g.Required(c) {
		return nil
	}
	return g.Authority.Allow(c.Request.Context(), rest.Caller(c), what, bucket)
}

// AllowMirror fails unless the caller may mirror into a bucket.
func (g *Guard) AllowMirror(c *gin.Context, bucket string) error {
	if !g.Required(c) {
		return nil
	}
	return g.Authority.AllowMirror(c.Request.Context(), rest.Caller(c), bucket)
}

// AllowRootChange requires the owner role on all buckets to remove or replace names in the root
// directory, because those are the buckets.
func (g *Guard) AllowRootChange(c *gin.Context, dirs ...object.InodeID) error {
	if !slices.Contains(dirs, object.RootInode) {
		return nil
	}
	return g.Allow(c, auth.Own, auth.Everything)
}

// Readable returns those of the buckets that the caller may read.
func (g *Guard) Readable(c *gin.Context, buckets []replication.Bucket) ([]replication.Bucket, error) {
	if !g.Required(c) {
		return buckets, nil
	}
	var seen []replication.Bucket
	for _, b := range buckets {
		ok, err := g.Authority.AllowIn(c.Request.Context(), rest.Caller(c), auth.Read, b)
		if err != nil {
			return nil, err
		}
		if ok {
			seen = append(seen, b)
		}
	}
	return seen, nil
}

// NewOwner returns the owner of a new bucket: the caller, unless an administrator names another.
func (g *Guard) NewOwner(c *gin.Context, bucket, named string) (string, error) {
	who := rest.Caller(c)
	if err := who.CheckLimits(policy.Request{Action: "s3:CreateBucket", Bucket: bucket, HTTP: c.Request, REST: true}); err != nil {
		return "", err
	}
	if !g.Required(c) || named == who.User {
		return named, nil
	}
	if named == "" {
		return who.User, nil
	}
	if err := g.Allow(c, auth.Own, auth.Everything); err != nil {
		return "", object.Errorf(object.KindPermission, "you cannot create a bucket owned by %q: omit the owner", named)
	}
	return named, nil
}

// Allowance returns the limits under which the caller creates a bucket.
func (g *Guard) Allowance(c *gin.Context) (replication.Allowance, error) {
	return g.Authority.Allowance(c.Request.Context(), rest.Caller(c))
}

// Permit refuses what the caller's role does not allow, or the bucket's policy denies. A policy's
// Allow counts only for plain reads and listings (PermitRoute): most other REST requests do more
// than the closest S3 action.
func (g *Guard) Permit(c *gin.Context, what auth.Action, r policy.Request) error {
	if !g.Required(c) {
		return nil
	}
	r.HTTP, r.REST, r.DenyOnly = c.Request, true, true
	return g.Authority.Permit(c.Request.Context(), rest.Caller(c), what, r)
}

// PermitRoute authorizes a route that has a bucket in its path.
func (g *Guard) PermitRoute(c *gin.Context, path string, what auth.Action) error {
	bucket, err := rest.Bucket(c)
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
	if strings.HasPrefix(path, SnapshotRoute) {
		g.RestateSnapshot(c, path, &r)
	} else if path == objectRoute || plain {
		view, err := g.Keys.View(c, bucket, cmp.Or(r.Key, r.Query.Get("prefix")))
		if err != nil {
			return err
		}
		view.Restate(c.Request.Context(), &r)
	}
	return g.Authority.Permit(c.Request.Context(), rest.Caller(c), what, r)
}

// Conceal reduces the objects in a listing that the caller may not read to what S3 would show.
func (g *Guard) Conceal(c *gin.Context, bucket, prefix string, list []api.Object) error {
	if !g.Required(c) {
		return nil
	}
	keys := make([]string, len(list))
	for i, o := range list {
		keys[i] = string(o.Key)
	}
	refused, err := g.permitGets(c, bucket, prefix, keys)
	for i := range refused {
		if refused[i] != nil {
			ConcealObject(&list[i])
		}
	}
	return err
}

// ConcealObject removes what only a caller who may read an object can see.
func ConcealObject(o *api.Object) {
	o.SHA256, o.ContentType, o.Meta, o.Target, o.Mode, o.HasACL = nil, "", nil, "", 0, false
}

// permitGets returns why a GET would be refused, or nil, for each key listed under a prefix.
func (g *Guard) permitGets(c *gin.Context, bucket, prefix string, keys []string) ([]error, error) {
	view, err := g.Keys.View(c, bucket, prefix)
	if err != nil {
		return nil, err
	}
	ctx, get := c.Request.Context(), policy.Request{Action: "s3:GetObject", Bucket: bucket, HTTP: c.Request, REST: true}
	return g.Authority.PermitAll(ctx, rest.Caller(c), auth.Read, get, len(keys), func(i int, r *policy.Request) {
		r.Key = keys[i]
		view.Restate(ctx, r)
	})
}

// PermitDeletions returns why a DELETE would be refused, or nil, for each of some objects and versions.
func (g *Guard) PermitDeletions(c *gin.Context, bucket string, items []api.Listed) ([]error, error) {
	if !g.Required(c) {
		return make([]error, len(items)), nil
	}
	keys, versions := make([]string, len(items)), make([]string, len(items))
	for i, item := range items {
		keys[i], versions[i] = string(item.Key), item.Version
	}
	r := policy.Request{Action: "s3:DeleteObject", Bucket: bucket, HTTP: c.Request, REST: true, DenyOnly: true}
	return g.Authority.PermitVersions(c.Request.Context(), rest.Caller(c), auth.Write, r, keys, versions)
}

// PermitDirRename refuses to rename a directory if a policy denies actions on some keys.
func (g *Guard) PermitDirRename(c *gin.Context, buckets ...string) error {
	if !g.Required(c) {
		return nil
	}
	for _, bucket := range buckets {
		if err := rest.Caller(c).CheckWholeBucket(c.Request, bucket, "s3:GetObject", "s3:PutObject", "s3:DeleteObject"); err != nil {
			return err
		}
		denies, err := g.Authority.DeniesSome(c.Request.Context(), bucket)
		if err != nil {
			return err
		}
		if denies {
			return object.Errorf(object.KindPermission, "the policy of bucket %s has Deny statements for some keys, which a directory rename could bypass: rename the objects one by one", bucket)
		}
	}
	return nil
}

// actionOf returns the closest S3 action, and whether the request is exactly that. A POST's handler
// authorizes what it changes.
func actionOf(method, path string, q url.Values) (action string, plain bool) {
	reads := method == http.MethodGet || method == http.MethodHead
	switch {
	case path == "/buckets/:bucket/objects", path == "/buckets/:bucket/zip": // whose handler authorizes each object
		return "s3:ListBucket", true
	case path == "/buckets/:bucket/uploads":
		return "s3:ListBucketMultipartUploads", false
	case path == "/buckets/:bucket/versions":
		return "s3:ListBucketVersions", false
	case path == "/buckets/:bucket/policy":
		return policyActions[method], false
	case path != objectRoute && reads:
		return "s3:ListBucket", false
	case path != objectRoute: // S3 has no such action
		return "", false
	case q.Get("xattr") == object.XattrTags && reads:
		return "s3:GetObjectTagging", false
	case q.Get("xattr") == object.XattrTags && method == http.MethodDelete:
		return "s3:DeleteObjectTagging", false
	case q.Get("xattr") == object.XattrTags:
		return "s3:PutObjectTagging", false
	case q.Has("version") && method == http.MethodDelete:
		return "s3:DeleteObjectVersion", false
	case q.Has("version"):
		return "s3:GetObjectVersion", false
	case reads && q.Has("upload"):
		return "s3:ListMultipartUploadParts", false
	case reads:
		return "s3:GetObject", len(q) == 0
	case method == http.MethodPost && (q.Has("copy") || q.Has("rename") || q.Has("link") || q.Has("share")):
		return "s3:GetObject", false
	case method == http.MethodDelete && q.Has("upload"):
		return "s3:AbortMultipartUpload", false
	case method == http.MethodDelete && !q.Has("xattr"):
		return "s3:DeleteObject", false
	}
	return "s3:PutObject", false
}

// The routes that map to S3 actions in their own way.
const (
	objectRoute   = "/objects/:bucket/*key"
	SnapshotRoute = "/buckets/:bucket/snapshots/:snapshot"
)

// policyActions are the S3 actions of a bucket's policy route, by method.
var policyActions = map[string]string{
	http.MethodGet: "s3:GetBucketPolicy", http.MethodPut: "s3:PutBucketPolicy", http.MethodDelete: "s3:DeleteBucketPolicy",
}

// PermitReads returns the error that a GET of one of the keys would get now, if any.
func (g *Guard) PermitReads(c *gin.Context, bucket, folder string, keys ...string) error {
	if !g.Required(c) {
		return nil
	}
	who := rest.Caller(c)
	if who.AccessKey != "" {
		if _, err := g.CallerKey(c); err != nil {
			return err
		}
	}
	refused, err := g.permitGets(c, bucket, folder, keys)
	for i := range refused {
		if refused[i] == nil {
			continue
		}
		if _, unknown := g.Authority.Authenticate(c.Request); who.User == "" && unknown != nil && object.IsKind(refused[i], object.KindPermission) {
			return unknown // with credentials it may be allowed
		}
		return object.WithOp(refused[i], "get", bucket, keys[i])
	}
	return err
}

// PermitSnapshotReads returns, for each object, why the caller may not read it, or nil. Conditions
// see the tags of these inodes, not those that their keys have now. alias returns an object's
// virtual key.
func (g *Guard) PermitSnapshotReads(c *gin.Context, bucket string, objects []replication.Object, alias func(i int) string) ([]error, error) {
	if !g.Required(c) {
		return make([]error, len(objects)), nil
	}
	get := policy.Request{Action: "s3:GetObject", Bucket: bucket, HTTP: c.Request, REST: true}
	return g.Authority.PermitAll(c.Request.Context(), rest.Caller(c), auth.Read, get, len(objects), func(i int, r *policy.Request) {
		r.Key, r.Alias = objects[i].Key, alias(i)
		r.Tags = func() ([]byte, error) { return TagsOf(objects[i].Inode, nil) }
	})
}

// TagsOf returns the tags of an inode, which may be nil, and passes err on.
func TagsOf(n *object.Inode, err error) ([]byte, error) {
	if n == nil {
		return nil, err
	}
	return n.Xattrs[object.XattrTags], err
}
