package snapview

import (
	"strconv"

	"context"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Keys decides, once for each REST request, which keys are virtual.
type Keys struct{ Node *replication.Node }

// Store reads objects by key. It is the node, or a View.
type Store interface {
	Copy(ctx context.Context, bucket, key, newBucket, newKey string, o replication.CopyOptions) (replication.Object, error)
	List(ctx context.Context, bucket string, o replication.ListOptions) (replication.ListPage, error)
	OpenVersion(ctx context.Context, bucket, key, id string) (r *replication.Reader, err error)
	Stat(ctx context.Context, bucket, key string) (replication.Object, error)
	StatVersion(ctx context.Context, bucket, key, id string) (o replication.Object, err error)
}

// viewsKey is where gin's context has the request's decisions about keys under .snapshots/.
const viewsKey = "bucketdb.views"

func viewsOf(c *gin.Context) *Request {
	if views, ok := c.Get(viewsKey); ok {
		return views.(*Request)
	}
	views := new(Request)
	c.Set(viewsKey, views)
	return views
}

// View returns the view of the snapshots that serves a key or a prefix, or nil if that is ordinary.
func (k Keys) View(c *gin.Context, bucket, key string) (*View, error) {
	if !Covers(key) {
		return nil, nil
	}
	return viewsOf(c).View(c.Request.Context(), k.Node, bucket, key)
}

// Store returns the store from which a key or a prefix is read.
func (k Keys) Store(c *gin.Context, bucket, key string) (Store, error) {
	v, err := k.View(c, bucket, key)
	if v == nil {
		return k.Node, err
	}
	return v, nil
}

// CheckEmptyListing is Request.CheckEmptyListing.
func (k Keys) CheckEmptyListing(c *gin.Context, bucket, keyPrefix string, mayList func(*View) error) error {
	return viewsOf(c).CheckEmptyListing(c.Request.Context(), k.Node, bucket, keyPrefix, mayList)
}

// CheckWritable refuses to change a key that shows a snapshot.
func (k Keys) CheckWritable(c *gin.Context, bucket, key string) error {
	if !Reserves(key) {
		return nil
	}
	return viewsOf(c).CheckWritable(c.Request.Context(), k.Node, bucket, key)
}

// CheckNewName is CheckWritable for a name that is about to be created in a directory.
func (k Keys) CheckNewName(c *gin.Context, dir object.InodeID, name string) error {
	if name != api.SnapshotsDir {
		return nil
	}
	bucket, err := k.Node.BucketAt(c.Request.Context(), dir)
	if object.IsKind(err, object.KindStale) { // it is not the root of a bucket
		return nil
	} else if err != nil {
		return err
	}
	return k.CheckWritable(c, bucket, name)
}

// CheckID completes the opening of a snapshot whose ID the client has given too. Any other is KindStale.
func CheckID(t *replication.SnapshotTree, opening error, bucket, name, id string) error {
	wanted, bad := strconv.ParseUint(id, 10, 64)
	switch {
	case bad != nil:
		return object.Errorf(object.KindInvalid, "%q is not a snapshot's ID", id)
	case opening == nil && t.Snapshot().ID != wanted, object.IsKind(opening, object.KindNotFound), object.IsKind(opening, object.KindBucketNotFound):
		return object.Errorf(object.KindStale, "snapshot %q of bucket %s was deleted", name, bucket)
	}
	return opening
}
