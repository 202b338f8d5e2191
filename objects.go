package bucketdb

import (
	"bytes"
	"context"
	"io"
	"iter"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CreateBucketContext creates a bucket. It fails with KindBucketExists if the name is taken, and
// with KindInvalid if it is not a valid bucket name.
func (db *BucketDB) CreateBucketContext(ctx context.Context, name, owner string) error {
	return db.MakeBucket(ctx, name, &BucketOptions{Owner: owner})
}

// MakeBucket is CreateBucketContext with options, which may be nil. It also fails with KindInvalid
// if the cluster has too few nodes for BucketOptions.Storage.
func (db *BucketDB) MakeBucket(ctx context.Context, name string, opts *BucketOptions) error {
	o, err := opts.node()
	if err == nil {
		_, err = db.node.MakeBucket(ctx, name, o)
	}
	return object.WithOp(err, "create bucket", name, "")
}

// SetBucketStorage changes a bucket's storage scheme; see BucketOptions.Storage. New writes use it
// at once, and existing data is rewritten in the background. It fails with KindBucketNotFound, or
// with KindInvalid if the scheme is invalid or needs more nodes than the cluster has.
func (db *BucketDB) SetBucketStorage(ctx context.Context, name, storage string) error {
	scheme, err := object.ParseScheme(storage)
	if err == nil {
		_, err = db.node.SetScheme(ctx, name, scheme)
	}
	return object.WithOp(err, "set storage", name, "")
}

// DeleteBucketContext deletes an empty bucket. It fails with KindBucketNotFound or KindNotEmpty.
func (db *BucketDB) DeleteBucketContext(ctx context.Context, name string) error {
	return object.WithOp(db.node.DeleteBucket(ctx, name), "delete bucket", name, "")
}

// ListBucketsContext lists the buckets in name order.
func (db *BucketDB) ListBucketsContext(ctx context.Context) ([]*Bucket, error) {
	found, err := db.node.Buckets(ctx)
	if err != nil {
		return nil, object.WithOp(err, "list buckets", "", "")
	}
	buckets := make([]*Bucket, len(found))
	for i, b := range found {
		buckets[i] = &Bucket{Name: b.Name, Owner: b.Owner, CreatedAt: b.Created, Storage: b.Scheme.String()}
	}
	return buckets, nil
}

// PutObjectContext stores data under key, and atomically replaces any object that is there.
func (db *BucketDB) PutObjectContext(ctx context.Context, bucket, key string, data []byte, opts *PutObjectOptions) (*Object, error) {
	return db.PutObjectStreamContext(ctx, bucket, key, bytes.NewReader(data), int64(len(data)), opts)
}

// PutObjectStreamContext stores the content of body under key. size is its length, or -1 if that is
// unknown. Nothing is stored if the body is shorter (KindIncomplete) or longer (KindTooLarge), or
// if reading it fails, in which case that error is returned. Readers see the old object until the
// new one is durable.
func (db *BucketDB) PutObjectStreamContext(ctx context.Context, bucket, key string, body io.Reader, size int64, opts *PutObjectOptions) (*Object, error) {
	o, err := db.node.Put(ctx, bucket, key, body, opts.put(size))
	if err != nil {
		return nil, object.WithOp(err, "put", bucket, key)
	}
	return newObject(o), nil
}

// GetObjectContext returns the content of an object, or a range of it. The result is held in
// memory, so use OpenObject for large objects.
func (db *BucketDB) GetObjectContext(ctx context.Context, bucket, key string, opts *GetObjectOptions) ([]byte, error) {
	r, err := db.OpenObject(ctx, bucket, key, opts)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	var buf bytes.Buffer
	buf.Grow(int(r.Size()))
	if _, err := r.WriteTo(&buf); err != nil {
		return nil, err
	}
	return buf.Bytes(), nil
}

// HeadObjectContext returns an object's metadata, or fails with KindNotFound.
func (db *BucketDB) HeadObjectContext(ctx context.Context, bucket, key string) (*Object, error) {
	o, err := db.node.Stat(ctx, bucket, key)
	if err != nil {
		return nil, object.WithOp(err, "head", bucket, key)
	}
	return newObject(o), nil
}

// DeleteObjectContext deletes an object, or fails with KindNotFound.
func (db *BucketDB) DeleteObjectContext(ctx context.Context, bucket, key string) error {
	return object.WithOp(db.node.Delete(ctx, bucket, key, replication.Conditions{}), "delete", bucket, key)
}

// CopyObjectContext copies an object. The copy shares the source's chunks, so no data is moved
// unless the target needs another encryption.
func (db *BucketDB) CopyObjectContext(ctx context.Context, bucket, key, newBucket, newKey string) (*Object, error) {
	o, err := db.node.Copy(ctx, bucket, key, newBucket, newKey, replication.CopyOptions{})
	if err != nil {
		return nil, object.WithOp(err, "copy", bucket, key)
	}
	return newObject(o), nil
}

// RenameObjectContext atomically renames an object, or a directory if both keys end in "/". The
// cost does not depend on the directory's size. An object under newKey is replaced.
func (db *BucketDB) RenameObjectContext(ctx context.Context, bucket, key, newBucket, newKey string) error {
	err := db.node.RenameObject(ctx, bucket, key, newBucket, newKey, replication.RenameFlags{})
	return object.WithOp(err, "rename", bucket, key)
}

// ListObjectsContext returns one page of a bucket's keys. A page reflects every write that returned
// before the call.
func (db *BucketDB) ListObjectsContext(ctx context.Context, bucket string, opts *ListObjectsOptions) (*ListObjectsResult, error) {
	o := opts.node()
	page, err := db.node.List(ctx, bucket, o)
	if err != nil {
		return nil, object.WithOp(err, "list", bucket, o.Prefix)
	}
	return newListResult(page), nil
}

func newListResult(page replication.ListPage) *ListObjectsResult {
	result := &ListObjectsResult{Prefixes: page.Prefixes, NextMarker: page.Next, IsTruncated: page.Next != ""}
	for _, obj := range page.Objects {
		result.Objects = append(result.Objects, newObject(obj))
	}
	return result
}

// AllObjects iterates over the objects with a prefix, in key order. It reads one page at a time, so
// its memory use is constant. It stops after the first error.
func (db *BucketDB) AllObjects(ctx context.Context, bucket, prefix string) iter.Seq2[*Object, error] {
	return func(yield func(*Object, error) bool) {
		o := ListObjectsOptions{Prefix: prefix}
		for {
			page, err := db.ListObjectsContext(ctx, bucket, &o)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, obj := range page.Objects {
				if !yield(obj, nil) {
					return
				}
			}
			if o.After = page.NextMarker; o.After == "" {
				return
			}
		}
	}
}
