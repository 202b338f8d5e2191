package chunks

import (
	"bytes"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func FuzzRanges(f *testing.F) {
	s := &rangeSums{epoch: 7}
	s.add(object.ChunkID{Owner: 1, Ordinal: 3})
	f.Add(s.encode())
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decodeRanges(b); err == nil && !bytes.Equal(s.encode(), b) {
			t.Fatalf("%x became %+v", b, s)
		}
	})
}
