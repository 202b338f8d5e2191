package objects

import (
	"net/http"
	"net/url"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const maxParts = 10000

// createUpload is POST ?uploads: its headers describe the object to be.
func (s *Service) createUpload(c *gin.Context, bucket, key string) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	o, err := putOptions(c.Request.Header, -1, replication.Conditions{})
	if err != nil {
		return err
	}
	if err := s.permitGiven(c, bucket, key); err != nil {
		return err
	}
	u, err := s.Node.CreateUpload(ctx, bucket, key, o)
	if err != nil {
		return object.WithOp(err, "create upload", bucket, key)
	}
	return s.IO.WriteJSON(c, http.StatusCreated, uploadOf(u))
}

func uploadOf(u replication.Upload) api.Upload {
	return api.Upload{ID: u.ID, Bucket: api.Name(u.Bucket), Key: api.Name(u.Key), Started: u.Started}
}

func partOf(p replication.Part) api.Part {
	return api.Part{Number: p.Number, Size: p.Size, ETag: p.ETag, SHA256: p.SHA256, Modified: p.Modified}
}

// putPart is PUT ?upload=ID&part=N.
func (s *Service) putPart(c *gin.Context, bucket, key string, q url.Values) error {
	number, err := httpx.IntParam(q, "part", 0, 1, maxParts)
	if err != nil {
		return err
	}
	if number == 0 {
		return object.Errorf(object.KindInvalid, "a part needs part=NUMBER, from 1 to %d", maxParts)
	}
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	r, size, err := s.IO.OpenWhole(c)
	if err != nil {
		return err
	}
	digests, err := httpx.DeclaredDigests(c.Request.Header)
	if err != nil {
		return err
	}
	if r, err = httpx.Verify(r, size, digests); err != nil {
		return err
	}
	p, err := s.Node.PutPart(ctx, bucket, key, q.Get("upload"), int(number), r, size)
	if err != nil {
		return object.WithOp(err, "put part", bucket, key)
	}
	s.IO.CountReceived(p.Size)
	c.Writer.Header()["Etag"] = []string{`"` + p.ETag + `"`}
	return s.IO.WriteJSON(c, http.StatusOK, partOf(p))
}

// listParts is GET ?upload=ID.
func (s *Service) listParts(c *gin.Context, bucket, key string, q url.Values) error {
	after, err := httpx.IntParam(q, "after", 0, 0, maxParts)
	if err != nil {
		return err
	}
	limit, err := httpx.IntParam(q, "limit", replication.DefaultListLimit, 1, maxParts)
	if err != nil {
		return err
	}
	parts, err := s.Node.Parts(c.Request.Context(), bucket, key, q.Get("upload"), int(after), int(limit))
	if err != nil {
		return object.WithOp(err, "list parts", bucket, key)
	}
	out := api.PartList{Parts: make([]api.Part, len(parts))}
	for i, p := range parts {
		out.Parts[i] = partOf(p)
	}
	if len(parts) == int(limit) {
		out.Next = parts[len(parts)-1].Number
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// completeUpload is POST ?upload=ID: the body names the parts, in order.
func (s *Service) completeUpload(c *gin.Context, bucket, key, upload string) error {
	ctx, cond, err := rest.Mutation(c)
	if err != nil {
		return err
	}
	var in api.PartList
	if err := s.IO.ReadJSON(c, &in); err != nil {
		return err
	}
	if in.Sparse != nil {
		if len(in.Parts) > 0 {
			return object.Errorf(object.KindInvalid, `list the parts of a sparse file only within "sparse"`)
		}
		in.Parts = in.Sparse.Parts
	}
	if len(in.Parts) == 0 || len(in.Parts) > maxParts {
		return object.Errorf(object.KindInvalid, "completing an upload needs 1 to %d parts, not %d", maxParts, len(in.Parts))
	}
	parts := make([]replication.Part, len(in.Parts))
	for i, p := range in.Parts {
		if i > 0 && p.Number <= in.Parts[i-1].Number {
			return object.Errorf(object.KindInvalid, "the parts are not in ascending order: %d comes before %d", in.Parts[i-1].Number, p.Number)
		}
		parts[i] = replication.Part{Number: p.Number, Size: p.Size, ETag: p.ETag, SHA256: p.SHA256, Modified: p.Modified}
	}
	var obj replication.Object
	if in.Sparse == nil {
		obj, err = s.Node.CompleteUpload(ctx, bucket, key, upload, parts, cond)
	} else {
		data := make([]replication.Range, len(in.Sparse.Data))
		for i, r := range in.Sparse.Data {
			data[i] = replication.Range(r)
		}
		obj, err = s.Node.CompleteSparseUpload(ctx, bucket, key, upload, parts, in.Sparse.Size, data, cond)
	}
	if err != nil {
		return object.WithOp(err, "complete upload", bucket, key)
	}
	return s.writeObject(c, http.StatusCreated, bucket, key, obj.Inode)
}

// abortUpload is DELETE ?upload=ID.
func (s *Service) abortUpload(c *gin.Context, bucket, key, upload string) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	err = s.Node.AbortUpload(ctx, bucket, key, upload)
	return s.IO.NoContent(c, object.WithOp(err, "abort upload", bucket, key))
}

// listUploads is GET /buckets/:bucket/uploads.
func (s *Service) listUploads(c *gin.Context) error {
	name, q, after, limit, err := wire.BucketPage(c)
	if err != nil {
		return err
	}
	uploads, err := s.Node.Uploads(c.Request.Context(), name, q.Get("prefix"), after, limit)
	if err == nil && len(uploads) == 0 && after == "" {
		err = s.checkEmptyListing(c, name, q)
	}
	if err != nil {
		return object.WithOp(err, "list uploads", name, "")
	}
	out := api.UploadList{Uploads: make([]api.Upload, len(uploads))}
	for i, u := range uploads {
		out.Uploads[i] = uploadOf(u)
	}
	if len(uploads) == limit {
		out.Cursor = wire.EncodeCursor(uploads[len(uploads)-1].Cursor())
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}
