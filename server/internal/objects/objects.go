// Package objects serves objects by key: reads, writes, multipart uploads, listings and zips.
package objects

import (
	"context"
	"io"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/era"
	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/fragmenthint"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	ReadClock() replication.ClockReading
	AbortUpload(ctx context.Context, bucket, key, upload string) error
	CompleteSparseUpload(ctx context.Context, bucket, key, upload string, parts []replication.Part, size int64, data []replication.Range, c replication.Conditions) (replication.Object, error)
	CompleteUpload(ctx context.Context, bucket, key, upload string, parts []replication.Part, c replication.Conditions, seal ...func(*object.Inode)) (replication.Object, error)
	CreateUpload(ctx context.Context, bucket, key string, o replication.PutOptions) (replication.Upload, error)
	Delete(ctx context.Context, bucket, key string, c replication.Conditions) error
	DeleteListed(ctx context.Context, bucket string, list []replication.Listed) (deleted []bool, err error)
	DeleteVersionIf(ctx context.Context, bucket, key, id string, c replication.Conditions) (marker bool, err error)
	FragmentHint(ctx context.Context, bucket, key string) iter.Seq2[object.InodeID, object.Fragment]
	LinkObject(ctx context.Context, bucket, key, newBucket, newKey string) error
	Parts(ctx context.Context, bucket, key, upload string, after, limit int) ([]replication.Part, error)
	Put(ctx context.Context, bucket, key string, body io.Reader, o replication.PutOptions) (replication.Object, error)
	PutPart(ctx context.Context, bucket, key, upload string, number int, body io.Reader, size int64) (replication.Part, error)
	RemoveXattr(ctx context.Context, ino object.InodeID, name string) error
	RenameObject(ctx context.Context, bucket, key, newBucket, newKey string, f replication.RenameFlags) error
	SetAttr(ctx context.Context, ino object.InodeID, a replication.SetAttr) (*object.Inode, error)
	SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error
	Stat(ctx context.Context, bucket, key string) (replication.Object, error)
	Uploads(ctx context.Context, bucket, prefix, after string, limit int) ([]replication.Upload, error)
	Versions(ctx context.Context, bucket string, o replication.VersionOptions) (page replication.VersionPage, err error)
	Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o replication.WriteOptions) (*object.Inode, int64, error)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node  Node
	IO    *rest.IO
	Guard *guard.Guard
	Keys  snapview.Keys

	zipsOnce sync.Once
	zips     *fair.Pool
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/objects/:bucket/*key", rest.Counted, rest.Read, s.hinting(s.getObject))
	handle("HEAD", "/objects/:bucket/*key", rest.Counted, rest.Read, s.hinting(s.headObject))
	handle("PUT", "/objects/:bucket/*key", rest.Counted, rest.Write, s.hinting(rest.WithPair(s.writeKey, s.putObject)))
	handle("POST", "/objects/:bucket/*key", rest.Counted, rest.Read, rest.WithPair(rest.BucketAndKey, s.postObject))
	handle("PATCH", "/objects/:bucket/*key", rest.Counted, rest.Write, rest.WithPair(s.writeKey, s.patchObject))
	handle("DELETE", "/objects/:bucket/*key", rest.Counted, rest.Write, s.hinting(rest.WithPair(rest.BucketAndKey, s.deleteObject)))
	handle("GET", "/buckets/:bucket/objects", rest.Counted, rest.Read, s.listObjects)
	handle("POST", "/buckets/:bucket/delete", rest.Counted, rest.Write, rest.With(rest.Bucket, s.deleteListed))
	handle("GET", "/buckets/:bucket/uploads", rest.Counted, rest.Read, s.listUploads)
	handle("GET", "/buckets/:bucket/versions", rest.Counted, rest.Read, s.listVersions)
	handle("GET", "/buckets/:bucket/zip", rest.Counted, rest.Read, rest.With(rest.Bucket, s.getZip))
}

// hinting adds the fragments of the key's directory to a response, if the request asks for them.
func (s *Service) hinting(h rest.Handler) rest.Handler {
	return func(c *gin.Context) error {
		if !slices.Contains(c.Request.Header["Prefer"], fragmenthint.Prefer) {
			return h(c)
		}
		if bucket, key, err := rest.BucketAndKey(c); err == nil { // the handler reports an error
			var fragments []fragmenthint.Fragment
			for id, f := range s.Node.FragmentHint(c.Request.Context(), bucket, key) {
				fragments = append(fragments, fragmenthint.Fragment{Index: f.Index, Ways: f.Ways, Partition: id.Partition()})
			}
			c.Header(fragmenthint.Header, fragmenthint.Format(fragments))
		}
		return h(c)
	}
}

// readKey is BucketAndKey for a read.
func (s *Service) readKey(c *gin.Context) (store snapview.Store, bucket, key string, err error) {
	if bucket, key, err = rest.BucketAndKey(c); err == nil {
		store, err = s.Keys.Store(c, bucket, key)
	}
	return store, bucket, key, err
}

// writeKey is BucketAndKey for a change.
func (s *Service) writeKey(c *gin.Context) (bucket, key string, err error) {
	if bucket, key, err = rest.BucketAndKey(c); err == nil {
		err = s.Keys.CheckWritable(c, bucket, key)
	}
	return bucket, key, err
}

// getObject is GET /objects/:bucket/*key.
func (s *Service) getObject(c *gin.Context) error {
	store, bucket, key, err := s.readKey(c)
	if err != nil {
		return err
	}
	verb, q, err := rest.Verb(c, "attributes", "xattr", "upload after limit", "version")
	if err != nil {
		return err
	}
	switch verb {
	case "attributes":
		return s.getAttributes(c, store, bucket, key)
	case "xattr":
		return s.getXattr(c, store, bucket, key, q.Get("xattr"))
	case "upload":
		return s.listParts(c, bucket, key, q)
	}
	if key[len(key)-1] == '/' {
		return s.headObject(c) // a directory has no bytes
	}
	r, err := store.OpenVersion(c.Request.Context(), bucket, key, q.Get("version"))
	if err != nil {
		return object.WithOp(markerAsNotFound(err), "get", bucket, key)
	}
	defer r.Close()
	return wire.ServeContent(c, r)
}

// headObject is HEAD /objects/:bucket/*key.
func (s *Service) headObject(c *gin.Context) error {
	store, bucket, key, err := s.readKey(c)
	if err != nil {
		return err
	}
	_, q, err := rest.Verb(c, "version")
	if err != nil {
		return err
	}
	obj, err := store.StatVersion(c.Request.Context(), bucket, key, q.Get("version"))
	if err != nil {
		return object.WithOp(markerAsNotFound(err), "head", bucket, key)
	}
	if _, err := wire.Describe(c, obj.Inode); err != nil {
		return err
	}
	rest.Begin(c, http.StatusOK, obj.Inode.ContentLength())
	return nil
}

// markerAsNotFound reports the read of a delete marker as a missing object.
func markerAsNotFound(err error) error {
	if object.IsKind(err, object.KindNotSupported) {
		return object.Errorf(object.KindNotFound, "this version is a delete marker")
	}
	return err
}

// deleteObject is DELETE /objects/:bucket/*key, and its variants ?xattr= and ?upload=.
func (s *Service) deleteObject(c *gin.Context, bucket, key string) error {
	verb, q, err := rest.Verb(c, "xattr", "upload", "version")
	if err == nil && verb != "upload" { // an upload from before the first snapshot can still be aborted
		err = s.Keys.CheckWritable(c, bucket, key)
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
	ctx, cond, err := rest.Mutation(c)
	if err != nil {
		return err
	}
	err = s.Node.Delete(ctx, bucket, key, cond)
	return s.IO.NoContent(c, object.WithOp(err, "delete", bucket, key))
}

// deleteVersion is DELETE /objects/:bucket/*key?version=.
func (s *Service) deleteVersion(c *gin.Context, bucket, key, id string) error {
	ctx, cond, err := rest.Mutation(c)
	if err != nil {
		return err
	}
	if _, err := s.Node.DeleteVersionIf(ctx, bucket, key, id, cond); err != nil {
		return err
	}
	return s.IO.NoContent(c, nil)
}

// share is POST /objects/:bucket/*key?share=SECONDS: a link that reads the object as the caller.
func (s *Service) share(c *gin.Context, bucket, key string, q url.Values) error {
	seconds, err := httpx.IntParam(q, "share", 0, 1, int64(sigv4.MaxExpires/time.Second))
	if err != nil {
		return err
	}
	store, err := s.Keys.Store(c, bucket, key)
	if err != nil {
		return err
	}
	o, err := store.Stat(c.Request.Context(), bucket, key)
	if err == nil && o.Inode.Type != object.TypeRegular {
		err = object.Errorf(object.KindInvalid, "only files can be shared")
	}
	if err != nil {
		return object.WithOp(err, "share", bucket, key)
	}
	out := api.Share{Path: "/objects/" + api.EscapeKey(bucket) + "/" + api.EscapeKey(key)}
	k, err := s.Guard.SigningKey(c)
	if err != nil {
		return err
	}
	if k.ID != "" {
		date := s.Node.ReadClock()
		region := era.Bind(sigv4.AnyRegion, date.Binding) // which the signature covers
		now, life := date.Best, k.Within(time.Duration(seconds)*time.Second)
		out.Path += "?" + sigv4.PresignIn(region, "bucketdb", c.Request.Host, "/objects/"+bucket+"/"+key, k.ID, k.Secret, now, life).Encode()
		out.Expires, out.Shortened = now.Add(life).UTC().Truncate(time.Second), life < time.Duration(seconds)*time.Second
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}
