package server

import (
	"net/http"
	"net/url"
	"strconv"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fileAPI serves files by inode ID.
type fileAPI struct{ *Server }

// defaultDirLimit is the page of a directory when none is asked for.
const defaultDirLimit = 1000

// dirAndName are the directory and the ?name= of an entry.
func dirAndName(c *gin.Context) (dir object.InodeID, name string, q url.Values, err error) {
	if dir, err = inodeParam(c); err != nil {
		return
	}
	if q, err = query(c); err != nil {
		return
	}
	name = q.Get("name")
	return dir, name, q, httpx.CheckEntryName(name)
}

// attr answers with an inode's record, or with the error that stood in its way.
func (s fileAPI) attr(c *gin.Context, n *object.Inode, err error, op, name string) error {
	if err != nil {
		return object.WithOp(err, op, "", name)
	}
	return s.writeJSON(c, http.StatusOK, s.shown(c, n).Record())
}

// lookup is GET /fs/dirs/:inode/entry?name=.
func (s fileAPI) lookup(c *gin.Context) error {
	dir, name, _, err := dirAndName(c)
	if err != nil {
		return err
	}
	if isRestrictedRoot(c, dir) {
		return s.lookupBucket(c, name)
	}
	ctx, err := withHolder(c)
	if err != nil {
		return err
	}
	n, err := s.fileStore.Lookup(ctx, dir, name)
	s.markFound(c, n)
	return s.attr(c, n, err, "lookup", name)
}

// resolve is GET /fs/resolve?bucket=&path=.
func (s fileAPI) resolve(c *gin.Context) error {
	q, err := query(c)
	if err != nil {
		return err
	}
	n, err := s.fileStore.Resolve(c.Request.Context(), q.Get("bucket"), q.Get("path"))
	if err != nil {
		return object.WithOp(err, "resolve", q.Get("bucket"), q.Get("path"))
	}
	return s.writeJSON(c, http.StatusOK, s.shown(c, n))
}

// getAttr is GET /fs/inodes/:inode[?content=N&known=VERSION].
func (s fileAPI) getAttr(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	q, err := query(c)
	if err != nil {
		return err
	}
	if isRestrictedRoot(c, ino) {
		return s.writeJSON(c, http.StatusOK, api.Inode{Inode: redactedRoot()})
	}
	if q.Has("content") {
		return s.getWithContent(c, ino, q)
	}
	n, err := s.fileStore.GetAttr(c.Request.Context(), ino)
	if err == nil && q.Has("room") { // the response says whether the mount must save a version
		err = s.fileStore.ConfirmSettings(c.Request.Context(), ino)
	}
	if err == nil && q.Has("room") {
		return s.writeJSON(c, http.StatusOK, s.withRoom(c, n))
	}
	return s.attr(c, n, err, "getattr", "")
}

// setAttr is PATCH /fs/inodes/:inode.
func (s fileAPI) setAttr(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.SetAttr](c, s.Server)
	if err != nil {
		return err
	}
	set, err := setAttrOf(in)
	if err != nil {
		return err
	}
	if set.Meta != nil {
		if err := s.allowMeta(c, ino); err != nil {
			return err
		}
	}
	n, err := s.fileStore.SetAttr(ctx, ino, set)
	return s.attr(c, n, err, "setattr", "")
}

// pageOfDir are the directory, the query and the limit that a page of it is asked for with.
func pageOfDir(c *gin.Context) (dir object.InodeID, q url.Values, limit int64, err error) {
	if dir, err = inodeParam(c); err != nil {
		return
	}
	if q, err = query(c); err != nil {
		return
	}
	limit, err = httpx.IntParam(q, "limit", defaultDirLimit, 1, 1<<31-1)
	return dir, q, limit, err
}

// readDir is GET /fs/dirs/:inode/entries?cursor=&limit=[&plus|&all].
func (s fileAPI) readDir(c *gin.Context) error {
	dir, q, limit, err := pageOfDir(c)
	if err != nil {
		return err
	}
	if isRestrictedRoot(c, dir) {
		return s.readRoot(c, q, int(min(limit, replication.MaxListLimit)))
	}
	ctx, err := withHolder(c)
	if err != nil {
		return err
	}
	var (
		entries []object.DirEntry
		next    string
	)
	err = bounded(int(min(limit, replication.MaxListLimit)), func(limit int) (count, bytes int, err error) {
		if q.Has("all") {
			entries, next, err = s.fileStore.AllEntries(ctx, dir, q.Get("cursor"), limit)
		} else {
			entries, next, err = s.fileStore.MountEntries(ctx, dir, q.Get("cursor"), limit, q.Has("plus"))
		}
		return len(entries), entryBytes(entries), err
	})
	if err != nil {
		return object.WithOp(err, "readdir", "", "")
	}
	return s.dirPage(c, entries, next)
}

// dirPage answers with a page of a directory.
func (s fileAPI) dirPage(c *gin.Context, entries []object.DirEntry, next string) error {
	out := api.DirPage{Entries: make([]api.DirEntry, len(entries)), Cursor: api.Name(next)}
	for i, e := range entries {
		s.markFound(c, e.Attr)
		out.Entries[i] = api.DirEntry{Name: api.Name(e.Name), ID: api.ID(e.Inode), Type: api.Type(e.Type), Attr: s.shown(c, listed(e.Attr)).Record(),
			Plain: e.Attr != nil && len(e.Attr.Xattrs) == 0}
	}
	return s.writePage(c, out)
}

// listed is a record as directory listings show it: without extended attributes
// and user metadata, which may be larger than everything else in the page.
func listed(n *object.Inode) *object.Inode {
	if n == nil || (n.Xattrs == nil && n.Meta == nil) {
		return n
	}
	short := *n // the engine's record stays as it is
	short.Xattrs, short.Meta = nil, nil
	return &short
}

// maxPageBytes is about what a page of a listing may hold, before it is encoded.
const maxPageBytes = 4 << 20

// perEntry is about what a record takes without the parts of unknown length.
const perEntry = 400

// bounded asks for a page with fewer and fewer entries until it is small enough
// to be sent and read in one piece; the page's cursor leads to the others.
func bounded(limit int, ask func(limit int) (count, bytes int, err error)) error {
	for {
		count, bytes, err := ask(limit)
		if err != nil || bytes <= maxPageBytes || count <= 1 {
			return err
		}
		// Half of what would fit on average, so that few rounds are enough.
		limit = max(1, count*(maxPageBytes/2)/bytes)
	}
}

// entryBytes is about what a directory's entries take as a page.
func entryBytes(entries []object.DirEntry) (sum int) {
	for _, e := range entries {
		sum += len(e.Name)
		if e.Attr != nil {
			sum += perEntry + len(e.Attr.Target) + len(e.Attr.ContentType)
		}
	}
	return sum
}

// readContent is GET /fs/inodes/:inode/content, with Range and ?version=.
func (s fileAPI) readContent(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	q, err := query(c)
	if err != nil {
		return err
	}
	offerUpgrade(c)
	from, to := httpx.FirstRange(c.Request.Header.Get("Range"))
	r, err := s.fileStore.OpenInodeAt(c.Request.Context(), ino, from, to)
	if err != nil {
		return object.WithOp(err, "read", "", "")
	}
	defer r.Close()
	if err := s.authorizeOpened(c, r.Inode()); err != nil {
		return err
	}
	if q.Has("version") {
		want, err := strconv.ParseUint(q.Get("version"), 10, 64)
		if err != nil {
			return object.Errorf(object.KindInvalid, "version=%q is not a number", q.Get("version"))
		}
		if got := r.Inode().Version; got != want {
			return object.Errorf(object.KindPrecondition, "the content has version %d, not %d", got, want)
		}
	}
	hintChunks(c, r, from)
	return s.serve(c, r)
}

// seek is GET /fs/inodes/:inode/seek?offset=[&block=][&hole].
func (s fileAPI) seek(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	q, err := query(c)
	if err != nil {
		return err
	}
	offset, block, err := seekParams(q)
	if err != nil {
		return err
	}
	at, err := s.fileStore.Seek(c.Request.Context(), ino, offset, block, q.Has("hole"))
	if err != nil {
		return object.WithOp(err, "seek", "", "")
	}
	return s.writeJSON(c, http.StatusOK, api.Place{Offset: at})
}

func seekParams(q url.Values) (offset, block int64, err error) {
	if offset, err = httpx.IntParam(q, "offset", 0, 0, object.MaxFileSize); err == nil {
		block, err = httpx.IntParam(q, "block", 1, 1, object.MaxFileSize)
	}
	return offset, block, err
}
