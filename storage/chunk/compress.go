package chunk

import (
	"bytes"
	"runtime"
	"strings"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Compression is the way frames are compressed. The numbers stand in files.
type Compression uint8

// The compressions.
const (
	None Compression = 0
	S2   Compression = 1 // S2 blocks, https://github.com/klauspost/compress/tree/master/s2
	Zstd Compression = 2 // RFC 8878, one zstd frame for each of ours

	maxCompression = Zstd
)

// leastSaving is the part of a frame, or of a chunk, that compression must
// save to be used: one sixteenth. Below that the time to decompress costs more.
const leastSaving = 16

// ordinalBits of a chunk's ordinal count; the two above them are 0, or 1 + the compression that the chunk asks for.
const ordinalBits = 30

// FirstOrdinal is where the ordinals of an upload begin whose chunks are to be compressed so by every store that
// ever gets them, whatever its Options say.
func (c Compression) FirstOrdinal() uint32 { return uint32(c+1) << ordinalBits }

// compressionFor is what an id asks for, else the store's own.
func (s *Store) compressionFor(id object.ChunkID) Compression {
	if asked := id.Ordinal >> ordinalBits; asked != 0 {
		return Compression(asked - 1)
	}
	return s.opts.Compression
}

// String is the name that ParseCompression reads.
func (c Compression) String() string {
	switch c {
	case None:
		return "none"
	case S2:
		return "s2"
	case Zstd:
		return "zstd"
	}
	return "unknown"
}

// ParseCompression reads a compression's name: none, s2 (also snappy) or zstd.
// The empty name is none.
func ParseCompression(name string) (Compression, error) {
	switch strings.ToLower(name) {
	case "", "none":
		return None, nil
	case "s2", "snappy":
		return S2, nil
	case "zstd":
		return Zstd, nil
	}
	return None, object.Errorf(object.KindInvalid, "unknown compression %q: use snappy, zstd or none", name)
}

// codec compresses and decompresses frames; it is safe for concurrent use. Its
// parts are made when they are first needed.
type codec struct {
	zeros   func() []byte // a frame of nothing but zeros, by S2
	encoder func() (*zstd.Encoder, error)
	decoder func() (*zstd.Decoder, error)
}

func newCodec() *codec {
	return &codec{
		zeros: sync.OnceValue(func() []byte { return encodeS2(nil, make([]byte, FrameSize)) }),
		encoder: sync.OnceValues(func() (*zstd.Encoder, error) {
			return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false),
				zstd.WithWindowSize(FrameSize), zstd.WithEncoderConcurrency(runtime.GOMAXPROCS(0)))
		}),
		decoder: sync.OnceValues(func() (*zstd.Decoder, error) {
			return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(FrameSize), zstd.WithDecoderConcurrency(0))
		}),
	}
}

func encodeS2(buf, src []byte) []byte {
	//lint:ignore SA1019 S2 is part of the chunk format, and no release reads its successor.
	return s2.Encode(buf, src)
}

func worthwhile(stored, full int) bool { return stored <= full-max(1, full/leastSaving) }

// maxEncoded is the room that compress wants for one frame.
func maxEncoded() int { return s2.MaxEncodedLen(FrameSize) + 64 }

// compress returns the compressed form of one frame of src, in buf where it
// fits, or ok false when that does not save enough.
func (c *codec) compress(kind Compression, buf, src []byte) (out []byte, ok bool, err error) {
	switch kind {
	case S2:
		out = encodeS2(buf[:cap(buf)], src)
	case Zstd:
		enc, err := c.encoder()
		if err != nil {
			return nil, false, err
		}
		out = enc.EncodeAll(src, buf[:0])
	default:
		return nil, false, nil
	}
	return out, worthwhile(len(out), len(src)), nil
}

// decompress fills dst with the logical bytes of a frame, or finds it damaged.
func (c *codec) decompress(kind Compression, dst, stored []byte) error {
	var out []byte
	var err error
	switch kind {
	case S2:
		if len(dst) == FrameSize && bytes.Equal(stored, c.zeros()) {
			clear(dst) // s2 copies a match that reaches the end byte by byte
			return nil
		}
		if n, lerr := s2.DecodedLen(stored); lerr != nil || n != len(dst) {
			return damaged("a frame does not decompress to its length")
		}
		out, err = s2.Decode(dst, stored)
	case Zstd:
		var dec *zstd.Decoder
		if dec, err = c.decoder(); err != nil {
			return err
		}
		out, err = dec.DecodeAll(stored, dst[:0])
	}
	if err != nil || len(out) != len(dst) {
		return damaged("a frame does not decompress (%v)", err)
	}
	if &out[0] != &dst[0] {
		copy(dst, out) // the decoder wanted more room than the frame has
	}
	return nil
}
