package objects

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// deleteListed is POST /buckets/:bucket/delete.
func (s *Service) deleteListed(c *gin.Context, bucket string) error {
	ctx, in, err := rest.JSONMutation[api.BulkDeletion](c, s.IO)
	if err != nil {
		return err
	}
	if len(in.Items) > api.MaxListed {
		return object.Errorf(object.KindInvalid, "the request has %d items: the limit is %d", len(in.Items), api.MaxListed)
	}
	refused, err := s.Guard.PermitDeletions(c, bucket, in.Items)
	if err != nil {
		return err
	}
	var allowed []replication.Listed
	var indexes []int
	stays := map[api.Name]bool{}
	for i, item := range in.Items {
		// Such a key may be a snapshot's, which its own request finds out.
		if stays[item.Key] = stays[item.Key] || refused[i] != nil || snapview.Reserves(string(item.Key)); !stays[item.Key] {
			allowed = append(allowed, replication.Listed{Key: string(item.Key), Inode: object.InodeID(item.Inode), Version: item.Version})
			indexes = append(indexes, i)
		}
	}
	done, err := s.Node.DeleteListed(ctx, bucket, allowed)
	deleted := make([]bool, len(in.Items))
	for k, item := range allowed {
		if deleted[indexes[k]] = done[k]; done[k] {
			s.auditListed(c, "deleted", item)
		} else if err != nil {
			s.auditListed(c, "attempted", item)
		}
	}
	if err != nil {
		return object.WithOp(err, "delete", bucket, "")
	}
	out := api.BulkResult{Left: []int{}}
	for i := range deleted {
		if !deleted[i] {
			out.Left = append(out.Left, i)
		}
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// auditListed records an item as the path and the query of its own request would.
func (s *Service) auditListed(c *gin.Context, outcome string, item replication.Listed) {
	text := api.EscapeKey(item.Key)
	if item.Version != "" {
		text += "?version=" + item.Version
	}
	s.IO.AuditDetail(c, outcome, text)
}
