package meta

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"
)

// A partition's write buffer goes to Badger at the latest after this time or this many bytes.
const (
	bufferDelay = 100 * time.Millisecond
	bufferBytes = 512 << 10
)

// commitOverhead is what a buffered commit counts beyond its changes, about the room that an empty
// commit takes in a memtable.
const commitOverhead = 256

// state is a partition at one moment: changes on top of a version of the database.
type state struct {
	*base
	gaps    *gaps    // in the base
	changes *overlay // nil: none
}

// read returns the value of key, which is relative to partition p.
func (s state) read(p *Partition, key []byte) ([]byte, bool, error) {
	if err := p.db.usable("get"); err != nil {
		return nil, false, err
	}
	if e, ok := s.changes.get(string(key)); ok {
		return e.value, !e.deleted, nil
	}
	value, found, err := s.get(p.full(key))
	return value, found, storeError("get", err)
}

// buffer holds the commits of a partition that Badger does not have yet. It is never modified.
type buffer struct {
	state
	applied     uint64
	keys, bytes int // summed over the commits, so a key that was overwritten counts each time
}

// current returns the newest state, which the caller must release.
func (p *Partition) current() state {
	for {
		known := p.gaps.Load()
		p.bufferMu.Lock()
		b := p.buffer
		if b != nil {
			b.refs.Add(1)
		}
		p.bufferMu.Unlock()
		if b != nil {
			return b.state
		}
		base := p.db.latestBase()
		if p.gaps.Load() == known { // else they may describe another version
			return state{base: base, gaps: known}
		}
		base.release()
	}
}

// setBuffer publishes b, which may be nil. The caller holds p.writing.
func (p *Partition) setBuffer(b *buffer) {
	if b != nil {
		b.refs.Add(1)
	}
	p.bufferMu.Lock()
	old := p.buffer
	p.buffer = b
	p.bufferMu.Unlock()
	switch {
	case old != nil:
		old.release()
	case b != nil && p.drainTimer == nil:
		// After an error the buffer stays, and the next commit tries again.
		p.drainTimer = time.AfterFunc(p.db.bufferDelay, func() { _ = p.drain() })
	case b != nil:
		p.drainTimer.Reset(p.db.bufferDelay)
	}
}

// drain writes the buffer to Badger. It waits for the open Txn only if there is a buffer.
func (p *Partition) drain() error {
	p.bufferMu.Lock()
	empty := p.buffer == nil
	p.bufferMu.Unlock()
	if empty {
		return nil
	}
	p.writing.Lock()
	defer p.writing.Unlock()
	return p.drainLocked()
}

func (p *Partition) drainLocked() error {
	b := p.buffer
	if b == nil {
		return nil
	}
	p.drainTimer.Stop()
	p.drainErr = p.store(b.changes, 0, b.applied, func(w *badger.Txn, written int) error {
		// The Raft log is truncated as memtables fill. Changes that overwrite each other in the
		// buffer would fill none, and leave a log that takes ever longer to replay.
		if short := b.bytes/2 - written; short > 0 {
			if err := w.Set(paddingKey(), make([]byte, short)); err != nil {
				return err
			}
			p.db.writtenBytes.Add(int64(short))
		}
		return p.setApplied(w, b.applied)
	})
	if p.drainErr == nil {
		p.setBuffer(nil)
	}
	return p.drainErr
}

// drainAll writes the buffers of all partitions to Badger, and returns the first error. It leaves
// no timer running for the buffers that it found.
func (db *DB) drainAll() (err error) {
	for _, p := range db.allPartitions() {
		err = cmp.Or(err, p.drain())
	}
	return err
}

func (p *Partition) setApplied(w *badger.Txn, applied uint64) error {
	return w.Set(p.appliedKey(), binary.BigEndian.AppendUint64(nil, applied))
}

// store commits, as one Badger transaction, the changes made by Txn number since or later, and
// what finish adds. finish is told the size of those changes. The caller holds p.writing.
func (p *Partition) store(changes *overlay, since, applied uint64, finish func(w *badger.Txn, written int) error) error {
	if err := p.db.usable("commit"); err != nil {
		return err
	}
	// Reads in an updating transaction are remembered for conflicts, even with
	// conflict detection off; so it is made only now.
	w := p.db.badger.NewTransaction(true)
	defer w.Discard()
	var written, deleted int
	var err error
	known := p.gaps.Load().fork()
	changes.tree.Scan(func(e entry) bool {
		if e.txn < since {
			return true
		}
		written += e.size()
		if key := slices.Concat(p.prefix, []byte(e.key)); e.deleted {
			deleted++
			err = w.Delete(key)
		} else {
			known.exclude(string(key))
			err = w.Set(key, e.value)
		}
		return err == nil
	})
	if err = errors.Join(err, finish(w, written)); err == nil {
		// Until the commit has returned, a new reader may get either version. These gaps are in both.
		known.frozen = true
		p.gaps.Store(known)
		err = p.db.commit(w)
	}
	if err != nil {
		return storeError("commit", err)
	}
	p.gaps.Store(known.fork())
	p.stored.Store(applied)
	p.db.writtenBytes.Add(int64(written))
	p.db.deletedKeys.Add(int64(deleted))
	return nil
}

// commit waits for Badger, which waits for room, which waits for compactions: while
// one is held without an end, whether w is kept is unknown until the next start.
func (db *DB) commit(w *badger.Txn) error {
	if err := db.inodes.admit(); err != nil {
		return err
	}
	done := make(chan error, 1)
	w.CommitWith(func(err error) { done <- err })
	defer db.latest.forget()
	select {
	case err := <-done:
		return err
	case <-db.lines.stuck:
	}
	select { // Badger goes on without compactions until its first level is full
	case err := <-done:
		return err
	case <-time.After(stalledAfter):
		return db.lines.held()
	}
}

// stalledAfter is how long a commit waits while a compaction is held without an end.
const stalledAfter = 5 * time.Second
