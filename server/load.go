package server

import (
	"net/http"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
)

// isLoad reports whether a route's requests count as load. Monitoring and long polls do not.
func isLoad(path string, t traffic) bool {
	return t == counted && path != "/login" && !strings.HasPrefix(path, "/cluster")
}

// recordLoad adds a request that has ended to the node's history.
func (s *Server) recordLoad(c *gin.Context, start time.Time, took time.Duration) {
	if !s.attached.Load() {
		return
	}
	r := replication.ServedRequest{Start: start, Took: took, Sent: int64(max(c.Writer.Size(), 0)),
		Failed: c.Writer.Status() >= http.StatusInternalServerError}
	if b, ok := c.Request.Body.(*body); ok {
		r.Received = b.received.Load()
	}
	s.clusterAdmin.RecordRequest(r)
}

// loadPoint is one point of loadHistory.
type loadPoint struct {
	Time     time.Time `json:"time"`
	Requests float64   `json:"requests"`
	Failed   float64   `json:"failed"`
	Sent     float64   `json:"sent"`
	Received float64   `json:"received"`
	P50      float64   `json:"p50,omitempty"`
	P99      float64   `json:"p99,omitempty"`
}

// loadHistory is the response to GET /cluster/load.
type loadHistory struct {
	Points   []loadPoint `json:"points"`
	Problems []string    `json:"problems,omitempty"`
}

// load is GET /cluster/load.
func (s adminAPI) load(c *gin.Context) error {
	history := s.clusterAdmin.LoadHistory(c.Request.Context())
	out := loadHistory{Points: make([]loadPoint, len(history.Points)), Problems: history.Problems}
	for i, p := range history.Points {
		out.Points[i] = loadPoint(p)
	}
	return s.writeJSON(c, http.StatusOK, out)
}
