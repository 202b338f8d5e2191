package api

import (
	"context"
	"net/url"
)

// Permissions is the response to GET /permissions. It predicts what the caller may do; the OpenAPI document
// explains each action.
type Permissions struct {
	Actions []string            `json:"actions"`
	Buckets []BucketPermissions `json:"buckets"`
}

// BucketPermissions is the part of Permissions that is about one bucket.
type BucketPermissions struct {
	Name    Name     `json:"name"`
	Actions []string `json:"actions"`
}

// Permissions returns what the caller may do in the cluster and in a bucket. The bucket is omitted if it does
// not exist, or if the caller may do nothing in it.
func (c *Client) Permissions(ctx context.Context, bucket string) (p Permissions, err error) {
	k := &call{op: "get permissions", bucket: bucket, method: "GET", path: "/permissions", query: url.Values{"bucket": {bucket}}, since: standbyRelease}
	err = c.doJSON(ctx, k, &p)
	return p, err
}
