package api

import (
	"context"
	"net/http"

	"github.com/skshohagmiah/bucketdb/server/internal/cborpage"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// doRecords is doJSON for a listing or another document of Record.
func (c *Client) doRecords(ctx context.Context, k *call, out any) error {
	k.acceptRecords()
	k.consume = func(resp *http.Response) error { return readRecords(resp, out) }
	_, err := c.do(ctx, k)
	return err
}

// acceptRecords asks for CBOR. Most routes respond with JSON.
func (k *call) acceptRecords() { k.set("Accept", cborpage.MediaType+", application/json") }

func readRecords(resp *http.Response, out any) error {
	raw, err := readAnswer(resp)
	if err != nil {
		return err
	}
	if resp.Header.Get("Content-Type") != cborpage.MediaType {
		return decodeAnswer(raw, out)
	}
	if err := cborpage.Unmarshal(raw, out); err != nil {
		return object.Errorf(object.KindInternal, "cannot parse the server's response; is a proxy changing it? %w", err)
	}
	return nil
}
