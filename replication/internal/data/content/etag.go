package content

import (
	"bytes"
	"encoding/hex"
	"io"
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/digest"
)

// MaxHashed is the largest write whose MD5 is computed: a mount sends no more in one request.
const MaxHashed = 4 << 20

// minHashedApart is the size from which a body in memory is hashed while its chunks are written and synced.
const minHashedApart = 256 << 10

// WithMD5 wraps the body of a write that could be a whole file, and returns a function that yields its
// MD5 once it has been read. For an empty or large body the function yields "". A body in memory is in use
// until the function has returned.
func WithMD5(body io.Reader, size int64) (io.Reader, func() string) {
	if size <= 0 || size > MaxHashed {
		return body, func() string { return "" }
	}
	return HashMD5(body)
}

// HashMD5 is WithMD5 for a body of any size.
func HashMD5(body io.Reader) (io.Reader, func() string) {
	h, d := digest.NewMD5(), describe(body)
	var hashing sync.WaitGroup
	if inMemory, ok := d.Reader.(*bytes.Reader); ok && inMemory.Len() >= minHashedApart {
		again := *inMemory
		hashing.Go(func() { _, _ = again.WriteTo(h) }) // a hash never fails
	} else {
		d.Reader = io.TeeReader(d.Reader, h)
	}
	return d, func() string {
		hashing.Wait()
		return hex.EncodeToString(h.Sum(nil))
	}
}
