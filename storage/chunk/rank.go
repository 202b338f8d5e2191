package chunk

import (
	"cmp"
	"hash/fnv"
	"math"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// score orders the disks for an id: weighted rendezvous hashing (Schindelhauer and Schomaker 2005),
// lowest first. A disk's weight is its free space. So an empty disk among full ones gets more of the
// new chunks, and all become full together.
func (d *disk) score(id object.ChunkID) float64 {
	h := fnv.New64a()
	h.Write(id.AppendBinary(nil))
	h.Write([]byte(d.dir))
	x := h.Sum64()
	// FNV's high bits are weak; this is the finalizer of splitmix64.
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	x ^= x >> 31
	u := (float64(x>>11) + 0.5) / (1 << 53)
	return -math.Log(u) * float64(d.sharers.Load()) / float64(max(d.free.Load(), 1))
}

// rank is the disks in the order in which they are asked for id. Failed and draining ones come last.
func (s *Store) rank(id object.ChunkID) []*disk {
	return s.rankBy(id, func(*disk) int64 { return 0 })
}

// deepQueue is the number of puts in progress from which a disk leaves new ones to less busy disks.
const deepQueue = 4

// rankForPut is rank, but with busy disks after the others. Without that, a replaced disk would hold
// up its node's rebuild, since it has the most free space and no more seeks.
func (s *Store) rankForPut(id object.ChunkID) []*disk {
	return s.rankBy(id, func(d *disk) int64 { return d.puts.Load() / deepQueue })
}

func (s *Store) rankBy(id object.ChunkID, class func(*disk) int64) []*disk {
	list := s.disks()
	if len(list) == 1 {
		return list
	}
	type ranked struct {
		disk  *disk
		class int64
		score float64
	}
	order := make([]ranked, len(list))
	for i, d := range list {
		order[i] = ranked{d, class(d), d.score(id)}
		if !d.takesWrites() {
			order[i].class = math.MaxInt64
		}
	}
	slices.SortFunc(order, func(a, b ranked) int { return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(a.score, b.score)) })
	list = make([]*disk, len(order))
	for i, r := range order {
		list[i] = r.disk
	}
	return list
}
