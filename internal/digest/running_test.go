package digest

import (
	"crypto/sha256"
	"slices"
	"testing"
)

func TestRunningHashKnowsItsMarkAndItsEnd(t *testing.T) {
	body := []byte("0123456789")
	for piece := 1; piece <= len(body); piece++ {
		for mark := range len(body) + 2 {
			r := NewRunning()
			r.Mark(int64(mark))
			for p := range slices.Chunk(body, piece) {
				r.Write(p)
			}
			for length := range len(body) + 1 {
				sum, ok := r.Prefix(int64(length))
				if ok != (length == mark || length == len(body)) || ok && sum != sha256.Sum256(body[:length]) {
					t.Errorf("pieces of %d, marked at %d: the first %d bytes have %x, %v", piece, mark, length, sum, ok)
				}
			}
		}
	}
}
