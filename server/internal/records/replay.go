package records

import (
	"cmp"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// replay is how a route responds with a stored result.
type replay struct {
	status int
	// body is nil for a response without a record.
	body func(c *gin.Context, n api.Inode, r *replication.StoredResult) any
	// made is the type of an inode of which the result has only the ID.
	made object.FileType
}

// replays has the routes by inode ID that store a result. A batch replays itself, because it may be applied in part.
var replays = map[string]replay{
	"POST /fs/dirs/:inode/entry":       {http.StatusCreated, asCreated, object.TypeDirectory},
	"PUT /fs/dirs/:inode/entry":        {status: http.StatusCreated, body: asRecord},
	"PUT /fs/dirs/:inode/delegation":   {http.StatusCreated, asDelegated, object.TypeDirectory},
	"POST /fs/dirs/:inode/link":        {http.StatusCreated, asRecord, object.TypeRegular},
	"DELETE /fs/dirs/:inode/entry":     {},
	"POST /fs/dirs/:inode/rename":      {},
	"POST /fs/dirs/:inode/whiteout":    {},
	"PATCH /fs/inodes/:inode":          {status: http.StatusOK, body: asRecord},
	"PUT /fs/inodes/:inode/content":    {status: http.StatusOK, body: asWritten},
	"PATCH /fs/inodes/:inode/content":  {status: http.StatusOK, body: asRanges},
	"DELETE /fs/inodes/:inode/content": {status: http.StatusOK, body: asRecord},
	"POST /fs/inodes/:inode/copy":      {status: http.StatusOK, body: asCopied},
	"POST /fs/inodes/:inode/draft":     {status: http.StatusCreated, body: asRecord},
	"POST /fs/inodes/:inode/publish":   {status: http.StatusOK, body: asRecord},
	"PUT /fs/inodes/:inode/xattr":      {},
	"DELETE /fs/inodes/:inode/xattr":   {},
}

func asRecord(_ *gin.Context, n api.Inode, _ *replication.StoredResult) any { return n }

func asCreated(_ *gin.Context, n api.Inode, _ *replication.StoredResult) any {
	return api.Created{Inode: n, Created: true}
}

func asDelegated(_ *gin.Context, n api.Inode, _ *replication.StoredResult) any {
	return api.DelegatedCreated{Attr: n.Record()}
}

func asWritten(_ *gin.Context, n api.Inode, r *replication.StoredResult) any {
	return api.Written{Inode: n, Offset: r.Offset}
}

func asCopied(_ *gin.Context, n api.Inode, r *replication.StoredResult) any {
	return api.Written{Inode: n, Offset: r.Offset, Length: r.Length}
}

func asRanges(c *gin.Context, n api.Inode, _ *replication.StoredResult) any {
	q, out := rest.Query(c), api.Written{Inode: n}
	ranges, _ := api.ParseRanges(q.Get("ranges")) // the first attempt has had valid ones
	for i, r := range ranges {
		if i == 0 {
			out.Offset = r.Offset
		}
		if !q.Has("holes") {
			out.Length += r.Length
		}
	}
	return out
}

// Replaying wraps the authorization and the handler of a route. An inode that is gone or has left a
// restricted caller's buckets cannot be authorized, so it reports the success of an earlier attempt itself.
// parts is called only once a node is attached.
func Replaying(method, path string, parts func() (Builder, *scope.Guard), h rest.Handler) rest.Handler {
	how, ok := replays[method+" "+path]
	if !ok {
		return h
	}
	return func(c *gin.Context) error {
		refusal := h(c)
		if !object.IsKind(refusal, object.KindStale) || !scope.IsRestricted(c) {
			return refusal
		}
		b, guard := parts()
		r, err := guard.Replay(c)
		switch {
		case r == nil:
			return cmp.Or(err, refusal)
		case how.body == nil && rest.Query(c).Has("parent"):
			return b.IO.WriteJSON(c, http.StatusOK, api.Removed{})
		case how.body == nil:
			return b.IO.NoContent(c, nil)
		}
		n, err := how.inode(c, guard, r)
		if n == nil && err == nil || scope.IsForbidden(err) {
			return refusal
		} else if err != nil {
			return err
		}
		return b.IO.WriteJSON(c, how.status, how.body(c, b.Of(c, n), r))
	}
}

// inode returns the record for the response, or nil if the result is that of another kind of request.
func (how replay) inode(c *gin.Context, guard *scope.Guard, r *replication.StoredResult) (*object.Inode, error) {
	if r.Inode != nil {
		return r.Inode, guard.AllowStored(c, r.Inode)
	}
	if r.Made == 0 || how.made == 0 {
		return nil, nil
	}
	n, err := guard.Current(c, r.Made)
	if n == nil && err == nil {
		n = &object.Inode{ID: r.Made, Type: how.made, Mode: 0o755}
		scope.MarkGone(c, n)
	}
	return n, err
}
