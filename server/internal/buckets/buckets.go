// Package buckets serves buckets, their settings and their policies.
package buckets

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	bucketsettings.Setters
	Bucket(ctx context.Context, name string) (replication.Bucket, error)
	BucketHoldings(ctx context.Context, b replication.Bucket) (replication.BucketHoldings, error)
	Buckets(ctx context.Context) ([]replication.Bucket, error)
	CheckSettings(ctx context.Context, bucket string, s replication.PlannedSettings) error
	DeleteBucket(ctx context.Context, name string) error
	Happened(ctx context.Context) (bool, error)
	LocalControl() *control.State
	MakeBucket(ctx context.Context, name string, o replication.BucketOptions) (replication.Bucket, error)
	QuotaInForce(ctx context.Context, b replication.Bucket) (replication.Quota, error)
	RemoveXattr(ctx context.Context, ino object.InodeID, name string) error
	RetainedBySnapshots(ctx context.Context, bucket string) (int64, error)
	Rewriting(ctx context.Context, b replication.Bucket) (*replication.Rewriting, error)
	SetQuota(ctx context.Context, bucket string, q replication.Quota) (replication.Bucket, error)
	SetScheme(ctx context.Context, bucket string, scheme object.Scheme) (replication.Bucket, error)
	SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error
	Webhook(root object.InodeID) *replication.Webhook
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node      Node
	IO        *rest.IO
	Guard     *guard.Guard
	Forget    func(bucket string) // invalidates the cached attributes of a bucket
	Lifecycle LifecycleCodec
	Log       *slog.Logger
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/buckets", rest.Counted, rest.AnyUser, s.listBuckets)
	handle("POST", "/buckets", rest.Counted, rest.AnyUser, s.createBucket)
	handle("GET", "/buckets/:bucket", rest.Counted, rest.Read, rest.With(rest.Bucket, s.getBucket))
	handle("PATCH", "/buckets/:bucket", rest.Counted, rest.Own, rest.With(rest.Bucket, s.patchBucket))
	handle("DELETE", "/buckets/:bucket", rest.Counted, rest.AnyUser, rest.With(rest.Bucket, s.deleteBucket))
	handle("GET", "/buckets/:bucket/policy", rest.Counted, rest.Own, rest.With(s.bucketInPath, s.getPolicy))
	handle("PUT", "/buckets/:bucket/policy", rest.Counted, rest.Own, s.putPolicy)
	handle("DELETE", "/buckets/:bucket/policy", rest.Counted, rest.Own, s.deletePolicy)
}

func (s *Service) bucketOf(b replication.Bucket) api.Bucket {
	out := api.Bucket{Name: api.Name(b.Name), Root: api.ID(b.Root), Created: b.Created}
	bucketsettings.Stored{Root: b.Root, Owner: b.Owner, Scheme: b.Scheme, Compression: b.Compression, Xattrs: b.Xattrs, Control: s.Node.LocalControl(),
		Quota: api.Quota{Bytes: b.Quota.Bytes, Files: b.Quota.Inodes, SnapshotBytes: b.Quota.SnapshotBytes}}.Describe(&out)
	return out
}

// bucketWithUsage describes a bucket with its usage and the progress of its rewriting.
func (s *Service) bucketWithUsage(ctx context.Context, b replication.Bucket) (api.Bucket, error) {
	if q, err := s.Node.QuotaInForce(ctx, b); err == nil {
		b.Quota = q
	}
	out := s.bucketOf(b)
	if u, err := s.Node.BucketHoldings(ctx, b); err == nil { // omitted while a partition has no leader
		if retained, err := s.Node.RetainedBySnapshots(ctx, b.Name); err == nil {
			out.Usage = &api.BucketUsage{Bytes: u.Bytes, Files: u.Inodes, SnapshotBytes: retained}
			out.Unfinished = unfinishedOf(u)
		}
	}
	r, err := s.Node.Rewriting(ctx, b)
	if err == nil && r != nil {
		out.Rewriting = &api.Rewriting{Started: r.Started.UTC(), Pass: r.Pass, Seen: r.Seen, Walked: r.Walked, Left: r.Left}
	}
	return out, err
}

func unfinishedOf(h replication.BucketHoldings) *api.UnfinishedUsage {
	u := api.UnfinishedUsage{UploadBytes: h.Uploads.Bytes, Uploads: h.Uploads.Inodes, NamelessBytes: h.Nameless.Bytes, NamelessFiles: h.Nameless.Inodes}
	if u == (api.UnfinishedUsage{}) {
		return nil
	}
	return &u
}

// listBuckets is GET /buckets.
func (s *Service) listBuckets(c *gin.Context) error {
	buckets, err := s.Node.Buckets(c.Request.Context())
	if err == nil {
		buckets, err = s.Guard.Readable(c, buckets)
	}
	if err != nil {
		return object.WithOp(err, "list buckets", "", "")
	}
	out := api.BucketList{Buckets: make([]api.Bucket, len(buckets))}
	for i, b := range buckets {
		out.Buckets[i] = s.bucketOf(b)
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// createBucket is POST /buckets.
func (s *Service) createBucket(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.NewBucket](c, s.IO)
	if err != nil {
		return err
	}
	o := replication.BucketOptions{Compression: in.Compression, HasScheme: in.Storage != nil}
	if o.Owner, err = s.Guard.NewOwner(c, string(in.Name), in.Owner); err != nil {
		return err
	}
	if o.Allowance, err = s.Guard.Allowance(c); err != nil {
		return err
	}
	if in.Storage != nil {
		if o.Scheme, err = in.Storage.Scheme(); err != nil {
			return object.WithOp(err, "create bucket", string(in.Name), "")
		}
	}
	b, err := s.Node.MakeBucket(ctx, string(in.Name), o)
	if err != nil {
		return object.WithOp(err, "create bucket", string(in.Name), "")
	}
	c.Writer.Header()["Location"] = []string{"/buckets/" + api.EscapeKey(b.Name)}
	return s.IO.WriteJSON(c, http.StatusCreated, s.bucketOf(b))
}

// getBucket is GET /buckets/:bucket.
func (s *Service) getBucket(c *gin.Context, name string) error {
	b, err := s.Node.Bucket(c.Request.Context(), name)
	if err != nil {
		return object.WithOp(err, "bucket", name, "")
	}
	out, err := s.bucketWithUsage(c.Request.Context(), b)
	if err != nil {
		return object.WithOp(err, "bucket", name, "")
	}
	out.Webhook, out.Lifecycle = s.webhookOf(c, b), s.lifecycleOf(c, b)
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// deleteBucket is DELETE /buckets/:bucket.
func (s *Service) deleteBucket(c *gin.Context, name string) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	if err := s.Guard.Permit(c, auth.Own, policy.Request{Action: "s3:DeleteBucket", Bucket: name}); err != nil {
		// A bucket that an earlier attempt deleted has no owner.
		if done, rerr := s.Node.Happened(ctx); !object.IsKind(err, object.KindPermission) || rerr != nil || !done {
			return err
		}
		return s.IO.NoContent(c, nil)
	}
	err = s.Node.DeleteBucket(ctx, name)
	return s.IO.NoContent(c, object.WithOp(err, "delete bucket", name, ""))
}
