package s3

import (
	"context"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// objectStore reads and writes objects by key.
type objectStore interface {
	Copy(ctx context.Context, bucket, key, newBucket, newKey string, o replication.CopyOptions) (replication.Object, error)
	DeleteKeys(ctx context.Context, bucket string, keys []replication.KeyVersion) []replication.BulkOutcome
	DeleteMarked(ctx context.Context, bucket, key string, c replication.Conditions) (marker string, err error)
	DeleteVersion(ctx context.Context, bucket, key, id string) (marker bool, err error)
	LatestMarker(ctx context.Context, bucket, key string) string
	List(ctx context.Context, bucket string, o replication.ListOptions) (replication.ListPage, error)
	Now() time.Time
	ReadClock() replication.ClockReading
	OpenVersion(ctx context.Context, bucket, key, id string) (r *replication.Reader, err error)
	Put(ctx context.Context, bucket, key string, body io.Reader, o replication.PutOptions) (replication.Object, error)
	RelockVersion(ctx context.Context, bucket, key, id string, retain *object.Retention, hold *bool) error
	Stat(ctx context.Context, bucket, key string) (replication.Object, error)
	StatVersion(ctx context.Context, bucket, key, id string) (o replication.Object, err error)
	VersionOf(ctx context.Context, bucket string, i *object.Inode) string
	Versions(ctx context.Context, bucket string, o replication.VersionOptions) (page replication.VersionPage, err error)
}

// uploadStore runs multipart uploads.
type uploadStore interface {
	AbortUpload(ctx context.Context, bucket, key, upload string) error
	CompleteUpload(ctx context.Context, bucket, key, upload string, parts []replication.Part, c replication.Conditions, seal ...func(*object.Inode)) (replication.Object, error)
	CreateUpload(ctx context.Context, bucket, key string, o replication.PutOptions) (replication.Upload, error)
	Parts(ctx context.Context, bucket, key, upload string, after, limit int) ([]replication.Part, error)
	StorePart(ctx context.Context, bucket, key, upload string, number int, body io.Reader, o replication.PartOptions) (replication.Part, error)
	Upload(ctx context.Context, bucket, key, upload string) (replication.Upload, error)
	Uploads(ctx context.Context, bucket, prefix, after string, limit int) ([]replication.Upload, error)
}

// bucketStore manages buckets and their settings.
type bucketStore interface {
	Bucket(ctx context.Context, name string) (replication.Bucket, error)
	Buckets(ctx context.Context) ([]replication.Bucket, error)
	DeleteBucket(ctx context.Context, name string) error
	Encrypts(root object.InodeID) bool
	LocksOf(root object.InodeID) (locks bool, r replication.Retention)
	MakeBucket(ctx context.Context, name string, o replication.BucketOptions) (replication.Bucket, error)
	SetEncryption(ctx context.Context, bucket string, on bool) error
	SetLocks(ctx context.Context, bucket string, r replication.Retention) error
	SetVersioning(ctx context.Context, bucket string, enabled bool) error
	VersioningOf(root object.InodeID) (enabled, ever bool)
}

// attributeStore reads and writes the attributes that hold S3 metadata.
type attributeStore interface {
	GetAttr(ctx context.Context, ino object.InodeID) (i *object.Inode, err error)
	RemoveXattr(ctx context.Context, ino object.InodeID, name string) error
	SetVersionXattr(ctx context.Context, bucket, key, id, name string, value []byte) error
	SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error
}

// userStore reports the cluster's users.
type userStore interface {
	UsersNow(ctx context.Context) (*control.Users, error)
}

// backend is what the operations may use of a node.
type backend interface {
	objectStore
	uploadStore
	bucketStore
	attributeStore
	userStore
}
