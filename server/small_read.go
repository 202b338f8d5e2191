package server

import (
	"bytes"
	"encoding/json"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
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
	if err := s.authorizeOpened(c, n); err != nil {
		return err
	}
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
	return s.writeRecordAnd(c, len(record), body.Bytes())
}

// writeRecordAnd responds with a body that begins with so many bytes of JSON.
func (s fileAPI) writeRecordAnd(c *gin.Context, record int, body []byte) error {
	h := c.Writer.Header()
	h[api.HeaderRecord] = []string{strconv.Itoa(record)}
	h["Content-Type"] = []string{"application/octet-stream"}
	h["X-Content-Type-Options"] = []string{"nosniff"}
	s.begin(c, http.StatusOK, int64(len(body)))
	_, err := responseWriter{c.Writer}.Write(body)
	return err
}

// smallFiles is GET /fs/contents?inodes=&most=. It responds with a JSON list of files, followed by
// their contents. A client that misses a file gets the error when it reads that file alone.
func (s fileAPI) smallFiles(c *gin.Context) error {
	q, err := query(c)
	if err != nil {
		return err
	}
	most, err := httpx.IntParam(q, "most", maxSmallRead, 1, maxSmallRead)
	if err != nil {
		return err
	}
	ids := strings.Split(q.Get("inodes"), ",")
	if len(ids) > api.MaxSmallFiles {
		return object.Errorf(object.KindInvalid, "the request names %d files; up to %d are allowed", len(ids), api.MaxSmallFiles)
	}
	inos := make([]object.InodeID, len(ids))
	for i, id := range ids {
		if inos[i], err = object.ParseInodeID(id); err != nil {
			return err
		}
	}
	if inos, err = s.authorizedInodes(c, inos, auth.Read); err != nil {
		return err
	}
	files, contents := []api.SmallFile{}, bytes.Buffer{}
	for _, ino := range inos {
		if file, ok := s.appendSmall(c, &contents, ino, min(most, int64(2*maxSmallRead-contents.Len()))); ok {
			files = append(files, file)
		}
	}
	list, err := json.Marshal(files)
	if err != nil {
		return object.WithOp(err, "read", "", "")
	}
	return s.writeRecordAnd(c, len(list), append(list, contents.Bytes()...))
}

// appendSmall appends the content of a regular file of up to most bytes.
func (s fileAPI) appendSmall(c *gin.Context, to *bytes.Buffer, ino object.InodeID, most int64) (_ api.SmallFile, ok bool) {
	ctx := c.Request.Context()
	r, err := s.fileStore.OpenInode(ctx, ino)
	if err != nil {
		return api.SmallFile{}, false
	}
	defer r.Close()
	n, before := r.Inode(), to.Len()
	if n.Type != object.TypeRegular || n.Size > most || s.authorizeOpened(c, n) != nil || r.WriteRange(ctx, to, 0, n.Size) != nil {
		to.Truncate(before)
		return api.SmallFile{}, false
	}
	return api.SmallFile{Inode: api.ID(ino), Version: n.Version, Size: int(n.Size)}, true
}
