package chunk

import (
	"hash/maphash"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	doorkeeperBits = 1 << 23
	// doorkeeperRanges is how many ranges are remembered before all are forgotten. At most one new
	// range in 32 is then mistaken for a known one.
	doorkeeperRanges = doorkeeperBits / 32
)

// doorkeeper admits a range to the page cache at its second read, like that of TinyLFU. It is a Bloom
// filter with one hash, and safe for concurrent use. The zero value knows no range.
type doorkeeper struct {
	bits   [doorkeeperBits / 64]atomic.Uint64
	ranges atomic.Int64
}

var doorkeeperSeed = maphash.MakeSeed()

// admits records a read at an offset of a chunk, and reports whether there was one near it before.
func (k *doorkeeper) admits(id object.ChunkID, off int64) bool {
	type span struct {
		id    object.ChunkID
		index int64
	}
	at := maphash.Comparable(doorkeeperSeed, span{id, off / minDirectRead}) % doorkeeperBits
	if bit := uint64(1) << (at % 64); k.bits[at/64].Or(bit)&bit != 0 {
		return true
	}
	if k.ranges.Add(1)%doorkeeperRanges == 0 {
		for i := range k.bits {
			k.bits[i].Store(0)
		}
	}
	return false
}
