package content

import (
	"bytes"
	"crypto/sha256"
	"io"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/digest"
)

// described is a body, with what its sender knows of it. That spares the node a second pass over its bytes.
type described struct {
	io.Reader
	inMemory bool            // reading never blocks
	running  *digest.Running // nil unless the sender hashes it
	sum      func() []byte   // as for Unsummed; nil if the node must find the body's SHA-256
	verified bool            // sum is certain once the whole body has arrived
	unused   bool            // nothing needs the body's SHA-256, however small it is
	// If source is not nil, the body has its bytes from offset on.
	source *Reader
	offset int64
}

// describe returns a copy of a body's description.
func describe(r io.Reader) *described {
	switch r := r.(type) {
	case *described:
		return new(*r)
	case *bytes.Buffer, *bytes.Reader, *strings.Reader:
		return &described{Reader: r, inMemory: true}
	}
	return &described{Reader: r, running: digest.Of(r)}
}

func noSum() []byte { return nil }

// Unsummed wraps a body so that its SHA-256 is not computed, unless it has only one chunk. sum is
// called at the end of the body and returns the hash if the caller knows it, or nil. Do not use it
// for parts of a multipart upload, whose ETag derives from the hash.
func Unsummed(r io.Reader, sum func() []byte) io.Reader {
	d := describe(r)
	d.sum, d.verified = sum, false
	return d
}

// Unhashed wraps a body whose SHA-256 nothing uses, such as that of a write in place.
func Unhashed(r io.Reader) io.Reader {
	d := describe(r)
	if d.unused = true; d.sum == nil {
		d.sum = noSum
	}
	return d
}

// Verified wraps a body whose reader fails before its last bytes unless they have the given SHA-256.
// A body of one chunk then needs no hashing at all. With a wrong hash, its chunk would be corrupt.
func Verified(r io.Reader, sum [sha256.Size]byte) io.Reader {
	d := describe(r)
	d.sum, d.verified = func() []byte { return sum[:] }, true
	return d
}

// inlineSum returns the SHA-256 of data, which is all that the body has yielded, unless that is unused.
func (d *described) inlineSum(data []byte) []byte {
	if d.verified || d.unused {
		return d.sum()
	}
	sum, ok := d.running.Prefix(int64(len(data)))
	if !ok {
		sum = digest.SHA256(data)
	}
	return sum[:]
}
