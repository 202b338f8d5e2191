package copies

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// locateAll is locate with the former holders that are still members. They count for no quorum.
func (s *Store) locateAll(id object.ChunkID, scheme Scheme) (place, error) {
	p, err := s.locate(id, scheme)
	for _, sp := range p.former {
		if s.isMember(sp.node) {
			p.spots = append(p.spots, sp)
		}
	}
	return p, err
}

func (s *Store) isMember(node string) bool { return s.o.Known == nil || s.o.Known(node) }

// isAbsent reports whether another node is gone or removed.
func (s *Store) isAbsent(node string) bool {
	return node != s.o.Self && s.o.Counts != nil && !s.o.Counts(node)
}

// isFormer reports whether the spot is that of a former holder.
func (sp spot) isFormer() bool { return !sp.now && !sp.next }

// skips reports whether a spot gets no requests, because it is that of a former holder which is gone.
func (s *Store) skips(sp spot) bool { return sp.isFormer() && s.isAbsent(sp.node) }

// Awaited counts the present and former holders of a chunk that are gone, but may return.
func (s *Store) Awaited(c Chunk) (nodes int, err error) {
	p, err := s.locateAll(c.ID, c.Scheme)
	for _, sp := range p.spots {
		if s.isAbsent(sp.node) && s.isMember(sp.node) {
			nodes++
		}
	}
	return nodes, err
}

// Unrecoverable reports whether the nodes that are neither gone nor removed have too little of a
// chunk to rebuild it. It reads only headers. A node that does not respond counts as having its part.
func (s *Store) Unrecoverable(ctx context.Context, c Chunk) bool {
	list, err := s.Look(ctx, c, func(node string) bool { return !s.isAbsent(node) })
	var shards []int
	for _, h := range list {
		if !gone(h.Err) && !slices.Contains(shards, h.Shard) {
			shards = append(shards, h.Shard)
		}
	}
	return err == nil && len(shards) < c.Scheme.Data && !s.Obtainable(ctx, c)
}
