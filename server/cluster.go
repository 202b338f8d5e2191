package server

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// adminAPI serves cluster and user administration.
type adminAPI struct{ *Server }

func usageOf(u replication.Usage) api.Usage {
	return api.Usage{TotalBytes: u.TotalBytes, FreeBytes: u.FreeBytes, TotalInodes: u.TotalInodes, FreeInodes: u.FreeInodes, Quota: u.Quota}
}

// boundless is the room in a bucket without a quota, for who may not know what others take.
const boundless = 1 << 50

// usage is GET /fs/usage[?inode=].
func (s adminAPI) usage(c *gin.Context) error {
	q, err := query(c)
	if err != nil {
		return err
	}
	var ino object.InodeID
	if q.Has("inode") {
		if ino, err = object.ParseInodeID(q.Get("inode")); err != nil {
			return err
		}
	}
	l := scopeOf(c)
	if l != nil && !l.readsAll && ino != 0 && ino != object.RootInode {
		if err := s.authorizeInode(c, ino, auth.Read); err != nil {
			return err
		}
		ino = l.buckets[ino][0] // what counts the file may be another bucket: its quota is not for them
	}
	u, err := s.bucketStore.UsageAt(c.Request.Context(), ino)
	if err != nil {
		return object.WithOp(err, "statfs", "", "")
	}
	if l != nil && !l.readsAll && !u.Quota { // how full the disks are tells of others
		u.TotalBytes, u.FreeBytes, u.TotalInodes, u.FreeInodes = boundless, boundless, boundless, boundless
	}
	return s.writeJSON(c, http.StatusOK, usageOf(u))
}

// healthz is GET /healthz: the process answers.
func (s adminAPI) healthz(c *gin.Context) error {
	h := api.Health{Status: "ok"}
	if s.attached.Load() {
		h.FailedDisks = s.clusterAdmin.FailedDisks()
	}
	return s.writeJSON(c, http.StatusOK, h)
}

// readyz is GET /readyz: the node serves, reaches a majority, and is not about to stop.
func (s adminAPI) readyz(c *gin.Context) error {
	if s.closing.Err() != nil {
		return object.Errorf(object.KindUnavailable, "the server is shutting down")
	}
	if err := s.starting(); err != nil {
		return err
	}
	if err := s.clusterAdmin.Ready(); err != nil {
		return object.WithOp(err, "ready", "", "")
	}
	return s.healthz(c)
}
