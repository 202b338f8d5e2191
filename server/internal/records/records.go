// Package records builds the inode records that mounts receive: redacted for the caller, and with
// the hints that a mount needs before it writes.
package records

import (
	"context"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what the package uses of the node.
type Node interface {
	ChangedDir(ctx context.Context, dir object.InodeID, names ...string) (*object.Inode, error)
	DiskRoom(ctx context.Context, ino *object.Inode) (left int64, few bool)
	GrantsQuota(bucket object.InodeID) bool
	Keeps(i *object.Inode) bool
	LimitsLinks(file *object.Inode) bool
	QuotaRoom(ctx context.Context, bucket object.InodeID) (left int64, few bool)
	Watches(i *object.Inode) bool
}

// Builder builds records. It is safe for concurrent use.
type Builder struct {
	Node Node
	IO   *rest.IO
}

// Of returns an inode as a mount gets it, marked if its bucket has versioning or a webhook.
func (b Builder) Of(c *gin.Context, n *object.Inode) api.Inode {
	n = scope.Redact(c, n)
	rest.NoteInode(c, n)
	if n == nil || !b.Node.Keeps(n) && !b.Node.Watches(n) {
		return api.Inode{Inode: n}
	}
	marked := *n // do not modify the engine's record
	marked.Keeps = true
	return api.Inode{Inode: &marked}
}

// Write responds with an inode's record, unless err is set.
func (b Builder) Write(c *gin.Context, n *object.Inode, err error, op, name string) error {
	if err != nil {
		return object.WithOp(err, op, "", name)
	}
	return b.IO.WriteRecords(c, http.StatusOK, b.Of(c, n).Record())
}

// Parent returns the record of a directory after a change of a name in it, which a kernel needs next. It is
// empty if the read fails: an implicit directory may have gone with the change.
func (b Builder) Parent(c *gin.Context, dir object.InodeID, name string) api.Inode {
	n, err := b.Node.ChangedDir(c.Request.Context(), dir, name)
	if err != nil {
		return api.Inode{}
	}
	return b.Of(c, wire.ListedInode(n))
}

// GrantBucket returns the bucket whose quota a write to an inode needs a grant of, or 0.
func (b Builder) GrantBucket(c *gin.Context, n *object.Inode) object.InodeID {
	if in := scope.ReservationBucket(c, n); b.Node.GrantsQuota(in) {
		return in
	}
	return 0
}

// WithSpace returns a record for a client that is about to write. It says where to reserve space,
// if that is low or the client takes grants of a quota.
func (b Builder) WithSpace(c *gin.Context, n *object.Inode) api.Inode {
	shown := b.Of(c, n)
	if shown.Inode == nil {
		return shown
	}
	out, ctx := *shown.Inode, c.Request.Context() // do not modify the engine's record
	if c.GetHeader(api.HeaderGrant) != "" {
		out.RoomIn = b.GrantBucket(c, n)
	}
	if in := scope.ReservationBucket(c, n); in != 0 && n.Type == object.TypeRegular {
		left, low := b.Node.DiskRoom(ctx, n)
		if out.RoomIn == 0 {
			if quota, few := b.Node.QuotaRoom(ctx, in); few && quota < left {
				left, low = quota, true
			}
		}
		if low {
			out.Room, out.RoomIn = &left, in
		}
	}
	out.WriteThrough = b.Node.LimitsLinks(n) && !scope.IsAuthorizedAtHome(c, n)
	return api.Inode{Inode: &out}
}

// Written is api.Written with a record, which encodes in one pass.
type Written struct {
	Attr   *api.Record `json:"attr"`
	Offset int64       `json:"offset"`
}

// Removed is the same for api.Removed.
type Removed struct {
	Parent *api.Record `json:"parent,omitzero"`
}
