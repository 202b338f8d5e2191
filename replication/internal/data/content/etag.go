package content

import (
	"context"
	"crypto/md5"
	"encoding/hex"
	"io"
)

// MaxHashed is the largest write whose MD5 is computed: a mount sends no more in one request.
const MaxHashed = 4 << 20

// WithMD5 wraps the body of a write that could be a whole file, and returns a function that yields its
// MD5 once it has been read. For an empty or large body the function yields "".
func (store *Store) WithMD5(ctx context.Context, body io.Reader, size int64) (io.Reader, func() string) {
	if size <= 0 || size > MaxHashed || !store.Coord.Unified(ctx) {
		return body, func() string { return "" }
	}
	h := md5.New()
	return unhashed(io.TeeReader(body, h)), func() string { return hex.EncodeToString(h.Sum(nil)) }
}
