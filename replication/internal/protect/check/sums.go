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
	Part object.PartitionID
	ID   object.ChunkID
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

func (h hasher) references(f chunkAt) uint64 { return h.sum('r', uint64(f.Part), f.ID) }

func (h hasher) sum(use byte, n uint64, id object.ChunkID) uint64 {
	b := append(append(make([]byte, 0, 48), h.Seed[:]...), use)
	return xxhash.Sum64(id.AppendBinary(binary.BigEndian.AppendUint64(b, n)))
}

// sums balances the counts of many IDs, grouped by position. A recorded count adds its key's weight
// that many times, and each counted item subtracts it once, modulo 2^64. A sum is zero if all its
// counts are right. If one is off by n, the sum is zero by chance once in 2^64 / (the largest power
// of two that divides n), at worst once in 2^33.
type sums struct {
	Shift   int
	Values  words
	Suspect words // bitmap: inspect regardless of the sum
	Unnamed words // bitmap: suspect if the store has no garbage
}

func newSums(n int) *sums { return &sums{Shift: 64 - bits.Len(uint(n-1))} }

func (s *sums) len() uint64 { return 1 << (64 - s.Shift) }

func (s *sums) add(pos, weight uint64, times int) {
	*s.Values.at(pos >> s.Shift) += weight * uint64(times)
}

// merge adds the sums of other partitions.
func (s *sums) merge(other *sums) {
	for i, value := range other.Values.nonzero() {
		*s.Values.at(i) += value
	}
	s.Suspect.or(&other.Suspect)
	s.Unnamed.or(&other.Unnamed)
}

// markSuspects marks the sums that need a closer look, and drops the values.
func (s *sums) markSuspects(garbage, all bool) {
	for b := range s.Values.nonzero() {
		s.Suspect.setBit(b)
	}
	if !garbage {
		s.Suspect.or(&s.Unnamed)
	}
	for b := uint64(0); all && b < s.len(); b++ {
		s.Suspect.setBit(b)
	}
	s.Values, s.Unnamed = words{}, words{}
}

// narrow clears the suspects that another round has cleared.
func (s *sums) narrow(round *sums) {
	for i := range s.Suspect.nonzero() {
		*s.Suspect.at(i) &= round.Suspect.get(i)
	}
}

func (s *sums) countSuspects() (n int) {
	for _, word := range s.Suspect.nonzero() {
		n += bits.OnesCount64(word)
	}
	return n
}

// isSuspect reports whether the IDs at a position need a detail walk.
func (s *sums) isSuspect(pos uint64) bool { return s.Suspect.hasBit(pos >> s.Shift) }

// next returns the first suspect position at or after from.
func (s *sums) next(from uint64) (pos uint64, found bool) {
	for b := from >> s.Shift; b < 64*s.Suspect.len(); b++ {
		if s.Suspect.hasBit(b) {
			return max(from, b<<s.Shift), true
		}
	}
	return 0, false
}
