// Package history serves the routes by which a copy reads and writes all versions of a bucket.
package history

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const route = "/buckets/:bucket/history"

// Node is what these routes use of the node.
type Node interface {
	Bucket(ctx context.Context, name string) (replication.Bucket, error)
	History(ctx context.Context, bucket string, in, since *replication.SnapshotTree, o replication.HistoryOptions) (replication.HistoryPage, error)
	LocksOf(root object.InodeID) (locks bool, r replication.Retention)
	OpenSnapshot(ctx context.Context, bucket, name string) (*replication.SnapshotTree, error)
	PutVersion(ctx context.Context, bucket string, v replication.NewVersion, body io.Reader) (replication.HistoryEntry, error)
	RelockVersion(ctx context.Context, bucket, key, id string, retain *object.Retention, hold *bool) error
	SetVersionXattr(ctx context.Context, bucket, key, id, name string, value []byte) error
	VersioningOf(root object.InodeID) (enabled, ever bool)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node  Node
	IO    *rest.IO
	Guard *guard.Guard
	Keys  snapview.Keys
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", route, rest.Counted, rest.Read, s.read)
	handle("POST", route, rest.Counted, rest.Own, rest.With(rest.Bucket, s.put))
	handle("PATCH", route, rest.Counted, rest.Own, rest.With(rest.Bucket, s.change))
}

// read is GET /buckets/:bucket/history?snapshot=&snapshot_id=&since=&since_id=&prefix=&cursor=&limit=.
func (s *Service) read(c *gin.Context) error {
	bucket, q, cursor, limit, err := wire.BucketPage(c)
	if err != nil {
		return err
	}
	in, err := s.snapshot(c, bucket, q, "snapshot")
	if err != nil {
		return err
	}
	since, err := s.snapshot(c, bucket, q, "since")
	if err != nil {
		return err
	}
	page, err := s.Node.History(c.Request.Context(), bucket, in, since, replication.HistoryOptions{Prefix: q.Get("prefix"), Cursor: cursor, Limit: limit})
	if err != nil {
		return err
	}
	if err := s.permitVersions(c, bucket, q); err != nil { // after the read, since versioning may begin during it
		return err
	}
	refused, err := s.Guard.PermitHistory(c, bucket, q.Get("snapshot"), page.Entries)
	if err != nil {
		return err
	}
	redact, err := s.redactor(c, bucket)
	if err != nil {
		return err
	}
	out := api.HistoryPage{Entries: make([]api.HistoryEntry, len(page.Entries)), Cursor: wire.EncodeCursor(page.Next)}
	for i, e := range page.Entries {
		if refused[i] != nil {
			out.Entries[i] = api.HistoryEntry{Key: api.Name(e.Key), ID: e.ID, Noncurrent: e.Noncurrent, Unreadable: refused[i].Error()}
			continue
		}
		if e.Inode != nil {
			e.Inode = redact(e.Inode)
		}
		out.Entries[i] = entryOf(e)
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// permitVersions refuses a caller who may not list versions, unless the bucket has never had any. Its
// history is then a listing like any other.
func (s *Service) permitVersions(c *gin.Context, bucket string, q url.Values) error {
	refused := s.Guard.Permit(c, auth.Read, listing("s3:ListBucketVersions", bucket, q))
	if !object.IsKind(refused, object.KindPermission) {
		return refused
	}
	b, err := s.Node.Bucket(c.Request.Context(), bucket)
	if err != nil {
		return err
	}
	if _, ever := s.Node.VersioningOf(b.Root); ever {
		return refused
	}
	return nil
}

func listing(action, bucket string, q url.Values) policy.Request {
	return policy.Request{Action: action, Bucket: bucket, Query: url.Values{"prefix": q["prefix"], "max-keys": q["limit"]}}
}

// snapshot opens the snapshot that a parameter names, or returns nil. The caller must be allowed to list it.
func (s *Service) snapshot(c *gin.Context, bucket string, q url.Values, parameter string) (*replication.SnapshotTree, error) {
	list := listing("s3:ListBucket", bucket, q)
	name := q.Get(parameter)
	if name != "" {
		list.Alias = snapview.Key(name, q.Get("prefix"))
	}
	if err := s.Guard.Permit(c, auth.Read, list); err != nil || name == "" {
		return nil, err
	}
	t, err := s.Node.OpenSnapshot(c.Request.Context(), bucket, name)
	if !q.Has(parameter + "_id") {
		return t, err
	}
	return t, snapview.CheckID(t, err, bucket, name, q.Get(parameter+"_id"))
}

// redactor returns the function that removes what the caller cannot read in any other way: the settings
// in a bucket's root, and unless it owns the bucket, who else has access.
func (s *Service) redactor(c *gin.Context, bucket string) (func(*object.Inode) *object.Inode, error) {
	all, err := s.Guard.Everywhere(c, auth.Read)
	if err != nil || all {
		return func(n *object.Inode) *object.Inode { return n }, err
	}
	err = s.Guard.Allow(c, auth.Own, bucket)
	if err != nil && !object.IsKind(err, object.KindPermission) {
		return nil, err
	}
	owns := err == nil
	return func(n *object.Inode) *object.Inode {
		if n.Parent == object.RootInode {
			return scope.WithoutInternals(n)
		}
		n = new(*n)
		n.Xattrs, n.BucketHidden = maps.Clone(n.Xattrs), true
		maps.DeleteFunc(n.Xattrs, func(name string, _ []byte) bool { return !owns && isACL(name) })
		return n
	}, nil
}

func isACL(xattr string) bool { return strings.HasPrefix(xattr, policy.ListAttribute) }

func entryOf(e replication.HistoryEntry) api.HistoryEntry {
	out := api.HistoryEntry{Key: api.Name(e.Key), ID: e.ID, Noncurrent: e.Noncurrent, Marker: e.Marker, Node: api.Inode{Inode: e.Inode}}
	switch n := e.Inode; {
	case e.Dangling:
		out.Unreadable = "its inode is missing: run 'bucketdb cluster check' for details"
	case n == nil:
		out.Gone = !e.Marker
	default:
		out.Encrypted, out.CustomerKey, out.Edited = n.SSE != nil, n.SSE.Customer(), n.Previous != 0
		if l := n.Retain; l != nil {
			if out.LegalHold = l.Hold; l.Mode != object.NoRetention {
				out.Retention = &api.Retention{Mode: modeNames()[l.Mode], Until: time.Unix(0, l.Until).UTC()}
			}
		}
	}
	return out
}

// modeNames are the names of the modes of retention, by their numbers.
func modeNames() []string {
	return []string{object.NoRetention: "", object.Governance: "governance", object.Compliance: "compliance"}
}
