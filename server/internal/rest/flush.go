package rest

import (
	"context"
	"strconv"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// withMount adds the mount that sends a request to its context, and the condition of its flush. A client that
// names another's mount gains nothing: it could overwrite the same bytes afterwards.
func withMount(ctx context.Context, c *gin.Context) (context.Context, error) {
	if text := c.GetHeader(api.HeaderMount); text != "" {
		mount, err := strconv.ParseUint(text, 16, 64)
		if err != nil {
			return nil, object.Errorf(object.KindInvalid, "%s must have up to 16 hexadecimal digits", api.HeaderMount)
		}
		ctx = replication.WithMount(ctx, mount)
	}
	text := c.GetHeader(api.HeaderFlush)
	if text == "" {
		return ctx, nil
	}
	in, err := api.ParseFlush(text)
	if err != nil {
		return nil, err
	}
	f := replication.Flush{Seen: in.Seen, Permissions: in.Permissions}
	f.Inode, err = Inode(c)
	if err != nil {
		return nil, object.Errorf(object.KindInvalid, "%s applies only to a change by inode number", api.HeaderFlush)
	}
	for _, r := range in.Ranges {
		f.Bytes = append(f.Bytes, [2]int64{r.Offset, r.Offset + r.Length})
	}
	return replication.WithFlush(ctx, f), nil
}
