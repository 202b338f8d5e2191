package content

import (
	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxGatheredExtent is the longest extent, in bytes, that shares a request with others. Beyond it
	// the bytes cost more than the request.
	maxGatheredExtent = readBufferSize / 2
	// maxGathered bounds the extents that are read together, and readBufferSize their bytes.
	maxGathered = 1024
)

// gathered is a run of small extents that are yet to be read.
type gathered struct {
	extents []object.Extent
	bytes   int64
}

// add sends an extent and the hole before it. It may hold back a small one, so that the whole run is
// read concurrently, with one request to each other node.
func (p *readPipe) add(e object.Extent, last bool) error {
	g := &p.gathered
	small := e.Length <= maxGatheredExtent
	if !small || len(g.extents) == maxGathered || g.bytes+e.Length > pieceSize && g.bytes+e.Length > min(readBufferSize, p.window()) {
		if err := p.flush(); err != nil {
			return err
		}
	}
	if len(g.extents) > 0 || small && !last && e.Data == nil {
		g.extents, g.bytes = append(g.extents, e), g.bytes+e.Length
		return nil
	}
	if err := p.advance(e.Offset, e.End()); err != nil {
		return err
	}
	return p.sendExtent(e)
}

// advance sends the hole up to from. The caller then sends the bytes up to to.
func (p *readPipe) advance(from, to int64) error {
	hole := from - p.sent
	p.sent = to
	return p.sendZeros(hole)
}

// flush reads and sends the extents that add held back.
func (p *readPipe) flush() error {
	extents, bytes := p.gathered.extents, p.gathered.bytes
	p.gathered = gathered{extents: extents[:0]}
	for len(extents) > 0 {
		b, err := p.borrow(bytes)
		if err != nil {
			return err
		}
		var run []object.Extent
		run, extents = cutRun(extents, int64(len(b.data)))
		err = p.sendRun(run, b.data)
		if p.giveBack(b); err != nil {
			return err
		}
		bytes -= int64(len(b.data))
	}
	return nil
}

// cutRun splits extents after so many of their bytes.
func cutRun(extents []object.Extent, bytes int64) (run, rest []object.Extent) {
	for i, e := range extents {
		switch {
		case bytes == 0:
			return extents[:i], extents[i:]
		case bytes < e.Length:
			extents[i] = e.Piece(e.Offset+bytes, e.End())
			return append(extents[:i:i], e.Piece(e.Offset, e.Offset+bytes)), extents[i:]
		}
		bytes -= e.Length
	}
	return extents, nil
}

// sendRun reads extents into buf, which has their length, and writes them.
func (p *readPipe) sendRun(extents []object.Extent, buf []byte) error {
	ranges := make([]copies.Range, 0, len(extents))
	for i := range extents {
		e := &extents[i]
		dst := buf[:e.Length]
		if buf = buf[e.Length:]; e.Data == nil {
			ranges = append(ranges, copies.Range{Chunk: ChunkOf(e), Offset: e.ChunkOffset, Dst: dst})
		}
		copy(dst, e.Data)
		e.Data = dst
	}
	if err := p.r.pin.Err(); err != nil {
		return err
	}
	turn := fair.Step(p.ctx, fair.Compute)
	failed, err := p.r.store.Copies.ReadRanges(p.ctx, ranges)
	if turn.End(); err != nil {
		return chunkError(ranges[failed].Chunk.ID, err)
	}
	if err := p.drain(0); err != nil { // so that no part of buf is queued
		return err
	}
	for i := range extents {
		e := &extents[i]
		if err := p.r.decrypt(e, 0, e.Data); err != nil {
			return err
		}
		if err := p.advance(e.Offset, e.End()); err != nil {
			return err
		}
		if err := p.sendBytes(e.Data); err != nil {
			return err
		}
	}
	return nil
}
