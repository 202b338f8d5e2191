package recount

import (
	"cmp"
	"context"
	"encoding/binary"
	"hash/crc32"
	"hash/maphash"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// buckets and the two functions below give progress.Next its meaning, so they are part of the format.
	buckets = 1 << 19
	// defaultRows bounds the IDs that one walk measures, at about 200 bytes each.
	defaultRows = 1 << 18
)

func bucketOfInode(id object.InodeID) int {
	return int(crc32.ChecksumIEEE(binary.BigEndian.AppendUint64(nil, uint64(id))) % buckets)
}

func bucketOfChunk(id object.ChunkID) int {
	return int(crc32.ChecksumIEEE(id.AppendBinary(make([]byte, 0, object.ChunkIDSize))) % buckets)
}

func (svc *Service) rows() int { return cmp.Or(svc.Rows, defaultRows) }

// Suspect is a bucket in which a count differs from its references.
type Suspect struct {
	bucket  int
	records int // at least the number of its IDs
}

// Suspects are in the order of their buckets.
type Suspects []Suspect

// Survey compares all counts with their references at one instant. On a store that has lost nothing,
// it finds no suspect, whatever the clients do.
func (svc *Service) Survey(ctx context.Context) (Suspects, error) {
	c, err := svc.takeCut(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	t := newTally()
	link := func(id object.InodeID, n int, _ object.InodeID) {
		t.add(bucketOfInode(id), maphash.Comparable(t.seed, id), n)
	}
	reference := func(id object.ChunkID, n int) { t.add(bucketOfChunk(id), maphash.Comparable(t.seed, id), n) }
	err = c.takeCensus(ctx, namespace.Census{
		Inode: func(id object.InodeID, links uint32, _ bool) { link(id, -int(links), 0) },
		Chunk: func(c namespace.ChunkRef, refs uint32) { reference(c.ID, -int(refs)) },
		Link:  link, Reference: reference, Extent: func(namespace.ChunkRef) {},
	})
	if err != nil {
		return nil, err
	}
	return t.suspects(), nil
}

// tally has a weighted sum for each bucket, in which terms that belong together cancel.
type tally struct {
	seed    maphash.Seed // of the weights
	sums    []uint64
	records []uint32
}

func newTally() *tally {
	return &tally{maphash.MakeSeed(), make([]uint64, buckets), make([]uint32, buckets)}
}

func (t *tally) add(bucket int, weight uint64, n int) {
	t.sums[bucket] += (weight | 1) * uint64(n)
	t.records[bucket]++
}

func (t *tally) suspects() (found Suspects) {
	for bucket, sum := range t.sums {
		if sum != 0 {
			found = append(found, Suspect{bucket, int(t.records[bucket])})
		}
	}
	return found
}

// slices divides the suspect buckets from one on into runs of up to so many rows, or of one bucket.
func (ss Suspects) slices(from, rows int) (runs [][]int) {
	free := 0
	for _, s := range ss {
		if s.bucket < from {
			continue
		}
		if len(runs) == 0 || s.records > free {
			runs, free = append(runs, nil), rows
		}
		runs[len(runs)-1], free = append(runs[len(runs)-1], s.bucket), free-s.records
	}
	return runs
}
