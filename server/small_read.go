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

// maxCarried is the largest content that goes with a record, whatever was asked for:
// it is in memory as a whole.
const maxCarried = 1 << 20

// getWithContent answers with a record and, where the file is small and of another
// version than the client knows, its content behind that: an open of a small file for
// reading is one request. Both are of one version.
func (s fileAPI) getWithContent(c *gin.Context, ino object.InodeID, q url.Values) error {
	most, err := httpx.IntParam(q, "content", 0, 1, math.MaxInt64)
	if err != nil {
		return err
	}
	known, err := httpx.IntParam(q, "known", 0, 0, math.MaxInt64)
	if err != nil {
		return err
	}
	r, err := s.fileStore.OpenInode(c.Request.Context(), ino)
	if err != nil {
		return object.WithOp(err, "getattr", "", "")
	}
	defer r.Close()
	n := r.Inode()
	if size := n.ContentLength(); size == 0 || size > min(most, maxCarried) || n.Version == uint64(known) {
		return s.writeJSON(c, http.StatusOK, s.shown(c, n))
	}
	record, err := json.Marshal(s.shown(c, n))
	if err != nil {
		return object.WithOp(err, "getattr", "", "")
	}
	body := bytes.NewBuffer(make([]byte, 0, len(record)+int(n.Size)))
	body.Write(record)
	if err := r.WriteRange(c.Request.Context(), body, 0, n.Size); err != nil {
		// The record is right, and can be told: whoever reads the content meets the error.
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
