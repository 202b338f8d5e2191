package server

import (
	"net/http"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
)

// isLoad reports whether a route's requests count as load. Monitoring and long polls do not.
func isLoad(path string, t rest.Traffic) bool {
	return t.TakesSlot() && path != "/login" && !strings.HasPrefix(path, "/cluster")
}

// beginLoad counts a request as in flight, if there is a node yet. Then endLoad must follow.
func (s *Server) beginLoad() bool {
	serving := s.serving.Load()
	if serving {
		s.node.BeginRequest()
	}
	return serving
}

// endLoad adds a request that has ended to the history of the node, of its user and of its bucket.
func (s *Server) endLoad(c *gin.Context, status int, start time.Time, took time.Duration) {
	s.node.EndRequest()
	r := replication.ServedRequest{Start: start, Took: took, Sent: int64(max(c.Writer.Size(), 0)), Received: rest.ReceivedBytes(c.Request),
		Failed: status >= http.StatusInternalServerError, Refused: status/100 == 4, User: rest.Caller(c).User}
	r.Bucket, r.Inode, r.Found = rest.Subject(c)
	if status == http.StatusUnauthorized {
		r.Inode = 0 // an unauthenticated client must not cause reads of inodes
	}
	s.node.RecordRequest(r)
}
