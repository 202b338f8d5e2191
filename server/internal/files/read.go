package files

import (
	"bytes"
	"encoding/json"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/chunkhint"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// readContent is GET /fs/inodes/:inode/content, with Range and ?version=.
func (s *Service) readContent(c *gin.Context, ino object.InodeID) error {
	q := rest.Query(c)
	from, to := httpx.FirstRange(c.Request.Header.Get("Range"))
	r, err := s.Node.OpenInodeAt(c.Request.Context(), ino, from, to)
	if err != nil {
		return object.WithOp(err, "read", "", "")
	}
	defer r.Close()
	if err := s.Scope.AuthorizeOpened(c, r.Inode()); err != nil {
		return err
	}
	if err := checkVersion(q, r.Inode()); err != nil {
		return err
	}
	rest.NoteInode(c, r.Inode())
	hintChunks(c, r, from)
	return wire.ServeContent(c, r)
}

// checkVersion fails if the query names another version than the file's.
func checkVersion(q url.Values, n *object.Inode) error {
	if !q.Has("version") {
		return nil
	}
	want, err := strconv.ParseUint(q.Get("version"), 10, 64)
	if err != nil {
		return object.Errorf(object.KindInvalid, "version=%q is not a number", q.Get("version"))
	}
	if n.Version != want {
		return object.Errorf(object.KindPrecondition, "the content has version %d, not %d", n.Version, want)
	}
	return nil
}

// fingerprints is GET /fs/inodes/:inode/fingerprints?offset=&version=.
func (s *Service) fingerprints(c *gin.Context, ino object.InodeID) error {
	q, ctx := rest.Query(c), c.Request.Context()
	offset, err := httpx.IntParam(q, "offset", 0, 0, object.MaxFileSize)
	if err != nil {
		return err
	}
	r, err := s.Node.OpenInode(ctx, ino)
	if err != nil {
		return object.WithOp(err, "fingerprints", "", "")
	}
	defer r.Close()
	if err := s.Scope.AuthorizeOpened(c, r.Inode()); err != nil {
		return err
	}
	if err := checkVersion(q, r.Inode()); err != nil {
		return err
	}
	sums, err := s.Node.Fingerprints(ctx, r, offset)
	if err != nil {
		return object.WithOp(err, "fingerprints", "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Fingerprints{Blocks: sums})
}

// seek is GET /fs/inodes/:inode/seek?offset=[&block=][&hole].
func (s *Service) seek(c *gin.Context, ino object.InodeID) error {
	q := rest.Query(c)
	offset, block, err := wire.SeekParams(q)
	if err != nil {
		return err
	}
	at, err := s.Node.Seek(c.Request.Context(), ino, offset, block, q.Has("hole"))
	if err != nil {
		return object.WithOp(err, "seek", "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Place{Offset: at})
}

// hintChunks reports where nearby chunks are, if the client wants that and the read is relayed.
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

// getWithContent responds with an inode, followed by the same version's content if the file is
// small and the client has not cached that version. Opening a small file thus takes one request.
func (s *Service) getWithContent(c *gin.Context, ino object.InodeID, q url.Values) error {
	limit, err := httpx.IntParam(q, "content", 0, 1, math.MaxInt64)
	if err != nil {
		return err
	}
	cached, err := httpx.IntParam(q, "known", 0, 0, math.MaxInt64)
	if err != nil {
		return err
	}
	r, err := s.Node.OpenInode(c.Request.Context(), ino)
	if err != nil {
		return object.WithOp(err, "getattr", "", "")
	}
	defer r.Close()
	n := r.Inode()
	if err := s.Scope.AuthorizeOpened(c, n); err != nil {
		return err
	}
	if n.Version == uint64(cached) || n.ContentLength() == 0 || n.ContentLength() > min(limit, wire.MaxSmallRead) {
		r = nil
	}
	return wire.WriteInode(c, s.IO, s.Records.Of(c, n), r)
}

// smallFiles is GET /fs/contents?inodes=&most=. It responds with a JSON list of files, followed by
// their contents. A client that misses a file gets the error when it reads that file alone.
func (s *Service) smallFiles(c *gin.Context) error {
	q := rest.Query(c)
	most, err := httpx.IntParam(q, "most", wire.MaxSmallRead, 1, wire.MaxSmallRead)
	if err != nil {
		return err
	}
	inos, err := wire.InodeIDs(q.Get("inodes"), api.MaxSmallFiles)
	if err == nil && len(inos) == 0 {
		err = object.Errorf(object.KindInvalid, "the request names no file")
	}
	if err != nil {
		return err
	}
	if inos, err = s.Scope.FilterAuthorized(c, inos, auth.Read); err != nil {
		return err
	}
	files, contents := []api.SmallFile{}, bytes.Buffer{}
	for _, ino := range inos {
		if file, ok := s.appendSmall(c, &contents, ino, min(most, int64(2*wire.MaxSmallRead-contents.Len()))); ok {
			files = append(files, file)
		}
	}
	list, err := json.Marshal(files)
	if err != nil {
		return object.WithOp(err, "read", "", "")
	}
	return wire.WriteRecordAndContent(c, len(list), append(list, contents.Bytes()...))
}

// appendSmall appends the content of a regular file of up to most bytes.
func (s *Service) appendSmall(c *gin.Context, to *bytes.Buffer, ino object.InodeID, most int64) (_ api.SmallFile, ok bool) {
	ctx := c.Request.Context()
	r, err := s.Node.OpenInode(ctx, ino)
	if err != nil {
		return api.SmallFile{}, false
	}
	defer r.Close()
	n, before := r.Inode(), to.Len()
	if n.Type != object.TypeRegular || n.Size > most || s.Scope.AuthorizeOpened(c, n) != nil || r.WriteRange(ctx, to, 0, n.Size) != nil {
		to.Truncate(before)
		return api.SmallFile{}, false
	}
	rest.NoteInode(c, n)
	return api.SmallFile{Inode: api.ID(ino), Version: n.Version, Size: int(n.Size)}, true
}
