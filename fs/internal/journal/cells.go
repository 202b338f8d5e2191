package journal

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/bits"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// A segment is a row of cells. A cell begins with its size, which never changes, and a label: the kind
// and the length of its value, or 0 if it is free. The value is followed by a trailer, with a checksum and
// a state.
const (
	wordSize = iota
	wordLabel

	cellHeader  = 8
	cellTrailer = 5
	unit        = 16 // of addresses and sizes
	lengthBits  = 24
)

// The states of a cell with a label. The last two occur only during a commit.
const (
	kept = iota
	adding
	removing
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// cells allocates cells.
type cells struct {
	memory *shm.Memory
	end    int   // the offset after the last cell
	bytes  int64 // of all cells
	free   [64][]Record
}

// classOf returns the smallest size of a cell with so many bytes, and the index of that size.
func classOf(bytes int) (class, size int) {
	const small = 16
	if units := (bytes + unit - 1) / unit; units <= small {
		return units, units * unit
	}
	power := bits.Len(uint(bytes - 1))
	return small + power, 1 << power
}

// cell returns the rest of a segment, from a cell on.
func (c *cells) cell(r Record) []byte {
	const perSegment = shm.SegmentBytes / unit
	return c.memory.Segments[r/perSegment][r%perSegment*unit:]
}

func (c *cells) size(r Record) int             { return int(shm.Word(c.cell(r), wordSize).Load()) }
func (c *cells) label(r Record) *atomic.Uint32 { return shm.Word(c.cell(r), wordLabel) }
func (c *cells) length(r Record) int           { return int(c.label(r).Load() % (1 << lengthBits)) }
func (c *cells) value(r Record) []byte         { return c.cell(r)[cellHeader:][:c.length(r)] }
func (c *cells) trailer(r Record) trailer      { return c.cell(r)[cellHeader+c.length(r):][:cellTrailer] }

// hasTrailer reports whether a cell is large enough for one.
func (c *cells) hasTrailer(r Record) bool { return cellHeader+c.length(r)+cellTrailer <= c.size(r) }

type trailer []byte

func (t trailer) sum() uint32  { return binary.LittleEndian.Uint32(t) }
func (t trailer) state() *byte { return &t[4] }

func (t trailer) set(sum uint32, state byte) {
	binary.LittleEndian.PutUint32(t, sum)
	*t.state() = state
}

func checksum(r Record, label uint32, value []byte) uint32 {
	const spread = 0x9e3779b1
	return crc32.Update(uint32(r)*spread+label, castagnoli, value)
}

// fill returns a cell with a value and its checksum. It is still free, since it lacks the label.
func (c *cells) fill(label uint32, value []byte, state byte) (_ Record, sum uint32, _ error) {
	r, err := c.allocate(cellHeader + len(value) + cellTrailer)
	if err != nil {
		return 0, 0, err
	}
	body := c.cell(r)[cellHeader:]
	sum = checksum(r, label, value)
	trailer(body[copy(body, value):]).set(sum, state)
	return r, sum, nil
}

func (c *cells) allocate(bytes int) (Record, error) {
	class, size := classOf(bytes)
	if size > shm.SegmentBytes {
		return 0, errors.New("a record is too large")
	}
	if free := c.free[class]; len(free) > 0 {
		c.free[class] = free[:len(free)-1]
		return free[len(free)-1], nil
	}
	if used := c.end % shm.SegmentBytes; used == 0 || used+size > shm.SegmentBytes {
		end := len(c.memory.Segments) * shm.SegmentBytes
		if err := c.grow(1); err != nil {
			return 0, err
		}
		c.end = end
	}
	r := Record(c.end / unit)
	shm.Word(c.cell(r), wordSize).Store(uint32(size))
	c.label(r).Store(0) // in case a damaged segment had more
	c.end, c.bytes = c.end+size, c.bytes+int64(size)
	return r, nil
}

// grow adds segments, as far as a Record can address them.
func (c *cells) grow(segments int) error {
	const maxSegments = unit << 32 / shm.SegmentBytes
	if len(c.memory.Segments)+segments > maxSegments {
		return errors.New("the journal has reached 64 GiB")
	}
	_, err := c.memory.Grow(segments)
	return err
}

func (c *cells) release(r Record) {
	c.label(r).Store(0)
	class, _ := classOf(c.size(r))
	c.free[class] = append(c.free[class], r)
}
