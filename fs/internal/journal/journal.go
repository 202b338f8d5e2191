// Package journal keeps what a successor must know of a mount's worker, in memory that outlives it.
// Each part of the mount owns its records, and changes them before it replies. See
// internal/keeper/DESIGN.md.
package journal

import (
	"errors"
	"iter"
	"log/slog"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// A segment is a row of cells. A cell begins with its size, which never changes, and a label: the kind
// and the length of its value, or 0 if it is free. The first cell is the journal's header.
const (
	wordSize = iota
	wordLabel
	wordGeneration // of the header: counts the workers
	wordConditions // has the flags below
	wordNew        // a cell that, once it has a label, replaces
	wordOld        // this one

	cellHeader  = 8
	headerBytes = 32
	unit        = 16 // of addresses and sizes
	lengthBits  = 24
)

// A worker refuses a journal with a condition that it does not know. Release 0.4.0 refuses each.
const (
	incomplete  = 1 << iota // a value could not be stored
	hasReverted             // a worker that ignores Reverted would serve outdated files
)

var (
	errNewer      = errors.New("the mount's state needs a newer BucketDB; mount again to use this one")
	errIncomplete = errors.New("the mount's journal is incomplete, because it could not grow")
	errDamaged    = errors.New("the mount's journal is damaged")
)

// Record is the address of a stored value. The zero Record has none.
type Record uint32

// Journal is safe for concurrent use, and its lock is taken last. A nil Journal stores nothing.
type Journal struct {
	log        *slog.Logger
	generation uint32
	lastID     atomic.Uint64

	mu        sync.Mutex // guards the fields below, and every Record that is passed in
	memory    *shm.Memory
	header    []byte
	end       int // the offset after the last cell
	free      [64][]Record
	inherited map[kind][]Record
	encoder   codec
	sealed    bool
}

// Open begins the next generation in a file of package shm. No other process may still change it.
func Open(fd int, log *slog.Logger) (*Journal, error) {
	memory, err := shm.Open(fd)
	if err == nil && len(memory.Segments) == 0 {
		_, err = memory.Grow()
	}
	if err != nil {
		return nil, err
	}
	j := &Journal{log: log, memory: memory, header: memory.Segments[0], end: headerBytes, inherited: map[kind][]Record{}}
	if err := errors.Join(j.Check(), j.scan()); err != nil {
		memory.Close()
		return nil, err
	}
	j.generation = shm.Word(j.header, wordGeneration).Add(1) - 1
	return j, nil
}

// scan finishes an interrupted replacement, and lists the cells.
func (j *Journal) scan() error {
	size := len(j.memory.Segments) * shm.SegmentBytes
	next, old := Record(shm.Word(j.header, wordNew).Load()), Record(shm.Word(j.header, wordOld).Load())
	if max(next, old) >= Record(size/unit) {
		return errDamaged
	}
	if old != 0 && j.label(next).Load() != 0 {
		j.label(old).Store(0)
	}
	shm.Word(j.header, wordOld).Store(0)
	for at := headerBytes; at < size; {
		r := Record(at / unit)
		bytes, label := int(shm.Word(j.cell(r), wordSize).Load()), j.label(r).Load()
		if bytes == 0 {
			at += len(j.cell(r))
			continue
		}
		switch class, rounded := classOf(bytes); {
		case bytes != rounded || bytes > len(j.cell(r)) || cellHeader+int(label%(1<<lengthBits)) > bytes:
			return errDamaged
		case label == 0:
			j.free[class] = append(j.free[class], r)
		default:
			j.inherited[kind(label>>lengthBits)] = append(j.inherited[kind(label>>lengthBits)], r)
		}
		at += bytes
		j.end = at
	}
	return nil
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
func (j *Journal) cell(r Record) []byte {
	const perSegment = shm.SegmentBytes / unit
	return j.memory.Segments[r/perSegment][r%perSegment*unit:]
}

func (j *Journal) label(r Record) *atomic.Uint32 { return shm.Word(j.cell(r), wordLabel) }

func (j *Journal) allocate(bytes int) (Record, error) {
	class, size := classOf(bytes)
	if size > shm.SegmentBytes {
		return 0, errors.New("a record is too large")
	}
	if free := j.free[class]; len(free) > 0 {
		j.free[class] = free[:len(free)-1]
		return free[len(free)-1], nil
	}
	if left := shm.SegmentBytes - j.end%shm.SegmentBytes; left < size {
		j.end += left
	}
	if j.end == len(j.memory.Segments)*shm.SegmentBytes {
		if _, err := j.memory.Grow(); err != nil {
			return 0, err
		}
	}
	r := Record(j.end / unit)
	shm.Word(j.cell(r), wordSize).Store(uint32(size))
	j.end += size
	return r, nil
}

func (j *Journal) release(r Record) {
	if r != 0 {
		j.label(r).Store(0)
		class, _ := classOf(int(shm.Word(j.cell(r), wordSize).Load()))
		j.free[class] = append(j.free[class], r)
	}
}

// Put stores a value in place of r's. A crash leaves exactly one of the two.
func (j *Journal) Put(r *Record, v Value) {
	if j == nil {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.sealed {
		return
	}
	j.encoder.data = j.encoder.data[:0]
	v.fields(&j.encoder)
	next, err := j.allocate(cellHeader + len(j.encoder.data))
	if err != nil {
		j.sealed = true
		shm.Word(j.header, wordConditions).Or(incomplete)
		j.log.Error("cannot record the mount's state, so it can be neither upgraded nor restarted; mount it again soon", "error", err)
		return
	}
	label := uint32(v.kind())<<lengthBits | uint32(copy(j.cell(next)[cellHeader:], j.encoder.data))
	if *r == 0 {
		j.label(next).Store(label)
	} else {
		shm.Word(j.header, wordNew).Store(uint32(next))
		shm.Word(j.header, wordOld).Store(uint32(*r))
		j.label(next).Store(label)
		j.release(*r)
		shm.Word(j.header, wordOld).Store(0)
	}
	*r = next
}

// Remove removes r's value, if it has one.
func (j *Journal) Remove(r *Record) {
	if j == nil {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.sealed {
		j.release(*r)
		*r = 0
	}
}

// Inherited returns, once, the values of a type that earlier workers have left. The caller owns
// their records.
func Inherited[T any, P interface {
	*T
	Value
}](j *Journal) iter.Seq2[Record, T] {
	return func(yield func(Record, T) bool) {
		if j == nil {
			return
		}
		var v, zero T
		j.mu.Lock()
		records := j.inherited[P(&v).kind()]
		delete(j.inherited, P(&v).kind())
		j.mu.Unlock()
		for _, r := range records {
			v = zero
			j.mu.Lock()
			Decode(j.cell(r)[cellHeader:][:j.label(r).Load()%(1<<lengthBits)], P(&v))
			j.mu.Unlock()
			if !yield(r, v) {
				return
			}
		}
	}
}

// Check fails if no successor could rely on the journal.
func (j *Journal) Check() error {
	switch conditions := shm.Word(j.header, wordConditions).Load(); {
	case conditions&incomplete != 0:
		return errIncomplete
	case conditions&^hasReverted != 0:
		return errNewer
	}
	return nil
}

// RequireReverted sets whether a successor must understand Reverted.
func (j *Journal) RequireReverted(required bool) {
	if j == nil {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch conditions := shm.Word(j.header, wordConditions); {
	case j.sealed:
	case required:
		conditions.Or(hasReverted)
	default:
		conditions.And(^uint32(hasReverted))
	}
}

// Seal leaves the journal to a successor. Later changes are ignored.
func (j *Journal) Seal() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.sealed = true
}

// Base returns a number above all that the counters of earlier workers have reached, if each began
// at its own Base. It is 0 for the first worker.
func (j *Journal) Base() uint64 {
	if j == nil {
		return 0
	}
	return uint64(j.generation) << 42
}

// NewID returns a number that no worker has got, or 0 if j is nil.
func (j *Journal) NewID() uint64 {
	if j == nil {
		return 0
	}
	return j.Base() + j.lastID.Add(1)
}

// Bytes returns the memory that the journal takes.
func (j *Journal) Bytes() int64 {
	if j == nil {
		return 0
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return int64(j.end)
}
