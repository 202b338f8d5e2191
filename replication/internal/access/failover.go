package access

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/remote"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxRecorded bounds the reads after which a view can still move to another replica.
	maxRecorded = 4096
	// failoverWait bounds that move, which may have to wait for an election.
	failoverWait = 10 * time.Second
)

var digestSeed = maphash.MakeSeed()

// failover is a local snapshot that moves to another replica when a read finds damage, so that the
// request which finds it does not fail.
//
// The other replica shows a later moment, and a view must show only one. So the snapshot records its
// reads with a digest of their results, and repeats them there. If all results are the same, the
// caller has seen nothing that it would not have seen at the later moment. Otherwise the read fails
// with KindUnavailable, as if a remote view were lost. For one goroutine.
type failover struct {
	remote.Snapshot // the local one, and after the move the remote one
	// elsewhere opens a snapshot at an intact replica. Its reads fail after cancel.
	elsewhere func() (s remote.Snapshot, cancel func())
	history   *history // nil once the snapshot cannot move
	release   func()   // ends what the move has begun
}

// history has the reads of a snapshot, in the order in which they began.
type history struct {
	reads []read
	keys  []byte // holds their bounds
}

var histories = sync.Pool{New: func() any { return new(history) }}

type readKind uint8

const (
	readKey readKind = iota
	readAscending
	readDescending
)

// read is a call of Get, Ascend or Descend, and what it has returned so far.
type read struct {
	kind       readKind
	start, end []byte
	results
	exhausted bool // there were no further results
}

// results stands for a sequence of records.
type results struct {
	count  int
	digest uint64
}

func (r *results) add(key, value []byte) {
	const odd = 0x9e3779b97f4a7c15
	r.count++
	r.digest = (r.digest*odd+maphash.Bytes(digestSeed, key))*odd + maphash.Bytes(digestSeed, value)
}

type visit = func(key, value []byte) (bool, error)

// run does the read on a snapshot.
func (r *read) run(s remote.Snapshot, fn visit) error {
	switch r.kind {
	case readAscending:
		return s.Ascend(r.start, r.end, fn)
	case readDescending:
		return s.Descend(r.start, r.end, fn)
	}
	value, found, err := s.Get(r.start)
	if found && err == nil {
		_, err = fn(r.start, value)
	}
	return err
}

// failoverOf returns what lets a snapshot of the local replica fail over, if the partition has other
// replicas.
func (p *Partitions) failoverOf(pt *partition) func(*meta.Snapshot) remote.Snapshot {
	elsewhere := func() (remote.Snapshot, func()) {
		ctx, cancel := context.WithCancel(RequireIntact(p.ctx))
		return p.away(ctx, pt, false), cancel
	}
	return func(s *meta.Snapshot) remote.Snapshot {
		if !pt.replicated.Load() {
			return s
		}
		return &failover{Snapshot: s, elsewhere: elsewhere, history: histories.Get().(*history)}
	}
}

// record adds a read to the history, and returns its position.
func (f *failover) record(r read) int {
	h := f.history
	if h == nil || len(h.reads) == maxRecorded {
		f.history = nil
		return 0
	}
	r.start, r.end = h.keep(r.start), h.keep(r.end)
	h.reads = append(h.reads, r)
	return len(h.reads) - 1
}

func (h *history) keep(key []byte) []byte {
	if len(key) == 0 {
		return key // nil and empty are different ends
	}
	h.keys = append(h.keys, key...)
	return slices.Clip(h.keys[len(h.keys)-len(key):])
}

// Get is meta.Reader's.
func (f *failover) Get(key []byte) ([]byte, bool, error) {
	value, found, err := f.Snapshot.Get(key)
	if err == nil {
		r := read{start: key, exhausted: true}
		if found {
			r.add(key, value)
		}
		f.record(r)
		return value, found, nil
	}
	if err := f.move(err); err != nil {
		return nil, false, err
	}
	return f.Snapshot.Get(key)
}

// Ascend is meta.Reader's.
func (f *failover) Ascend(start, end []byte, fn visit) error {
	return f.scan(read{kind: readAscending, start: start, end: end}, fn)
}

// Descend is meta.Reader's.
func (f *failover) Descend(start, end []byte, fn visit) error {
	return f.scan(read{kind: readDescending, start: start, end: end}, fn)
}

func (f *failover) scan(r read, fn visit) error {
	if f.release != nil {
		return r.run(f.Snapshot, fn)
	}
	at := f.record(r)
	if f.history != nil {
		r = f.history.reads[at] // fn may overwrite the caller's bounds
	}
	var caller struct {
		delivered int
		stopped   bool
		err       error
	}
	err := r.run(f.Snapshot, func(key, value []byte) (more bool, _ error) {
		if f.history != nil {
			f.history.reads[at].add(key, value)
		}
		caller.delivered++
		more, caller.err = fn(key, value)
		caller.stopped = !more || caller.err != nil
		return !caller.stopped && f.release == nil, nil // a read within fn may have moved the snapshot
	})
	if err != nil && f.release == nil {
		if err := f.move(err); err != nil {
			return err
		}
	}
	if f.history != nil {
		f.history.reads[at].exhausted = !caller.stopped
	}
	if caller.stopped || f.release == nil {
		return caller.err
	}
	return r.run(f.Snapshot, func(key, value []byte) (bool, error) {
		if caller.delivered > 0 {
			caller.delivered--
			return true, nil
		}
		return fn(key, value)
	})
}

// move continues at another replica after a read has failed, or returns the error for that read.
func (f *failover) move(cause error) error {
	if !errors.Is(cause, meta.ErrDamaged) {
		return cause
	}
	lost := object.Errorf(object.KindUnavailable, "%w, which no other replica can continue; read again: %w", ErrViewLost, cause)
	h := f.history
	if h == nil {
		return lost
	}
	f.history = nil
	other, cancel := f.elsewhere()
	timeout := time.AfterFunc(failoverWait, cancel)
	if same := h.repeatsOn(other); !timeout.Stop() || !same {
		_ = other.Close() // never fails
		cancel()
		return lost
	}
	local := f.Snapshot // an outer scan may still be reading it
	f.Snapshot, f.release = other, func() { cancel(); _ = local.Close() }
	return nil
}

// repeatsOn reports whether a snapshot can be read, and gives the same results.
func (h *history) repeatsOn(s remote.Snapshot) bool {
	if _, _, err := s.Get([]byte{0}); err != nil { // any key opens a remote view
		return false
	}
	for _, r := range h.reads {
		if r.count == 0 && !r.exhausted {
			continue
		}
		var again results
		err := r.run(s, func(key, value []byte) (bool, error) {
			again.add(key, value)
			return again.count < r.count || again.count == r.count && r.exhausted, nil
		})
		if err != nil || again != r.results {
			return false
		}
	}
	return true
}

// Close ends the snapshot; more than once does no harm.
func (f *failover) Close() error {
	if h := f.history; h != nil {
		h.reads, h.keys, f.history = h.reads[:0], h.keys[:0], nil
		histories.Put(h)
	}
	if f.release != nil {
		defer f.release()
	}
	return f.Snapshot.Close()
}
