package server

import (
	"net/http"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listVersions is GET /buckets/:bucket/versions.
func (s objectAPI) listVersions(c *gin.Context) error {
	name, q, after, limit, err := page(c)
	if err != nil {
		return err
	}
	o := replication.VersionOptions{Prefix: q.Get("prefix"), Delimiter: q.Get("delimiter")}
	o.After, o.AfterID, _ = strings.Cut(after, "\x00") // no key has one
	var list replication.VersionPage
	err = bounded(limit, func(limit int) (count, bytes int, err error) {
		o.Limit = limit
		list, err = s.objectStore.Versions(c.Request.Context(), name, o)
		for _, v := range list.Versions {
			bytes += perEntry + len(v.Key) + object.AttributeBytes(nil, v.Inode.Meta)
		}
		return len(list.Versions) + len(list.Prefixes), bytes, err
	})
	if err != nil {
		return object.WithOp(err, "list versions", name, "")
	}
	objects := make([]api.Object, len(list.Versions))
	for i, v := range list.Versions {
		objects[i] = api.ObjectOf(name, v.Key, v.Inode)
	}
	if err := s.hide(c, name, "", objects); err != nil {
		return object.WithOp(err, "list versions", name, "")
	}
	out := api.VersionList{Versions: make([]api.Version, len(list.Versions)), Prefixes: make([]api.Name, len(list.Prefixes))}
	for i, v := range list.Versions {
		out.Versions[i] = api.Version{Object: objects[i], ID: v.ID, Latest: v.Latest, Marker: v.Marker}
		if v.Marker {
			out.Versions[i].Object = api.Object{Bucket: api.Name(name), Key: api.Name(v.Key), Modified: objects[i].Modified, Inode: objects[i].Inode}
		}
	}
	for i, p := range list.Prefixes {
		out.Prefixes[i] = api.Name(p)
	}
	if list.Next != "" {
		out.Cursor = encodeCursor(list.Next + "\x00" + list.NextID)
	}
	return s.writeJSON(c, http.StatusOK, out)
}

// deleteVersion is DELETE /objects/:bucket/*key?version=.
func (s objectAPI) deleteVersion(c *gin.Context, bucket, key, id string) error {
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	if _, err := s.objectStore.DeleteVersion(ctx, bucket, key, id); err != nil {
		return err
	}
	return s.noContent(c)
}

// noMarker tells a delete marker that somebody wants to read as nothing, which is what it stands for.
func noMarker(err error) error {
	if object.IsKind(err, object.KindNotSupported) {
		return object.Errorf(object.KindNotFound, "this version is a delete marker")
	}
	return err
}

// snap is POST /fs/dirs/:inode/snap.
func (s fileAPI) snap(c *gin.Context) error {
	dir, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.Snap](c, s.Server)
	if err != nil {
		return err
	}
	if err := s.authorizePair(c, dir, object.InodeID(in.Inode)); err != nil {
		return err
	}
	if err := s.fileStore.Snap(ctx, object.InodeID(in.Inode), dir, string(in.Name)); err != nil {
		return object.WithOp(err, "snap", "", string(in.Name))
	}
	return s.noContent(c)
}

// earlierVersions is GET /fs/dirs/:inode/versions?cursor=&limit=[&name=[&version=]].
func (s objectAPI) earlierVersions(c *gin.Context) error {
	dir, q, limit, err := pageOfDir(c)
	if err != nil {
		return err
	}
	name, cursor := q.Get("name"), q.Get("cursor")
	if name != "" {
		if err := httpx.CheckEntryName(name); err != nil {
			return err
		}
	}
	var (
		ctx     = c.Request.Context()
		entries []object.DirEntry
		next    string
	)
	switch {
	case name == "":
		entries, next, err = s.fileStore.EarlierFiles(ctx, dir, cursor, int(min(limit, maxEarlierFiles)))
	case q.Has("version"):
		var n *object.Inode
		if n, err = s.fileStore.EarlierVersion(ctx, dir, name, q.Get("version")); err == nil {
			entries = []object.DirEntry{{Dentry: object.Dentry{Name: q.Get("version"), Inode: n.ID, Type: n.Type}, Attr: n}}
		}
	default:
		err = bounded(int(min(limit, replication.MaxListLimit)), func(limit int) (count, bytes int, err error) {
			entries, next, err = s.fileStore.EarlierVersions(ctx, dir, name, cursor, limit)
			return len(entries), entryBytes(entries), err
		})
	}
	if err != nil {
		return object.WithOp(err, "earlier versions", "", name)
	}
	return fileAPI(s).dirPage(c, entries, next)
}

// maxEarlierFiles bounds a page of files with earlier versions: each is looked at.
const maxEarlierFiles = 100

// shown is a record as a mount gets it: with whether the file's bucket keeps versions, or tells a webhook of changes.
func (s fileAPI) shown(c *gin.Context, n *object.Inode) api.Inode {
	n = s.redact(c, n)
	if n == nil || !s.bucketStore.Keeps(n) && !s.clusterAdmin.Watches(n) {
		return api.Inode{Inode: n}
	}
	told := *n // the engine's record stays as it is
	told.Keeps = true
	return api.Inode{Inode: &told}
}
