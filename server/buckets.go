package server

import (
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// bucketAPI serves buckets and their settings.
type bucketAPI struct{ *Server }

func (s bucketAPI) bucketOf(b replication.Bucket) api.Bucket {
	out := api.Bucket{Name: api.Name(b.Name), Owner: b.Owner, Root: api.ID(b.Root), Created: b.Created, Storage: api.StorageOf(b.Scheme)}
	if q := b.Quota; q != (replication.Quota{}) {
		out.Quota = &api.Quota{Bytes: q.Bytes, Files: q.Inodes, SnapshotBytes: q.SnapshotBytes}
	}
	if enabled, ever := s.bucketStore.VersioningOf(b.Root); enabled {
		out.Versioning = "enabled"
	} else if ever {
		out.Versioning = "suspended"
	}
	out.Encryption, out.Compression = s.bucketStore.Encrypts(b.Root), b.Compression
	return out
}

// bucketNow is a bucket, what it holds, and how far the rewriting of its data is.
func (s bucketAPI) bucketNow(ctx context.Context, b replication.Bucket) (api.Bucket, error) {
	out := s.bucketOf(b)
	if u, err := s.bucketStore.BucketUsage(ctx, b); err == nil { // without it rather than none, while a partition has no leader
		if retained, err := s.bucketStore.RetainedBySnapshots(ctx, b.Name); err == nil {
			out.Usage = &api.BucketUsage{Bytes: u.Bytes, Files: u.Inodes, SnapshotBytes: retained}
		}
	}
	r, err := s.bucketStore.Rewriting(ctx, b)
	if err == nil && r != nil {
		out.Rewriting = &api.Rewriting{Started: r.Started.UTC(), Pass: r.Pass, Seen: r.Seen, Walked: r.Walked, Left: r.Left}
	}
	return out, err
}

// listBuckets is GET /buckets.
func (s bucketAPI) listBuckets(c *gin.Context) error {
	buckets, err := s.bucketStore.Buckets(c.Request.Context())
	if err == nil {
		buckets, err = s.visible(c, buckets)
	}
	if err != nil {
		return object.WithOp(err, "list buckets", "", "")
	}
	out := api.BucketList{Buckets: make([]api.Bucket, len(buckets))}
	for i, b := range buckets {
		out.Buckets[i] = s.bucketOf(b)
	}
	return s.writeJSON(c, http.StatusOK, out)
}

// createBucket is POST /buckets.
func (s bucketAPI) createBucket(c *gin.Context) error {
	ctx, in, err := request[api.NewBucket](c, s.Server)
	if err != nil {
		return err
	}
	o := replication.BucketOptions{Compression: in.Compression}
	if o.Owner, err = s.ownerOf(c, in.Owner); err != nil {
		return err
	}
	if in.Storage != nil {
		if o.Scheme, err = in.Storage.Scheme(); err != nil {
			return object.WithOp(err, "create bucket", string(in.Name), "")
		}
	}
	b, err := s.bucketStore.MakeBucket(ctx, string(in.Name), o)
	if err != nil {
		return object.WithOp(err, "create bucket", string(in.Name), "")
	}
	c.Writer.Header()["Location"] = []string{"/buckets/" + api.EscapeKey(b.Name)}
	return s.writeJSON(c, http.StatusCreated, s.bucketOf(b))
}

// getBucket is GET /buckets/:bucket.
func (s bucketAPI) getBucket(c *gin.Context) error {
	name, err := httpx.DecodeName("bucket's name", c.Param("bucket"))
	if err != nil {
		return err
	}
	b, err := s.bucketStore.Bucket(c.Request.Context(), name)
	if err != nil {
		return object.WithOp(err, "bucket", name, "")
	}
	out, err := s.bucketNow(c.Request.Context(), b)
	if err != nil {
		return object.WithOp(err, "bucket", name, "")
	}
	out.Webhook, out.Lifecycle = s.webhookOf(c, b), s.lifecycleOf(c, b)
	return s.writeJSON(c, http.StatusOK, out)
}

// patchBucket is PATCH /buckets/:bucket, which changes how its data is kept, or its quota.
func (s bucketAPI) patchBucket(c *gin.Context) error {
	name, err := httpx.DecodeName("bucket's name", c.Param("bucket"))
	if err != nil {
		return err
	}
	ctx, in, err := request[api.BucketChange](c, s.Server)
	if err == nil && in.Quota != nil {
		if err = s.allow(c, auth.Own, auth.Everything); object.IsKind(err, object.KindPermission) {
			err = object.Errorf(object.KindPermission, "only an administrator can change a quota, because it also limits the bucket's owner: %w", err)
		}
	}
	if err == nil && in.Webhook != nil {
		if err = s.allow(c, auth.Own, auth.Everything); object.IsKind(err, object.KindPermission) {
			err = object.Errorf(object.KindPermission, "only an administrator can set a webhook, because the nodes can reach any address in their network: %w", err)
		}
	}
	for action, asked := range map[string]bool{"s3:PutLifecycleConfiguration": in.Lifecycle != nil, "s3:PutEncryptionConfiguration": in.Encryption != nil, "s3:PutBucketVersioning": in.Versioning != nil} {
		if err == nil && asked {
			err = s.permit(c, auth.Own, policy.Request{Action: action, Bucket: name})
		}
	}
	var b replication.Bucket
	if err == nil {
		b, err = s.changeBucket(ctx, name, in)
	}
	var out api.Bucket
	if err == nil {
		out, err = s.bucketNow(ctx, b)
		out.Webhook, out.Lifecycle = s.webhookOf(c, b), s.lifecycleOf(c, b)
	}
	if err != nil {
		return object.WithOp(err, "change bucket", name, "")
	}
	return s.writeJSON(c, http.StatusOK, out)
}

func (s bucketAPI) changeBucket(ctx context.Context, name string, in api.BucketChange) (b replication.Bucket, err error) {
	changes := 0
	for _, given := range []bool{in.Storage != nil, in.Compression != nil, in.Quota != nil, in.Versioning != nil, in.Encryption != nil, in.Webhook != nil, in.Lifecycle != nil} {
		if given {
			changes++
		}
	}
	switch {
	case changes != 1: // each is a change of its own, with the client's one token
		return b, object.Errorf(object.KindInvalid, `a request can change only one setting: give {"storage": …}, {"compression": …}, {"quota": …}, {"versioning": …}, {"encryption": …}, {"webhook": …} or {"lifecycle": …}`)
	case in.Lifecycle != nil:
		err = s.setLifecycle(ctx, name, *in.Lifecycle)
	case in.Webhook != nil:
		err = s.setWebhook(ctx, name, in.Webhook)
	case in.Compression != nil:
		err = s.bucketStore.SetCompression(ctx, name, *in.Compression)
	case in.Encryption != nil:
		err = s.bucketStore.SetEncryption(ctx, name, *in.Encryption)
	case in.Versioning != nil:
		err = s.bucketStore.SetVersioning(ctx, name, *in.Versioning)
	case in.Quota != nil && min(in.Quota.Bytes, in.Quota.Files, in.Quota.SnapshotBytes) < 0:
		return b, object.Errorf(object.KindInvalid, "a quota cannot be negative: omit it, or give 0, for no limit")
	case in.Quota != nil:
		return s.bucketStore.SetQuota(ctx, name, replication.Quota{Bytes: in.Quota.Bytes, Inodes: in.Quota.Files, SnapshotBytes: in.Quota.SnapshotBytes})
	default:
		scheme, err := in.Storage.Scheme()
		if err != nil {
			return b, err
		}
		return s.bucketStore.SetScheme(ctx, name, scheme)
	}
	if err != nil {
		return b, err
	}
	return s.bucketStore.Bucket(ctx, name)
}

// deleteBucket is DELETE /buckets/:bucket.
func (s bucketAPI) deleteBucket(c *gin.Context) error {
	name, err := httpx.DecodeName("bucket's name", c.Param("bucket"))
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	if err := s.permit(c, auth.Own, policy.Request{Action: "s3:DeleteBucket", Bucket: name}); err != nil {
		// Nobody owns a bucket that an earlier attempt deleted.
		if done, rerr := s.clusterAdmin.Happened(ctx); !object.IsKind(err, object.KindPermission) || rerr != nil || !done {
			return err
		}
		return s.noContent(c)
	}
	if err := s.bucketStore.DeleteBucket(ctx, name); err != nil {
		return object.WithOp(err, "delete bucket", name, "")
	}
	return s.noContent(c)
}

// listObjects is GET /buckets/:bucket/objects.
func (s bucketAPI) listObjects(c *gin.Context) error {
	name, q, after, limit, err := page(c)
	if err != nil {
		return err
	}
	store, err := s.storeOf(c, name, q.Get("prefix"))
	if err != nil {
		return err
	}
	var list replication.ListPage
	err = bounded(limit, func(limit int) (count, bytes int, err error) {
		list, err = store.List(c.Request.Context(), name, replication.ListOptions{
			Prefix: q.Get("prefix"), Delimiter: q.Get("delimiter"), After: after, Limit: limit})
		return len(list.Objects) + len(list.Prefixes), listBytes(list), err
	})
	if err != nil {
		return object.WithOp(err, "list", name, "")
	}
	out := api.ObjectList{Objects: make([]api.Object, len(list.Objects)), Prefixes: make([]api.Name, len(list.Prefixes))}
	for i, o := range list.Objects {
		out.Objects[i] = listedObject(name, o)
	}
	if err := s.hide(c, name, q.Get("prefix"), out.Objects); err != nil {
		return object.WithOp(err, "list", name, "")
	}
	for i, p := range list.Prefixes {
		out.Prefixes[i] = api.Name(p)
	}
	if list.Next != "" {
		out.Cursor = encodeCursor(list.Next)
	}
	raw, err := encodeObjectList(out)
	if err != nil {
		return object.WithOp(err, "list", name, "")
	}
	return s.sendJSON(c, http.StatusOK, raw)
}

// listedObject is an object as listings show it.
func listedObject(bucket string, o replication.Object) api.Object {
	out := api.ObjectOf(bucket, o.Key, o.Inode)
	if out.Mode = o.Inode.Mode; o.Inode.IsDir() {
		out.Size = 0
	}
	return out
}

// listBytes is about what a listing takes as a page.
func listBytes(list replication.ListPage) (sum int) {
	for _, p := range list.Prefixes {
		sum += len(p)
	}
	for _, o := range list.Objects {
		sum += perEntry + len(o.Key) + len(o.Inode.ContentType) + len(o.Inode.Target)
		for name, value := range o.Inode.Meta {
			sum += len(name) + len(value)
		}
	}
	return sum
}

// listUploads is GET /buckets/:bucket/uploads.
func (s bucketAPI) listUploads(c *gin.Context) error {
	name, q, after, limit, err := page(c)
	if err != nil {
		return err
	}
	uploads, err := s.uploadStore.Uploads(c.Request.Context(), name, q.Get("prefix"), after, limit)
	if err != nil {
		return object.WithOp(err, "list uploads", name, "")
	}
	full := len(uploads) == limit
	if full {
		uploads = wholeKeys(uploads)
	}
	out := api.UploadList{Uploads: make([]api.Upload, len(uploads))}
	for i, u := range uploads {
		out.Uploads[i] = uploadOf(u)
	}
	if full {
		out.Cursor = encodeCursor(uploads[len(uploads)-1].Cursor())
	}
	return s.writeJSON(c, http.StatusOK, out)
}

// wholeKeys leaves the uploads of a page's last key to the next page, unless there is no other key.
// An older node, which may serve that page, continues after the whole key.
func wholeKeys(uploads []replication.Upload) []replication.Upload {
	last := uploads[len(uploads)-1].Key
	if end := slices.IndexFunc(uploads, func(u replication.Upload) bool { return u.Key == last }); end > 0 {
		return uploads[:end]
	}
	return uploads
}

// page reads what the listings of a bucket have in common. A limit above the
// largest is cut to it.
func page(c *gin.Context) (bucket string, q url.Values, after string, limit int, err error) {
	if bucket, err = httpx.DecodeName("bucket's name", c.Param("bucket")); err != nil {
		return
	}
	if q, err = query(c); err != nil {
		return
	}
	n, err := httpx.IntParam(q, "limit", replication.DefaultListLimit, 1, 1<<31-1)
	if err != nil {
		return
	}
	limit = int(min(n, replication.MaxListLimit))
	after = q.Get("after")
	if q.Has("cursor") {
		after, err = decodeCursor(q.Get("cursor"))
	}
	return
}
