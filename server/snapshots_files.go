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

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// treeKey is where gin's context has the snapshot that the request reads.
const treeKey = "bucketdb.snapshot"

// tree opens the snapshot in the request's path, once. With ?id=, any other snapshot is KindStale.
func (s snapshotAPI) tree(c *gin.Context) (*replication.SnapshotTree, error) {
	if t, ok := c.Get(treeKey); ok {
		return t.(*replication.SnapshotTree), nil
	}
	bucket, name, err := bucketAndSnapshot(c)
	if err != nil {
		return nil, err
	}
	t, err := s.snapshotStore.OpenSnapshot(c.Request.Context(), bucket, name)
	if text, pinned := c.GetQuery("id"); pinned {
		id, bad := strconv.ParseUint(text, 10, 64)
		switch {
		case bad != nil:
			return nil, object.Errorf(object.KindInvalid, "id=%q is not a snapshot's ID", text)
		case err == nil && t.Snapshot().ID != id, object.IsKind(err, object.KindNotFound), object.IsKind(err, object.KindBucketNotFound):
			return nil, object.Errorf(object.KindStale, "snapshot %q of bucket %s was deleted", name, bucket)
		}
	}
	if err == nil {
		c.Set(treeKey, t)
	}
	return t, err
}

// restate makes the request of a route that reads a snapshot's files name their original keys.
func (s snapshotAPI) restate(c *gin.Context, path string, r *policy.Request) {
	key := r.Query.Get("key")
	switch strings.TrimPrefix(path, snapshotRoute) {
	case "/inode": // the handler authorizes the key that it finds
		r.Action = ""
	case "/entries":
		r.Alias = aliasOf(c, key)
		r.DenyOnly, r.Query = false, url.Values{"prefix": {key}, "delimiter": {"/"}, "max-keys": r.Query["max-keys"]}
	case "/diff": // the handler authorizes the other snapshot
		r.Alias = aliasOf(c, r.Query.Get("prefix"))
	case "/content", "/seek":
		r.Action, r.Key, r.Alias, r.DenyOnly = "s3:GetObject", key, aliasOf(c, key), false
		r.Tags = func() ([]byte, error) {
			t, err := s.tree(c)
			if object.IsKind(err, object.KindStale) { // for the handler to report
				return nil, nil
			} else if err != nil {
				return nil, err
			}
			return tagsOf(t.Inode(c.Request.Context(), key))
		}
	}
}

// aliasOf returns the virtual key of an object in the snapshot that the request's path names.
func aliasOf(c *gin.Context, key string) string {
	_, name, _ := bucketAndSnapshot(c) // the handler reports a malformed name
	return snapview.Key(name, key)
}

func tagsOf(n *object.Inode, err error) ([]byte, error) {
	if n == nil {
		return nil, err
	}
	return n.Xattrs[tagsAttribute], err
}

// unreadable returns, for each object, why the caller may not read it, or nil. Conditions see the
// tags of these inodes, not those that their keys have now. alias returns an object's virtual key.
func (s snapshotAPI) unreadable(c *gin.Context, bucket string, objects []replication.Object, alias func(i int) string) ([]error, error) {
	if !s.opts.RequireAuth {
		return make([]error, len(objects)), nil
	}
	get := policy.Request{Action: "s3:GetObject", Bucket: bucket, HTTP: c.Request, REST: true}
	return s.authority.PermitAll(c.Request.Context(), s.caller(c), auth.Read, get, len(objects), func(i int, r *policy.Request) {
		r.Key, r.Alias = objects[i].Key, alias(i)
		r.Tags = func() ([]byte, error) { return tagsOf(objects[i].Inode, nil) }
	})
}

// getInode is GET /buckets/:bucket/snapshots/:snapshot/inode?key=[&name=][&content=].
func (s snapshotAPI) getInode(c *gin.Context) error {
	t, err := s.tree(c)
	if err != nil {
		return err
	}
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
	get := policy.Request{Action: "s3:GetObject", Bucket: t.Snapshot().Bucket, Key: key, Alias: aliasOf(c, key),
		Tags: func() ([]byte, error) { return tagsOf(n, nil) }}
	if err := s.permit(c, auth.Read, get); err != nil {
		return err
	}
	if missing != nil {
		return missing
	}
	if s.opts.RequireAuth {
		if all, err := s.authority.Everywhere(ctx, s.caller(c), auth.Read); err != nil {
			return err
		} else if !all {
			n = withoutInternals(n)
		}
	}
	record, err := json.Marshal(api.Inode{Inode: n})
	if err != nil {
		return err
	}
	if n.Type != object.TypeRegular || n.Size == 0 || n.Size > min(limit, maxSmallRead) {
		return s.sendJSON(c, http.StatusOK, record)
	}
	body := bytes.NewBuffer(append(make([]byte, 0, len(record)+int(n.Size)), record...))
	r, err := t.Open(ctx, key)
	if err == nil {
		defer r.Close()
		err = r.WriteRange(ctx, body, 0, n.Size)
	}
	if err != nil { // the client gets the error when it reads the content
		return s.sendJSON(c, http.StatusOK, record)
	}
	return fileAPI(s).writeRecordAnd(c, len(record), body.Bytes())
}

// readDir is GET /buckets/:bucket/snapshots/:snapshot/entries?key=&cursor=&limit=.
func (s snapshotAPI) readDir(c *gin.Context) error {
	t, err := s.tree(c)
	if err != nil {
		return err
	}
	q := c.Request.URL.Query()
	limit, err := httpx.IntParam(q, "limit", defaultDirLimit, 1, math.MaxInt32)
	if err != nil {
		return err
	}
	var (
		entries []object.DirEntry
		next    string
	)
	err = bounded(int(min(limit, replication.MaxListLimit)), func(limit int) (count, bytes int, err error) {
		entries, next, err = t.ReadDir(c.Request.Context(), q.Get("key"), q.Get("cursor"), limit)
		return len(entries), entryBytes(entries), err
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
	refused, err := s.unreadable(c, t.Snapshot().Bucket, objects, func(i int) string { return aliasOf(c, objects[i].Key) })
	if err != nil {
		return err
	}
	out := api.DirPage{Entries: make([]api.DirEntry, len(entries)), Cursor: api.Name(next)}
	for i, e := range entries {
		attr := api.Inode{Inode: listed(e.Attr)}.Record()
		if attr != nil && refused[i] != nil {
			attr.SHA256, attr.ContentType, attr.Target, attr.Mode, attr.UID, attr.GID = nil, "", "", 0, 0, 0
		}
		// A concealed record is not plain, so a client that wants all of it asks, and is refused.
		out.Entries[i] = api.DirEntry{Name: api.Name(e.Name), ID: api.ID(e.Inode), Type: api.Type(e.Type), Attr: attr,
			Plain: attr != nil && len(e.Attr.Xattrs) == 0 && refused[i] == nil}
	}
	return s.writePage(c, out)
}

// readContent is GET /buckets/:bucket/snapshots/:snapshot/content?key=, with Range.
func (s snapshotAPI) readContent(c *gin.Context) error {
	t, err := s.tree(c)
	if err != nil {
		return err
	}
	r, err := t.Open(c.Request.Context(), c.Query("key"))
	if err != nil {
		return err
	}
	defer r.Close()
	return s.serve(c, r)
}

// seek is GET /buckets/:bucket/snapshots/:snapshot/seek?key=&offset=[&block=][&hole].
func (s snapshotAPI) seek(c *gin.Context) error {
	t, err := s.tree(c)
	if err != nil {
		return err
	}
	q := c.Request.URL.Query()
	offset, block, err := seekParams(q)
	if err != nil {
		return err
	}
	at, err := t.Seek(c.Request.Context(), q.Get("key"), offset, block, q.Has("hole"))
	if err != nil {
		return err
	}
	return s.writeJSON(c, http.StatusOK, api.Place{Offset: at})
}
