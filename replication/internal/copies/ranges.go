package copies

import (
	"context"
	"slices"
	"sync"
)

// Range is a part of a chunk, and the buffer that it fills.
type Range struct {
	Chunk  Chunk
	Offset int64
	Dst    []byte
}

// part is the share of a Range that lies in one copy or shard.
type part struct {
	Range
	index int  // of the whole Range
	want  want // what its node is asked for
}

// This node's own ranges are read in up to localBatches goroutines, so that its disks have a queue.
const localBatches, minLocalBatch = 8, 8

// ReadRanges is ReadAt for several ranges, with one request to each node that it reads from. If
// err is not nil, it is the error of ranges[failed], and only the ranges before that are filled.
// It may buffer as many bytes as the ranges have.
func (s *Store) ReadRanges(ctx context.Context, ranges []Range) (failed int, err error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.tasks.Done()
	var mu sync.Mutex // guards the results
	read := func(node string, parts []part) {
		if node != s.o.Self && len(parts) > 1 {
			parts = parts[s.readBatch(ctx, node, parts):]
		}
		for _, p := range parts {
			if _, why := s.ReadAt(ctx, p.Chunk, p.Offset, p.Dst); why != nil {
				mu.Lock()
				defer mu.Unlock()
				if err == nil || p.index < failed {
					failed, err = p.index, why
				}
				return
			}
		}
	}
	var others sync.WaitGroup
	byNode := s.partsByNode(ranges)
	for node, parts := range byNode {
		if node != s.o.Self {
			for batch := range slices.Chunk(parts, maxBatch) {
				others.Go(func() { read(node, batch) })
			}
		}
	}
	local := byNode[s.o.Self]
	for size := max(minLocalBatch, len(local)/localBatches+1); len(local) > size; local = local[size:] {
		batch := local[:size]
		others.Go(func() { read(s.o.Self, batch) })
	}
	read(s.o.Self, local)
	others.Wait()
	return failed, err
}

// partsByNode assigns each part to the node that ReadAt would ask first. What has no such node goes
// to this one, where ReadAt rebuilds it or explains why it cannot be read.
func (s *Store) partsByNode(ranges []Range) map[string][]part {
	byNode := map[string][]part{}
	for i, r := range ranges {
		c := r.Chunk
		place, err := s.locate(c.ID, c.Scheme)
		if err != nil || r.Offset < 0 || r.Offset+int64(len(r.Dst)) > c.Length {
			byNode[s.o.Self] = append(byNode[s.o.Self], part{Range: r, index: i})
			continue
		}
		for size := c.keptLength(); len(r.Dst) > 0; {
			w := want{chunk: c, shard: int(r.Offset / size), off: r.Offset % size}
			w.len = min(int64(len(r.Dst)), size-w.off)
			node, spots := s.o.Self, place.spots
			if c.Scheme.Coded() {
				spots = place.of(w.shard)
			}
			if len(spots) > 0 {
				node = s.order(spots)[0].node
			}
			byNode[node] = append(byNode[node], part{Range{c, r.Offset, r.Dst[:w.len]}, i, w})
			r.Offset, r.Dst = r.Offset+w.len, r.Dst[w.len:]
		}
	}
	return byNode
}

// readBatch reads parts from a node in one request, and returns how many of them it has filled. If
// the node fails or is slow, single reads go on from where it stopped.
func (s *Store) readBatch(ctx context.Context, node string, parts []part) (filled int) {
	wants, size := make([]want, len(parts)), 0
	for i, p := range parts {
		wants[i], size = p.want, size+len(p.Dst)
	}
	s.speed.begun()
	k := newSink(make([]byte, size))
	s.race(ctx, []source{ // the caller's single reads explain a failure
		{node, func(ctx context.Context, _ int, k *sink) error { return s.askBatch(ctx, node, wants, k) }},
		{"", func(ctx context.Context, _ int, k *sink) error { return s.readSingly(ctx, wants, k) }},
	}, k)
	n, _ := k.have()
	for got := k.dst[:n]; filled < len(parts) && len(got) >= len(parts[filled].Dst); filled++ {
		got = got[copy(parts[filled].Dst, got):]
	}
	return filled
}

// readSingly delivers the ranges that k lacks, each from whichever node has it.
func (s *Store) readSingly(ctx context.Context, wants []want, k *sink) error {
	at := 0
	for _, w := range wants {
		if n, _ := k.have(); n < at+int(w.len) {
			b := make([]byte, w.len)
			if _, err := s.ReadAt(ctx, w.chunk, int64(w.shard)*w.chunk.keptLength()+w.off, b); err != nil {
				return err
			}
			if !k.put(at, b) {
				break
			}
		}
		at += int(w.len)
	}
	return nil
}
