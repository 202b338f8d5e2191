package check

import (
	"encoding/binary"
	"iter"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const pageWords = 256

// words is an array of numbers, or a bitmap. It allocates and encodes only what is not zero, so that
// the sums of a small partition cost little.
type words struct{ pages []*[pageWords]uint64 }

// len returns an index from which on all words are zero.
func (w *words) len() uint64 { return uint64(len(w.pages)) * pageWords }

func (w *words) get(i uint64) uint64 {
	if i >= w.len() || w.pages[i/pageWords] == nil {
		return 0
	}
	return w.pages[i/pageWords][i%pageWords]
}

func (w *words) at(i uint64) *uint64 {
	page := int(i / pageWords)
	if page >= len(w.pages) {
		w.pages = append(w.pages, make([]*[pageWords]uint64, page+1-len(w.pages))...)
	}
	if w.pages[page] == nil {
		w.pages[page] = new([pageWords]uint64)
	}
	return &w.pages[page][i%pageWords]
}

// nonzero yields the words that are not zero, in the order of their indexes.
func (w *words) nonzero() iter.Seq2[uint64, uint64] {
	return func(yield func(uint64, uint64) bool) {
		for p, page := range w.pages {
			for i := 0; page != nil && i < pageWords; i++ {
				if page[i] != 0 && !yield(uint64(p*pageWords+i), page[i]) {
					return
				}
			}
		}
	}
}

func (w *words) setBit(bit uint64) { *w.at(bit / 64) |= 1 << (bit % 64) }

func (w *words) hasBit(bit uint64) bool { return w.get(bit/64)>>(bit%64)&1 != 0 }

func (w *words) or(other *words) {
	for i, word := range other.nonzero() {
		*w.at(i) |= word
	}
}

// MarshalBinary writes each word that is not zero behind the distance from the one before.
func (w *words) MarshalBinary() (b []byte, _ error) {
	last := uint64(0)
	for i, word := range w.nonzero() {
		b, last = binary.BigEndian.AppendUint64(binary.AppendUvarint(b, i-last), word), i
	}
	return b, nil
}

// UnmarshalBinary reads what MarshalBinary wrote.
func (w *words) UnmarshalBinary(b []byte) error {
	w.pages = nil
	for i := uint64(0); len(b) > 0; {
		distance, n := binary.Uvarint(b)
		if n <= 0 || len(b) < n+8 || distance >= maxSums-i {
			return object.Errorf(object.KindCorrupt, "the sums of a check are malformed")
		}
		i += distance
		*w.at(i), b = binary.BigEndian.Uint64(b[n:]), b[n+8:]
	}
	return nil
}
