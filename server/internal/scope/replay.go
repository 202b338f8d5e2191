package scope

import (
	"cmp"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Replaying wraps the authorization and the handler of a route with rest.Replayed. A directory that is gone
// cannot be authorized, so it reports the success of an earlier attempt itself. That response has no
// records, and is the same for a directory that is hidden. guard is called only once a node is attached.
func Replaying(x *rest.IO, guard func() *Guard, h rest.Handler) rest.Handler {
	return func(c *gin.Context) error {
		refusal := h(c)
		if !object.IsKind(refusal, object.KindStale) || stateOf(c) == nil {
			return refusal
		}
		ctx, err := rest.Unconditional(c)
		if err != nil {
			return refusal
		}
		if done, err := guard().Node.Happened(ctx); !done {
			return cmp.Or(err, refusal)
		}
		if c.Request.URL.Query().Has("parent") {
			return x.WriteJSON(c, http.StatusOK, api.Removed{})
		}
		return x.NoContent(c, nil)
	}
}
