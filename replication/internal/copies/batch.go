package copies

import (
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A batch asks one node for several ranges. Its body has a record for each, and a CRC32C of them
// all. A record is the chunk's ID and SHA-256, a byte each for the data shards, the parity shards
// and the shard, and four big-endian bytes each for the chunk's length and the range's offset and
// length. The response has the frames of the ranges in order, up to the first that fails.
const (
	batchPath   = "/chunks/read"
	batchRecord = object.ChunkIDSize + 32 + 3 + 3*4
	maxBatch    = 1024 // ranges
)

func encodeBatch(wants []want) []byte {
	b := make([]byte, 0, len(wants)*batchRecord+4)
	for _, w := range wants {
		b = append(w.chunk.ID.AppendBinary(b), w.chunk.SHA256[:]...)
		b = append(b, byte(w.chunk.Scheme.Data), byte(w.chunk.Scheme.Parity), byte(w.shard))
		for _, n := range []int64{w.chunk.Length, w.off, w.len} {
			b = binary.BigEndian.AppendUint32(b, uint32(n))
		}
	}
	return binary.BigEndian.AppendUint32(b, sumOf(b))
}

// parseBatch reads what encodeBatch wrote. Every range lies within its copy or shard.
func parseBatch(b []byte) (wants []want, err error) {
	size := len(b) - 4
	if size <= 0 || size%batchRecord != 0 || size > maxBatch*batchRecord {
		return nil, invalid("%d bytes are not a list of 1 to %d ranges", len(b), maxBatch)
	}
	if sumOf(b[:size]) != binary.BigEndian.Uint32(b[size:]) {
		return nil, object.Errorf(object.KindDigest, "the list of ranges was damaged in transit")
	}
	for b = b[:size]; len(b) > 0; b = b[batchRecord:] {
		var w want
		if w.chunk.ID, err = object.ChunkIDFromBinary(b[:object.ChunkIDSize]); err != nil {
			return nil, err
		}
		rest := b[object.ChunkIDSize+copy(w.chunk.SHA256[:], b[object.ChunkIDSize:]):]
		w.chunk.Scheme, w.shard = Scheme{int(rest[0]), int(rest[1])}, int(rest[2])
		if err := w.chunk.Scheme.check(); err != nil {
			return nil, err
		}
		for i, n := range []*int64{&w.chunk.Length, &w.off, &w.len} {
			*n = int64(binary.BigEndian.Uint32(rest[3+4*i:]))
		}
		if w.shard >= w.chunk.Scheme.Data || w.chunk.Length > chunk.MaxLength || w.len == 0 || w.off+w.len > w.chunk.keptLength() {
			return nil, invalid("%d bytes at offset %d of shard %d are not in a chunk of %d bytes", w.len, w.off, w.shard, w.chunk.Length)
		}
		wants = append(wants, w)
	}
	return wants, nil
}

// askBatch delivers the ranges from a node, back to back.
func (s *Store) askBatch(ctx context.Context, node string, wants []want, k *sink) error {
	ctx, dog, stop := s.watch(ctx, node)
	defer stop()
	s.stats.remoteReads.Add(1)
	began := time.Now()
	resp, err := s.ask(ctx, node, http.MethodPost, batchPath+"?"+want{chunk: wants[0].chunk}.query(), encodeBatch(wants))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	buf := iobuf.Get(chunk.FrameSize)
	defer iobuf.Put(buf)
	at := 0
	for _, w := range wants {
		for left := int(w.len); left > 0; {
			b, err := readFrame(resp.Body, buf, left)
			if err != nil {
				return err
			}
			if dog.moved(); at == 0 {
				s.speed.note(node, time.Since(began), false)
			}
			if !k.put(at, b) {
				return nil
			}
			at, left = at+len(b), left-len(b)
		}
	}
	return nil
}

func (s *Store) serveBatch(w http.ResponseWriter, r *http.Request, _ want) error {
	body, err := s.smallBody(w, r, maxBatch*batchRecord+4)
	if err != nil {
		return err
	}
	wants, err := parseBatch(body)
	if err != nil {
		return err
	}
	peer := peerOf(r)
	if err := s.gets.acquire(r.Context(), peer, 1, s.o.Stall/2); err != nil {
		return err
	}
	defer s.gets.release(peer, 1)
	var length int64
	for _, ask := range wants {
		length += wireLength(ask.off, ask.len)
	}
	w.Header().Set("Content-Length", strconv.FormatInt(length, 10))
	if err := s.writeRanges(r.Context(), w, wants); err != nil {
		_ = writeFailure(w, err) // the node may have disconnected; it reads the rest singly
	}
	return nil
}

// writeRanges writes the frames of ranges in this node's store.
func (s *Store) writeRanges(ctx context.Context, w io.Writer, wants []want) error {
	for len(wants) > 0 {
		n := 1
		for n < len(wants) && wants[n].chunk == wants[0].chunk && wants[n].shard == wants[0].shard {
			n++
		}
		if err := s.writeRangesOfOne(ctx, w, wants[:n]); err != nil {
			return err
		}
		wants = wants[n:]
	}
	return nil
}

// writeRangesOfOne is writeRanges for ranges of one copy or shard.
func (s *Store) writeRangesOfOne(ctx context.Context, w io.Writer, wants []want) error {
	first := wants[0]
	from, done := s.readerFor(first)
	defer done()
	k, err := openIn(ctx, from, first.chunk, first.shard)
	if err != nil {
		return err
	}
	if whole := first.chunk.keptLength(); k.length != whole {
		return errLength(k.length, whole)
	}
	for _, ask := range wants {
		if err := s.eachFrame(ctx, from, ask.chunk.ID, k.sha, ask.off, ask.len, func(b []byte) error { return writeFrame(w, b) }); err != nil {
			return err
		}
	}
	return nil
}
