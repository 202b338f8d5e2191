package cluster

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
)

func jobParam(c *gin.Context) (string, error) { return httpx.DecodeName("job's name", c.Param("job")) }

// jobs is GET /cluster/jobs.
func (s *Service) jobs(c *gin.Context) error {
	return s.IO.WriteJSON(c, http.StatusOK, s.Node.Jobs(c.Request.Context()))
}

// pauseJob is PUT /cluster/jobs/:job/pause, and the DELETE that undoes it.
func (s *Service) pauseJob(c *gin.Context, name string) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	list, err := s.Node.PauseJob(ctx, name, c.Request.Method == http.MethodPut)
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, list)
}

// runJob is POST /cluster/jobs/:job/run.
func (s *Service) runJob(c *gin.Context, name string) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	list, err := s.Node.RunJob(ctx, name, rest.Query(c).Get("node"))
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusAccepted, list)
}
