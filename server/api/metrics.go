package api

import (
	"context"
	"io"
)

// Metrics returns the metrics of the node that responds, in Prometheus' text format. The caller
// closes the reader.
func (c *Client) Metrics(ctx context.Context) (io.ReadCloser, error) {
	resp, err := c.do(ctx, &call{op: "metrics", method: "GET", path: "/metrics"})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
