package check

import (
	"encoding/binary"
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// seed is the random name of one pass.
type seed [16]byte

// hasher assigns positions to IDs and weights to counted keys, alike on every node. Each pass has a
// new seed, so IDs cannot be crafted to hide a problem.
type hasher struct{ Seed seed }

func newHasher() hasher { return hasher{seed(types.RandomID())} }

// chunkAt identifies one partition's references to a chunk.
type chunkAt struct {
	part object.PartitionID
	id   object.ChunkID
}

// nameKey identifies a count for an inode: its names of a given type, or its subdirectories.
type nameKey struct {
	id      object.InodeID
	typ     object.FileType
	subdirs bool
}

// inode returns an ID's position, which selects its sum and its detail walk.
func (h hasher) inode(id object.InodeID) uint64 { return h.sum('i', uint64(id), object.ChunkID{}) }

func (h hasher) chunk(id object.ChunkID) uint64 { return h.sum('c', 0, id) }

func (h hasher) name(f nameKey) uint64 {
	if f.subdirs {
		return h.sum('s', uint64(f.id), object.ChunkID{})
	}
	return h.sum('n', uint64(f.id), object.ChunkID{Ordinal: uint32(f.typ)})
}

func (h hasher) references(f chunkAt) uint64 { return h.sum('r', uint64(f.part), f.id) }

func (h hasher) sum(use byte, n uint64, id object.ChunkID) uint64 {
	b := append(append(make([]byte, 0, 48), h.Seed[:]...), use)
	return xxhash.Sum64(id.AppendBinary(binary.BigEndian.AppendUint64(b, n)))
}

// sums balances the counts of many IDs, grouped by position. A recorded count adds its key's weight
// that many times, and each counted item subtracts it once, modulo 2^64. A sum is zero if all its
// counts are right. If one is off by n, the sum is zero by chance once in 2^64 / (the largest power
// of two that divides n), at worst once in 2^33.
type sums struct {
	values  []uint64
	shift   int
	suspect []uint64 // bitmap: inspect regardless of the sum
	unnamed []uint64 // bitmap: suspect if the store has no garbage
}

func newSums(n int) *sums {
	words := (n + 63) / 64
	return &sums{values: make([]uint64, n), shift: 64 - bits.Len(uint(n-1)), suspect: make([]uint64, words),
		unnamed: make([]uint64, words)}
}

func (s *sums) add(pos, weight uint64, times int) { s.values[pos>>s.shift] += weight * uint64(times) }

func setBit(set []uint64, bucket uint64) { set[bucket/64] |= 1 << (bucket % 64) }

func hasBit(set []uint64, bucket uint64) bool {
	return set[bucket/64]>>(bucket%64)&1 != 0
}

// markSuspects marks the sums that need a detail walk.
func (s *sums) markSuspects(garbage, all bool) {
	for b := range uint64(len(s.values)) {
		if all || s.values[b] != 0 || !garbage && hasBit(s.unnamed, b) {
			setBit(s.suspect, b)
		}
	}
}

// isSuspect reports whether the IDs at a position need a detail walk.
func (s *sums) isSuspect(pos uint64) bool { return hasBit(s.suspect, pos>>s.shift) }

// next returns the first suspect position at or after from.
func (s *sums) next(from uint64) (pos uint64, found bool) {
	for b := from >> s.shift; b < uint64(len(s.values)); b++ {
		if hasBit(s.suspect, b) {
			return max(from, b<<s.shift), true
		}
	}
	return 0, false
}
