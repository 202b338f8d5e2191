package content

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// No node has the key of an SSE-C object, so a mirror reads and stores its bytes as they are.

// Ciphertext makes r return the stored bytes of an SSE-C object, and returns r. Call it before any read.
func Ciphertext(r *Reader) *Reader {
	r.undecrypted = true
	return r
}

// EachKeystream calls fn, in order, for the ranges within [off, end) of an SSE-C object that were encrypted
// in one piece. The cipher is that of a range's first byte.
func EachKeystream(ctx context.Context, r *Reader, off, end int64, fn func(off, length int64, c object.Cipher) error) error {
	return EachExtent(ctx, r, off, end, func(e object.Extent) error {
		if e.Cipher == nil || e.Cipher.Key != "" {
			return object.Errorf(object.KindCorrupt, "the bytes at offset %d of an SSE-C object lack their cipher", e.Offset)
		}
		c := *e.Cipher
		c.From += e.ChunkOffset
		return fn(e.Offset, e.Length, c)
	})
}

// Encrypted returns the Cipher of a body that is a range of such an object, and so is stored as it is. first
// is as from EachKeystream, and may be nil if there is no body.
func Encrypted(s *object.SSE, first *object.Cipher) *Cipher { return &Cipher{Record: s, given: first} }

// extentCipher returns the cipher of a new extent that begins at an offset of its body.
func (c *Cipher) extentCipher(off int64) *object.Cipher {
	if c.given == nil {
		return c.key.New()
	}
	next := *c.given
	next.From += off
	return &next
}

// encrypt encrypts the bytes of a new extent in place.
func (c *Cipher) encrypt(of *object.Cipher, pieces ...[]byte) {
	if c.given != nil {
		return
	}
	s := c.key.Stream(of, 0)
	for _, p := range pieces {
		s.Apply(p)
	}
}
