package api

import (
	"context"
	"net/http"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// HeaderAllowPairs lets a change by key create a directory with the name of a symbolic link, or of a file
// that a mount has made. Mounts then show that file under an alias.
const HeaderAllowPairs = "Allow-Pairs"

type pairsKey struct{}

// WithPairs makes requests with ctx send HeaderAllowPairs. It is for a copy of a bucket, which may have such
// pairs already.
func WithPairs(ctx context.Context) context.Context { return context.WithValue(ctx, pairsKey{}, true) }

func setPairs(ctx context.Context, h http.Header) {
	if ctx.Value(pairsKey{}) != nil {
		h.Set(HeaderAllowPairs, "true")
	}
}

// KeepDir makes a directory remain when its last object is deleted. That adds a key to listings, so
// it needs the write role. Nodes of 0.5.0 answer with KindNotFound.
func (c *Client) KeepDir(ctx context.Context, dir object.InodeID) error {
	return c.doJSON(ctx, &call{op: "keep", method: "POST", path: "/fs/dirs/" + dir.String() + "/keep", mutation: true}, nil)
}
