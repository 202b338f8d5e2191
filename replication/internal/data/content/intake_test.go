package content

import (
	"bytes"
	"crypto/sha256"
	"io"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An in-place write must fit in one log entry, however scarce memory is.
func TestShortChunksStillFitOneEntry(t *testing.T) {
	t.Parallel()
	store := &Store{Deps: Deps{ChunkSize: 1 << 20}}
	limit := namespace.MaxExtents * store.ChunkSize
	for _, c := range []struct {
		size, max int64
		cut       int
		want      bool
	}{
		{10 << 20, limit, 200, true},
		{10 << 20, limit, 246, false},
		{-1, limit, 0, true},
		{-1, limit, 128, false},
		{limit, limit, 0, false},
		{10 << 30, 20 << 30, 255, true},
	} {
		in := newIntake(store, &Received{}, nil, nil, c.size, c.max)
		in.batch = make([]*object.Extent, c.cut)
		if got := in.mayCutShort(); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// The hash of a body's only chunk is also the body's, even if the reader has not reported the end.
func TestBodyOfOneChunkIsHashedOnce(t *testing.T) {
	t.Parallel()
	for size, wantSecondHash := range map[int64]bool{pieceSize: false, pieceSize + 1: true, -1: true} {
		in := &intake{rc: &Received{}, described: &described{}, size: size, total: pieceSize, pending: [][]byte{make([]byte, pieceSize)}}
		in.hashPending(false)
		if got := in.bodyHash != nil; got != wantSecondHash {
			t.Errorf("declared size %d: second hash %v, want %v", size, got, wantSecondHash)
		}
	}
}

func TestInlineBodyIsHashedOnlyIfNeeded(t *testing.T) {
	t.Parallel()
	data := []byte("small")
	r, computed, given := bytes.NewReader(data), sha256.Sum256(data), [sha256.Size]byte{1}
	for name, c := range map[string]struct {
		body io.Reader
		want []byte
	}{
		"plain":    {r, computed[:]},
		"unsummed": {Unsummed(r, func() []byte { return given[:] }), computed[:]},
		"verified": {Verified(r, given), given[:]},
		"unhashed": {Unhashed(r), nil},
	} {
		if got := describe(c.body).inlineSum(data); !bytes.Equal(got, c.want) {
			t.Errorf("%s: got %x, want %x", name, got, c.want)
		}
	}
}
