package digest

import (
	"crypto/sha256"
	"hash"
	"io"
	"sync"
)

// Running is the SHA-256 of a body that is being read. On its way it passes that of each prefix, such as the
// body's first chunk. It is safe for concurrent use.
type Running struct {
	mu      sync.Mutex // guards the fields below
	hash    hash.Hash
	written int64
	mark    int64
	marked  []byte // the sum at mark, once it is passed
}

// NewRunning returns the hash of an empty body.
func NewRunning() *Running { return &Running{hash: NewSHA256()} }

// Mark has the sum of a prefix kept, unless more has been written.
func (r *Running) Mark(length int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mark, r.marked = length, nil
}

func (r *Running) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rest := p
	if before := r.mark - r.written; 0 <= before && before < int64(len(p)) {
		r.hash.Write(p[:before])
		r.marked, rest = r.hash.Sum(nil), p[before:]
	}
	r.hash.Write(rest)
	r.written += int64(len(p))
	return len(p), nil
}

// Sum appends the sum of all that has been written.
func (r *Running) Sum(b []byte) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hash.Sum(b)
}

// Prefix returns the sum of the first bytes if those are marked, or are all that has been written. r may be nil.
func (r *Running) Prefix(length int64) (sum [sha256.Size]byte, ok bool) {
	if r == nil {
		return sum, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case length == r.written:
		return [sha256.Size]byte(r.hash.Sum(nil)), true
	case length == r.mark && r.marked != nil:
		return [sha256.Size]byte(r.marked), true
	}
	return sum, false
}

// Summer is the part of hash.Hash that a Running has too.
type Summer interface {
	io.Writer
	Sum([]byte) []byte
}

type carrier struct {
	io.Reader
	running *Running
}

// Carry attaches a hash, or nil, to a body. Reading the body must write its bytes, and no others, to the hash.
func Carry(body io.Reader, r *Running) io.Reader {
	if r == nil {
		return body
	}
	return carrier{body, r}
}

// Of returns what Carry has attached to a body, or nil.
func Of(body io.Reader) *Running {
	c, _ := body.(carrier)
	return c.running
}
