package api

import (
	"bytes"
	"context"
	"net/http"
)

func policyCall(op, method, bucket string) *call {
	return &call{op: op, bucket: bucket, method: method, path: "/buckets/" + EscapeKey(bucket) + "/policy", mutation: method != http.MethodGet}
}

// Policy returns a bucket's policy as it was written, or KindNoAttr if it has none.
func (c *Client) Policy(ctx context.Context, bucket string) (document []byte, err error) {
	k := policyCall("get policy", http.MethodGet, bucket)
	k.consume = func(resp *http.Response) (err error) {
		document, err = readAnswer(resp)
		return err
	}
	_, err = c.do(ctx, k)
	return document, err
}

// SetPolicy replaces a bucket's policy with a JSON document in S3's policy language.
func (c *Client) SetPolicy(ctx context.Context, bucket string, document []byte) error {
	k := policyCall("set policy", http.MethodPut, bucket)
	k.body, k.size = bytes.NewReader(document), int64(len(document))
	k.set("Content-Type", "application/json")
	return c.doJSON(ctx, k, nil)
}

// DeletePolicy removes a bucket's policy, if it has one.
func (c *Client) DeletePolicy(ctx context.Context, bucket string) error {
	return c.doJSON(ctx, policyCall("delete policy", http.MethodDelete, bucket), nil)
}
