// Package journal keeps what a successor must know of a mount's worker, in memory that outlives it.
// Each part of the mount owns its records, and changes them before it replies. See
// internal/keeper/DESIGN.md.
package journal

import (
	"errors"
	"iter"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// The first cell is the journal's header. It has these words.
const (
	wordGeneration = iota + 2 // counts the workers
	wordConditions            // has the flags below
	_                         // two words that only release 0.4.0 reads
	_
	wordDigest  // the sum of all records' checksums; storing it commits a Tx
	wordChecked // is wordGeneration, unless the last worker is of release 0.4.0

	headerBytes = 32
)

// A worker refuses a journal with a condition that it does not know.
const (
	incomplete  = 1 << iota // a value could not be stored
	hasReverted             // set by release 0.5.0, and needs nothing
	hasChanges              // it may have blocks, layers and steps; always set, so that release 0.4.0 refuses it
	damaged                 // records are missing
)

var (
	errNewer      = errors.New("the mount's state needs a newer BucketDB; mount again to use this one")
	errOlder      = errors.New("the mount runs a release before 0.5.0, which cannot hand it to this one; let it store its queue, for which a node must run 0.5.0, and then unmount it and mount again")
	errBatches    = errors.New("the mount has queued calls that only release 0.5.0 can send; let that store them, and finish the cluster's upgrade to 0.5.0")
	errIncomplete = errors.New("the mount's journal is incomplete, because it could not grow")
)

// Record is the address of a stored value. The zero Record has none.
type Record uint32

// Journal is safe for concurrent use, and its lock is taken last. A nil Journal stores nothing.
type Journal struct {
	// AfterCommit, if not nil, is called under the lock after each change. It serves tests, which may copy
	// the file then.
	AfterCommit func()

	log        *slog.Logger
	generation uint32
	lastID     atomic.Uint64
	sealed     atomic.Bool // changes need mu
	header     []byte

	mu sync.Mutex // guards the fields below, and every Record that is passed in
	cells
	blocks    []Block
	inherited map[kind][]Record
	single    Tx // of Put and Remove
	staged    []Record
	unmarked  []int // the first segment of each block that SealEmpty has left
}

// Open begins the next generation in a file of package shm. No other process may still change it.
func Open(fd int, log *slog.Logger) (*Journal, error) {
	j, err := attach(fd, log)
	if err != nil {
		return nil, err
	}
	if err = j.Check(); err == nil {
		j.load()
		err = j.checkSteps()
	}
	if err != nil {
		j.memory.Close()
		return nil, err
	}
	j.word(wordConditions).Or(hasChanges)
	j.generation = j.word(wordGeneration).Add(1) - 1
	j.word(wordChecked).Store(j.generation + 1)
	runtime.AddCleanup(j, (*shm.Memory).Close, j.memory)
	return j, nil
}

// attach maps a journal's file, and reads nothing.
func attach(fd int, log *slog.Logger) (*Journal, error) {
	memory, err := shm.Open(fd)
	if err == nil && len(memory.Segments) == 0 {
		_, err = memory.Grow(1)
	}
	if err != nil {
		return nil, err
	}
	j := &Journal{log: log, cells: cells{memory: memory, end: headerBytes}, header: memory.Segments[0], inherited: map[kind][]Record{}}
	j.single.Journal = j
	return j, nil
}

// CheckWorker fails if the worker that is using a journal's file is older than 0.5.0. It changes nothing.
func CheckWorker(fd int) error {
	header := make([]byte, headerBytes)
	if _, err := unix.Pread(fd, header, 0); err != nil {
		return os.NewSyscallError("pread", err)
	}
	if shm.Word(header, wordChecked).Load() != shm.Word(header, wordGeneration).Load() {
		return errOlder
	}
	return nil
}

// checkSteps fails if an inherited step relies on a claim for batches, under which no log may be sent.
func (j *Journal) checkSteps() error {
	for _, r := range j.inherited[kindStep] {
		var v Step
		if Decode(j.value(r), &v); v.InBatch {
			return errBatches
		}
	}
	return nil
}

func (j *Journal) word(index int) *atomic.Uint32 { return shm.Word(j.header, index) }

// Put stores a value in place of r's. A crash leaves exactly one of the two.
func (j *Journal) Put(r *Record, v Value) {
	if j != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.single.Put(r, v)
		j.commit(&j.single)
	}
}

// Remove removes r's value, if it has one.
func (j *Journal) Remove(r *Record) {
	if j != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.single.Remove(r)
		j.commit(&j.single)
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
			Decode(j.value(r), P(&v))
			j.mu.Unlock()
			if !yield(r, v) {
				return
			}
		}
	}
}

// Check fails if no successor could rely on the journal.
func (j *Journal) Check() error {
	switch conditions := j.word(wordConditions).Load(); {
	case conditions&incomplete != 0:
		return errIncomplete
	case conditions&^(hasReverted|hasChanges|damaged) != 0:
		return errNewer
	}
	return nil
}

// IsDamaged reports whether records are missing, because they were not as their worker had written them.
func (j *Journal) IsDamaged() bool { return j != nil && j.word(wordConditions).Load()&damaged != 0 }

// NoteDamage records that a value refers to something that is missing or has changed.
func (j *Journal) NoteDamage() { j.word(wordConditions).Or(damaged) }

// Seal leaves the journal to a successor. Later changes are ignored.
func (j *Journal) Seal() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.sealed.Store(true)
}

// IsSealed reports whether the file may be a successor's.
func (j *Journal) IsSealed() bool { return j.sealed.Load() }

// giveUp follows a failure to grow. The caller holds mu.
func (j *Journal) giveUp(err error) {
	j.sealed.Store(true)
	j.word(wordConditions).Or(incomplete)
	j.log.Error("cannot record the mount's state, so it can be neither upgraded nor restarted; mount it again soon", "error", err)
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

// Bytes returns the memory that the records take.
func (j *Journal) Bytes() int64 {
	if j == nil {
		return 0
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.bytes
}
