package api

import (
	"context"
	"net/http"

	"github.com/skshohagmiah/bucketdb/server/internal/cborpage"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// doPage is doJSON for a directory listing. It asks for CBOR; older nodes respond with JSON.
func (c *Client) doPage(ctx context.Context, k *call, page any) error {
	k.set("Accept", cborpage.MediaType+", application/json")
	k.consume = func(resp *http.Response) error {
		raw, err := readAnswer(resp)
		if err != nil {
			return err
		}
		if resp.Header.Get("Content-Type") != cborpage.MediaType {
			return decodeAnswer(raw, page)
		}
		if err := cborpage.Unmarshal(raw, page); err != nil {
			return object.Errorf(object.KindInternal, "cannot parse the server's listing; is a proxy changing it? %w", err)
		}
		return nil
	}
	_, err := c.do(ctx, k)
	return err
}
