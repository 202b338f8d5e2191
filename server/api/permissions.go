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
	Name     Name     `json:"name"`
	Actions  []string `json:"actions"`
	ReadOnly bool     `json:"read_only,omitempty"` // it is the target of a mirror
}

// Permissions returns what the caller may do in the cluster and in a bucket. The bucket is omitted if it does
// not exist, or if the caller may do nothing in it.
func (c *Client) Permissions(ctx context.Context, bucket string) (p Permissions, err error) {
	return c.permissions(ctx, url.Values{"bucket": {bucket}})
}

// KeyPermissions is Permissions for one key, which need not exist. A key that ends in a slash stands for the
// keys below it, of which it is enough that one allows an action.
func (c *Client) KeyPermissions(ctx context.Context, bucket, key string) (Permissions, error) {
	return c.permissions(ctx, url.Values{"bucket": {bucket}, "key": {key}})
}

func (c *Client) permissions(ctx context.Context, query url.Values) (p Permissions, err error) {
	k := &call{op: "get permissions", bucket: query.Get("bucket"), method: "GET", path: "/permissions", query: query}
	err = c.doJSON(ctx, k, &p)
	return p, err
}
