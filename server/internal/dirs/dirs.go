// Package dirs serves the entries of directories by inode ID, as mounts address them.
package dirs

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/records"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	AllEntries(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error)
	ChangedDir(ctx context.Context, dir object.InodeID, names ...string) (*object.Inode, error)
	Create(ctx context.Context, dir object.InodeID, name string, node replication.NewNode, exclusive bool) (*object.Inode, bool, error)
	CreateWith(ctx context.Context, dir object.InodeID, name string, node replication.NewNode, body io.Reader, o replication.WriteOptions) (*object.Inode, error)
	EarlierFiles(ctx context.Context, dir object.InodeID, after string, limit int) (list []object.DirEntry, next string, err error)
	EarlierVersion(ctx context.Context, dir object.InodeID, name, id string) (*object.Inode, error)
	EarlierVersions(ctx context.Context, dir object.InodeID, name, after string, limit int) (list []object.DirEntry, next string, err error)
	GetAttr(ctx context.Context, ino object.InodeID) (i *object.Inode, err error)
	Link(ctx context.Context, ino, dir object.InodeID, name string) (*object.Inode, error)
	Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error)
	MountEntries(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error)
	Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f replication.RenameFlags) error
	Rmdir(ctx context.Context, dir object.InodeID, name string) error
	Snap(ctx context.Context, ino, dir object.InodeID, name string) error
	SnapLocked(ctx context.Context, ino, dir object.InodeID, name string) error
	Tmpfile(ctx context.Context, session object.ClientID, dir object.InodeID, node replication.NewNode, linkable bool) (*object.Inode, error)
	Unlink(ctx context.Context, dir object.InodeID, name string) error
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node    Node
	IO      *rest.IO
	Guard   *guard.Guard
	Scope   *scope.Guard
	Keys    snapview.Keys
	Records records.Builder
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/fs/dirs/:inode/entries", rest.Counted, rest.Read|rest.Scoped|rest.AtRoot, rest.With(rest.Inode, s.readDir))
	handle("GET", "/fs/dirs/:inode/versions", rest.Counted, rest.Read|rest.Scoped, rest.With(rest.Inode, s.listNoncurrent))
	handle("GET", "/fs/dirs/:inode/entry", rest.Counted, rest.Read|rest.Scoped|rest.AtRoot, rest.With(rest.ParseEntry, s.lookup))
	handle("POST", "/fs/dirs/:inode/entry", rest.Counted, rest.Write|rest.Scoped, rest.With(s.newEntry, s.create))
	handle("PUT", "/fs/dirs/:inode/entry", rest.Counted, rest.Write|rest.Scoped, rest.With(s.newEntry, s.createWith))
	handle("DELETE", "/fs/dirs/:inode/entry", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.ParseEntry, s.unlink))
	handle("POST", "/fs/dirs/:inode/tmpfile", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.tmpfile))
	handle("POST", "/fs/dirs/:inode/link", rest.Counted, rest.Write|rest.Scoped, rest.With(s.newEntry, s.link))
	handle("POST", "/fs/dirs/:inode/snap", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.saveVersion))
	handle("POST", "/fs/dirs/:inode/rename", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.rename))
	handle("POST", "/fs/dirs/:inode/whiteout", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.whiteout))
}

// lookup is GET /fs/dirs/:inode/entry?name=.
func (s *Service) lookup(c *gin.Context, e rest.Entry) error {
	if scope.IsRestrictedRoot(c, e.Dir) {
		return s.lookupBucket(c, e.Name)
	}
	ctx, err := rest.HolderContext(c)
	if err != nil {
		return err
	}
	n, err := s.Node.Lookup(ctx, e.Dir, e.Name)
	scope.MarkFound(c, n)
	return s.Records.Write(c, n, err, "lookup", e.Name)
}

// lookupBucket is lookup in the root directory, for a caller who may read only some buckets.
func (s *Service) lookupBucket(c *gin.Context, name string) error {
	b, err := s.Scope.BucketByName(c, name)
	if err != nil {
		return err
	}
	n, err := s.Node.GetAttr(c.Request.Context(), b.Root)
	scope.MarkFound(c, n)
	return s.Records.Write(c, n, err, "lookup", name)
}

// readDir is GET /fs/dirs/:inode/entries?cursor=&limit=[&plus|&all].
func (s *Service) readDir(c *gin.Context, dir object.InodeID) error {
	q := rest.Query(c)
	limit, err := wire.DirLimit(c, q)
	if err != nil {
		return err
	}
	if scope.IsRestrictedRoot(c, dir) {
		return s.readRoot(c, q, limit)
	}
	ctx, err := rest.HolderContext(c)
	if err != nil {
		return err
	}
	entries, next, err := wire.FitDirPage(limit, func(limit int) ([]object.DirEntry, string, error) {
		if q.Has("all") {
			return s.Node.AllEntries(ctx, dir, q.Get("cursor"), limit)
		}
		return s.Node.MountEntries(ctx, dir, q.Get("cursor"), limit, q.Has("plus"))
	})
	if err != nil {
		return object.WithOp(err, "readdir", "", "")
	}
	return s.writeEntries(c, entries, next)
}

// readRoot lists the readable buckets as the root directory.
func (s *Service) readRoot(c *gin.Context, q url.Values, limit int) error {
	buckets, err := s.Scope.ReadableBuckets(c)
	if err != nil {
		return err
	}
	var entries []object.DirEntry
	next := ""
	for _, b := range buckets {
		if b.Name <= strings.TrimSuffix(q.Get("cursor"), "/") {
			continue
		}
		if len(entries) == limit {
			next = entries[limit-1].Name
			break
		}
		e := object.DirEntry{Dentry: object.Dentry{Name: b.Name, Inode: b.Root, Type: object.TypeDirectory}}
		if q.Has("plus") {
			e.Attr, err = s.Node.GetAttr(c.Request.Context(), b.Root)
			if object.IsKind(err, object.KindStale) {
				continue // deleted concurrently
			}
			if err != nil {
				return err
			}
		}
		entries = append(entries, e)
	}
	return s.writeEntries(c, entries, next)
}

// writeEntries responds with a page of a directory.
func (s *Service) writeEntries(c *gin.Context, entries []object.DirEntry, next string) error {
	out := api.DirPage{Entries: make([]api.DirEntry, len(entries)), Cursor: api.Name(next)}
	for i, e := range entries {
		scope.MarkFound(c, e.Attr)
		out.Entries[i] = api.DirEntry{Name: api.Name(e.Name), ID: api.ID(e.Inode), Type: api.Type(e.Type), Attr: s.Records.Of(c, wire.ListedInode(e.Attr)).Record(),
			Plain: e.Attr != nil && len(e.Attr.Xattrs) == 0}
	}
	return s.IO.WriteRecords(c, http.StatusOK, out)
}

// listNoncurrent is GET /fs/dirs/:inode/versions?cursor=&limit=[&name=[&version=]].
func (s *Service) listNoncurrent(c *gin.Context, dir object.InodeID) error {
	q := rest.Query(c)
	limit, err := wire.DirLimit(c, q)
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
		entries, next, err = s.Node.EarlierFiles(ctx, dir, cursor, min(limit, maxVersionedFiles))
	case q.Has("version"):
		var n *object.Inode
		if n, err = s.Node.EarlierVersion(ctx, dir, name, q.Get("version")); err == nil {
			entries = []object.DirEntry{{Dentry: object.Dentry{Name: q.Get("version"), Inode: n.ID, Type: n.Type}, Attr: n}}
		}
	default:
		entries, next, err = wire.FitDirPage(limit, func(limit int) ([]object.DirEntry, string, error) {
			return s.Node.EarlierVersions(ctx, dir, name, cursor, limit)
		})
	}
	if err != nil {
		return object.WithOp(err, "earlier versions", "", name)
	}
	return s.writeEntries(c, entries, next)
}

// maxVersionedFiles bounds a page of files with noncurrent versions, because each is read.
const maxVersionedFiles = 100
