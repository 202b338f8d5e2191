package snapshots

import (
	"math"
	"net/http"
	"net/url"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// treeKey is where gin's context has the snapshot that the request reads.
const treeKey = "bucketdb.snapshot"

// versionPath makes a route under a snapshot read a version of its key, which may be noncurrent.
const versionPath = "/versions/:version"

// tree opens the snapshot in the request's path, once. With ?id=, any other snapshot is KindStale.
func (s *Service) tree(c *gin.Context) (*replication.SnapshotTree, error) {
	if t, ok := c.Get(treeKey); ok {
		return t.(*replication.SnapshotTree), nil
	}
	bucket, name, err := bucketAndSnapshot(c)
	if err != nil {
		return nil, err
	}
	t, err := s.Node.OpenSnapshot(c.Request.Context(), bucket, name)
	if id, pinned := c.GetQuery("id"); pinned {
		err = snapview.CheckID(t, err, bucket, name, id)
	}
	if err == nil {
		t = t.AtVersion(c.Param("version"))
		c.Set(treeKey, t)
	}
	return t, err
}

// Restate makes the request of a route that reads a snapshot's files name their original keys.
func (s *Service) Restate(c *gin.Context, path string, r *policy.Request) {
	key := r.Query.Get("key")
	switch strings.TrimPrefix(strings.TrimPrefix(path, snapshotRoute), versionPath) {
	case "/inode": // the handler authorizes the key that it finds
		r.Action = ""
	case "/entries":
		r.Alias = aliasOf(c, key)
		r.DenyOnly, r.Query = false, url.Values{"prefix": {key}, "delimiter": {"/"}, "max-keys": r.Query["max-keys"]}
	case "/diff": // the handler authorizes the other snapshot
		r.Alias = aliasOf(c, r.Query.Get("prefix"))
	case "/content", "/seek":
		r.Key, r.Alias = key, aliasOf(c, key)
		r.Action, r.Version = readAction(c)
		r.DenyOnly = r.Version != ""
		r.Tags = func() ([]byte, error) {
			t, err := s.tree(c)
			if object.IsKind(err, object.KindStale) { // for the handler to report
				return nil, nil
			} else if err != nil {
				return nil, err
			}
			return guard.TagsOf(t.Inode(c.Request.Context(), key))
		}
	}
}

// readAction returns the S3 action of a request that reads a file, and its version ID or "".
func readAction(c *gin.Context) (action, version string) {
	if version = c.Param("version"); version != "" {
		return "s3:GetObjectVersion", version
	}
	return "s3:GetObject", ""
}

// aliasOf returns the virtual key of an object in the snapshot that the request's path names.
func aliasOf(c *gin.Context, key string) string {
	_, name, _ := bucketAndSnapshot(c) // the handler reports a malformed name
	return snapview.Key(name, key)
}

// getInode is GET /buckets/:bucket/snapshots/:snapshot/inode?key=[&name=][&content=].
func (s *Service) getInode(c *gin.Context, t *replication.SnapshotTree) error {
	ctx, q := c.Request.Context(), c.Request.URL.Query()
	limit, err := httpx.IntParam(q, "content", 0, 1, math.MaxInt64)
	if err != nil {
		return err
	}
	key := q.Get("key")
	if q.Has("name") {
		if err := httpx.CheckEntryName(q.Get("name")); err != nil {
			return err
		}
		if key != "" && !strings.HasSuffix(key, "/") {
			return object.Errorf(object.KindInvalid, `with name, key is a directory's: end it with "/"`)
		}
		key += q.Get("name") + "/"
	}
	n, missing := t.Inode(ctx, key)
	if q.Has("name") && object.IsKind(missing, object.KindNotFound) {
		key = strings.TrimSuffix(key, "/")
		n, missing = t.Inode(ctx, key)
	}
	get := policy.Request{Bucket: t.Snapshot().Bucket, Key: key, Alias: aliasOf(c, key),
		Tags: func() ([]byte, error) { return guard.TagsOf(n, nil) }}
	get.Action, get.Version = readAction(c)
	if err := s.Guard.Permit(c, auth.Read, get); err != nil {
		return err
	}
	if missing != nil {
		return missing
	}
	if all, err := s.Guard.Everywhere(c, auth.Read); err != nil {
		return err
	} else if !all {
		n = scope.WithoutInternals(n)
	}
	var content *replication.Reader
	if n.Type == object.TypeRegular && n.Size > 0 && n.Size <= min(limit, wire.MaxSmallRead) {
		if r, err := t.Open(ctx, key); err == nil { // else the client gets the error when it reads
			defer r.Close()
			content = r
		}
	}
	return wire.WriteInode(c, s.IO, api.Inode{Inode: n}, content)
}

// readDir is GET /buckets/:bucket/snapshots/:snapshot/entries?key=&cursor=&limit=.
func (s *Service) readDir(c *gin.Context, t *replication.SnapshotTree) error {
	q := c.Request.URL.Query()
	limit, err := wire.DirLimit(c, q)
	if err != nil {
		return err
	}
	entries, next, err := wire.FitDirPage(limit, func(limit int) ([]object.DirEntry, string, error) {
		return t.ReadDir(c.Request.Context(), q.Get("key"), q.Get("cursor"), limit)
	})
	if err != nil {
		return err
	}
	objects := make([]replication.Object, len(entries))
	for i, e := range entries {
		if objects[i] = (replication.Object{Key: q.Get("key") + e.Name, Inode: e.Attr}); e.Type == object.TypeDirectory {
			objects[i].Key += "/"
		}
	}
	refused, err := s.Guard.PermitSnapshotReads(c, t.Snapshot().Bucket, objects, func(i int) string { return aliasOf(c, objects[i].Key) })
	if err != nil {
		return err
	}
	out := api.DirPage{Entries: make([]api.DirEntry, len(entries)), Cursor: api.Name(next)}
	for i, e := range entries {
		attr := api.Inode{Inode: wire.ListedInode(e.Attr)}.Record()
		if attr != nil && refused[i] != nil {
			attr.SHA256, attr.ContentType, attr.Target, attr.Mode, attr.UID, attr.GID = nil, "", "", 0, 0, 0
		}
		// A concealed record is not plain, so a client requests the rest, and is refused.
		out.Entries[i] = api.DirEntry{Name: api.Name(e.Name), ID: api.ID(e.Inode), Type: api.Type(e.Type), Attr: attr,
			Plain: attr != nil && len(e.Attr.Xattrs) == 0 && refused[i] == nil}
	}
	return s.IO.WriteRecords(c, http.StatusOK, out)
}

// readContent is GET /buckets/:bucket/snapshots/:snapshot/content?key=, with Range.
func (s *Service) readContent(c *gin.Context, t *replication.SnapshotTree) error {
	r, err := t.Open(c.Request.Context(), c.Query("key"))
	if err != nil {
		return err
	}
	defer r.Close()
	return wire.ServeContent(c, r)
}

// seek is GET /buckets/:bucket/snapshots/:snapshot/seek?key=&offset=[&block=][&hole].
func (s *Service) seek(c *gin.Context, t *replication.SnapshotTree) error {
	q := c.Request.URL.Query()
	offset, block, err := wire.SeekParams(q)
	if err != nil {
		return err
	}
	at, err := t.Seek(c.Request.Context(), q.Get("key"), offset, block, q.Has("hole"))
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Place{Offset: at})
}
