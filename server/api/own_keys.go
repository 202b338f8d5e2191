package api

import "context"

// OwnKeys is the response to GET /keys.
type OwnKeys struct {
	Keys []AccessKey `json:"keys"` // empty for temporary credentials
	// Current is the one of them with which the request was made.
	Current   string `json:"current,omitempty"`
	MayRotate bool   `json:"may_rotate"`
	// Refusal says why the caller may not rotate them.
	Refusal string `json:"refusal,omitempty"`
}

// KeyRotation is the body of POST /keys/{key}/rotation.
type KeyRotation struct {
	// AccessKey and SecretKey are the new key, as NewCredentials makes one.
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	// CurrentSecret is the secret of the key with which the request is made. A bearer token and a login
	// of the dashboard expire, so they alone must not be enough to get a permanent key.
	CurrentSecret string `json:"current_secret"`
}

// OwnKeys returns the caller's access keys, and whether it may rotate them.
func (c *Client) OwnKeys(ctx context.Context) (k OwnKeys, err error) {
	return k, c.doJSON(ctx, &call{op: "own keys", method: "GET", path: "/keys"}, &k)
}

// RotateOwnKey atomically replaces one of the caller's access keys. Store the new key first: if the
// response is lost, the call fails although the old key may be gone.
func (c *Client) RotateOwnKey(ctx context.Context, id string, r KeyRotation) error {
	return c.change(ctx, &call{op: "rotate key", method: "POST", path: "/keys/" + EscapeKey(id) + "/rotation"}, r)
}
