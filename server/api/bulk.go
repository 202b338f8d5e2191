package api

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MaxListed is how many items one DeleteListed may have.
const MaxListed = 1000

// Listed is an object or a version, as a listing has shown it.
type Listed struct {
	Key   Name `json:"key"`
	Inode ID   `json:"inode"`
	// Version is the ID of a noncurrent version or a delete marker, or "" for the current object.
	Version string `json:"version,omitempty"`
}

// BulkDeletion is the body of POST /buckets/BUCKET/delete.
type BulkDeletion struct {
	Items []Listed `json:"items"`
}

// BulkResult is the response to a BulkDeletion.
type BulkResult struct {
	// Left has the indexes of the items that the request has not deleted, in order.
	Left []int `json:"left"`
}

// DeleteListed deletes objects as Delete does, and noncurrent versions permanently, at a fraction of
// the cost. No version becomes current. It returns the items that it has left, for any reason: they
// may be refused, gone, replaced, or just unable to share a commit. Pass those to Delete or
// DeleteVersion.
func (c *Client) DeleteListed(ctx context.Context, bucket string, items []Listed) (left []Listed, _ error) {
	k, err := (&call{op: "delete", bucket: bucket, method: "POST", path: "/buckets/" + EscapeKey(bucket) + "/delete", slow: true}).withJSON(BulkDeletion{items})
	if err != nil {
		return nil, err
	}
	var result BulkResult
	if err := c.doJSON(ctx, k, &result); err != nil {
		return nil, err
	}
	for _, i := range result.Left {
		if i < 0 || i >= len(items) {
			return nil, k.fail(object.Errorf(object.KindInternal, "the server's response names item %d of %d; is a proxy changing it?", i, len(items)))
		}
		left = append(left, items[i])
	}
	return left, nil
}
