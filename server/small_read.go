package server

import (
	"bytes"
	"encoding/json"
	"math"
	"net/http"
	"net/url"
	"strconv"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxSmallRead caps the content returned with an inode, because it is buffered in memory.
const maxSmallRead = 1 << 20

// getWithContent responds with an inode, followed by the same version's content if the file is
// small and the client has not cached that version. Opening a small file thus takes one request.
func (s fileAPI) getWithContent(c *gin.Context, ino object.InodeID, q url.Values) error {
	limit, err := httpx.IntParam(q, "content", 0, 1, math.MaxInt64)
	if err != nil {
		return err
	}
	cached, err := httpx.IntParam(q, "known", 0, 0, math.MaxInt64)
	if err != nil {
		return err
	}
	r, err := s.fileStore.OpenInode(c.Request.Context(), ino)
	if err != nil {
		return object.WithOp(err, "getattr", "", "")
	}
	defer r.Close()
	n := r.Inode()
	if size := n.ContentLength(); size == 0 || size > min(limit, maxSmallRead) || n.Version == uint64(cached) {
		return s.writeJSON(c, http.StatusOK, s.shown(c, n))
	}
	record, err := json.Marshal(s.shown(c, n))
	if err != nil {
		return object.WithOp(err, "getattr", "", "")
	}
	body := bytes.NewBuffer(make([]byte, 0, len(record)+int(n.Size)))
	body.Write(record)
	if err := r.WriteRange(c.Request.Context(), body, 0, n.Size); err != nil {
		// The inode is still valid. The client gets the error when it reads the content.
		return s.writeJSON(c, http.StatusOK, s.shown(c, n))
	}
	h := c.Writer.Header()
	h[api.HeaderRecord] = []string{strconv.Itoa(len(record))}
	h["Content-Type"] = []string{"application/octet-stream"}
	h["X-Content-Type-Options"] = []string{"nosniff"}
	s.begin(c, http.StatusOK, int64(body.Len()))
	_, err = responseWriter{c.Writer}.Write(body.Bytes())
	return err
}
