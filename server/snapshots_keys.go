package server

import (
	"net/url"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// viewsKey is where gin's context has the request's decisions about keys under .snapshots/.
const viewsKey = "bucketdb.views"

func viewsOf(c *gin.Context) *snapview.Request {
	if views, ok := c.Get(viewsKey); ok {
		return views.(*snapview.Request)
	}
	views := new(snapview.Request)
	c.Set(viewsKey, views)
	return views
}

// viewOf returns the view of the snapshots that serves a key or a prefix, or nil if that is ordinary.
func (s *Server) viewOf(c *gin.Context, bucket, key string) (*snapview.View, error) {
	if !snapview.Covers(key) {
		return nil, nil
	}
	return viewsOf(c).View(c.Request.Context(), s.node, bucket, key)
}

// storeOf returns the store from which a key or a prefix is read.
func (s *Server) storeOf(c *gin.Context, bucket, key string) (objectStore, error) {
	v, err := s.viewOf(c, bucket, key)
	if v == nil {
		return s.objectStore, err
	}
	return v, nil
}

// checkWritable refuses to change a key that shows a snapshot.
func (s *Server) checkWritable(c *gin.Context, bucket, key string) error {
	if !snapview.Reserves(key) {
		return nil
	}
	return viewsOf(c).CheckWritable(c.Request.Context(), s.node, bucket, key)
}

// checkNewName is checkWritable for a name that is about to be created in a directory.
func (s *Server) checkNewName(c *gin.Context, dir object.InodeID, name string) error {
	if name != api.SnapshotsDir {
		return nil
	}
	bucket, err := s.bucketStore.BucketAt(c.Request.Context(), dir)
	if object.IsKind(err, object.KindStale) { // it is not the root of a bucket
		return nil
	} else if err != nil {
		return err
	}
	return s.checkWritable(c, bucket, name)
}

// dirAndNewName is dirAndName for an entry that is about to be created.
func (s *Server) dirAndNewName(c *gin.Context) (dir object.InodeID, name string, q url.Values, err error) {
	if dir, name, q, err = dirAndName(c); err == nil {
		err = s.checkNewName(c, dir, name)
	}
	return dir, name, q, err
}

// readKey is bucketAndKey for a read.
func (s *Server) readKey(c *gin.Context) (store objectStore, bucket, key string, err error) {
	if bucket, key, err = bucketAndKey(c); err == nil {
		store, err = s.storeOf(c, bucket, key)
	}
	return store, bucket, key, err
}

// writeKey is bucketAndKey for a change.
func (s *Server) writeKey(c *gin.Context) (bucket, key string, err error) {
	if bucket, key, err = bucketAndKey(c); err == nil {
		err = s.checkWritable(c, bucket, key)
	}
	return bucket, key, err
}
