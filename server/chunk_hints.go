package server

import (
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/internal/chunkhint"
)

// hintChunks tells a client that asks, and whose read from off on must be relayed, where the
// chunks around it are.
func hintChunks(c *gin.Context, r *replication.Reader, off int64) {
	ctx := c.Request.Context()
	if !slices.Contains(c.Request.Header["Prefer"], chunkhint.Prefer) || !r.IsRelayed(ctx, off) {
		return
	}
	base := off - off%chunkhint.Window
	remote, err := r.RemoteRuns(ctx, base, base+chunkhint.Window, chunkhint.MaxRuns)
	if err != nil {
		return // the read does without a hint
	}
	runs := make([]chunkhint.Run, len(remote))
	for i, run := range remote {
		runs[i] = chunkhint.Run{From: run.From - base, To: run.To - base}
		for _, node := range run.Nodes {
			runs[i].Tags = append(runs[i].Tags, chunkhint.Tag(node))
		}
	}
	c.Writer.Header()[chunkhint.Header] = []string{chunkhint.Format(runs)}
}
