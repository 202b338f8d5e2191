package meta

import (
	"github.com/dgraph-io/badger/v4"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Txn is a partition's one open transaction: a Reader that sees its own writes.
// It is for one goroutine.
type Txn struct {
	part        *Partition
	state              // its changes are the buffer's and its own
	number      uint64 // marks its own changes
	keys, bytes int    // of its own changes
	ended       bool
}

// Get is Reader's.
func (t *Txn) Get(key []byte) ([]byte, bool, error) { return t.read(t.part, key) }

// Ascend is Reader's.
func (t *Txn) Ascend(start, end []byte, fn func(key, value []byte) (bool, error)) error {
	return t.part.scan(t.state, start, end, false, fn)
}

// Descend is Reader's.
func (t *Txn) Descend(start, end []byte, fn func(key, value []byte) (bool, error)) error {
	return t.part.scan(t.state, start, end, true, fn)
}

// Set puts value under key; it copies both. KindTooLarge, with nothing changed,
// when the value exceeds MaxValue, the key MaxKey, or the Txn DB.MaxTxn.
func (t *Txn) Set(key, value []byte) error {
	if len(value) > MaxValue {
		return object.Errorf(object.KindTooLarge, "a metadata value of %d bytes exceeds the limit of %d", len(value), MaxValue)
	}
	// Never nil, so that an empty value and none stay apart.
	return t.add(entry{key: string(key), value: append(make([]byte, 0, len(value)), value...)})
}

// Delete removes key, which need not be there. Errors as Set's.
func (t *Txn) Delete(key []byte) error { return t.add(entry{key: string(key), deleted: true}) }

// add counts only the Txn's own changes against the limits. What is buffered differs between
// replicas, and all must refuse the same entries.
func (t *Txn) add(e entry) error {
	if t.ended {
		return errEnded()
	}
	if len(e.key) > MaxKey {
		return object.Errorf(object.KindTooLarge, "a metadata key of %d bytes exceeds the limit of %d", len(e.key), MaxKey)
	}
	keys, bytes := t.keys+1, t.bytes+e.size()
	if old, ok := t.changes.get(e.key); ok && old.txn == t.number {
		keys, bytes = keys-1, bytes-old.size()
	}
	if maxKeys, maxBytes := t.part.db.MaxTxn(); keys > maxKeys || bytes > maxBytes {
		return object.Errorf(object.KindTooLarge, "one metadata transaction holds at most %d keys and %d bytes", maxKeys, maxBytes)
	}
	e.txn, t.keys, t.bytes = t.number, keys, bytes
	t.changes.put(e)
	return nil
}

func errEnded() error {
	return object.Errorf(object.KindInternal, "the metadata transaction has ended")
}

// Size is how much the Txn holds, as DB.MaxTxn counts.
func (t *Txn) Size() (keys, bytes int) { return t.keys, t.bytes }

// Commit makes the changes visible, all at once and together with the applied
// index, which must not sink, and ends the Txn. It is not durable yet: see
// Partition.Durable. After an error nothing has changed.
func (t *Txn) Commit(applied uint64) error {
	defer t.Discard()
	if err := t.mayCommit(applied); err != nil {
		return err
	}
	return t.writeThrough(applied, func(w *badger.Txn, _ int) error { return t.part.setApplied(w, applied) })
}

// CommitBuffered is Commit that does not wait for Badger unless the partition's write buffer is
// full. A crash may then keep a later commit of another partition and lose this one.
func (t *Txn) CommitBuffered(applied uint64) error {
	defer t.Discard()
	if err := t.mayCommit(applied); err != nil {
		return err
	}
	p, b := t.part, &buffer{state: t.state, applied: applied, keys: t.keys, bytes: t.bytes + commitOverhead}
	if old := p.buffer; old != nil {
		b.keys, b.bytes = b.keys+old.keys, b.bytes+old.bytes
	}
	if p.drainErr != nil || b.keys > p.db.maxKeys/2 || b.bytes > min(bufferBytes, p.db.maxBytes/2) {
		return t.Commit(applied)
	}
	p.setBuffer(b)
	p.applied.Store(applied)
	return nil
}

func (t *Txn) mayCommit(applied uint64) error {
	if t.ended {
		return errEnded()
	}
	if last := t.part.Applied(); applied < last {
		return object.Errorf(object.KindInternal, "partition %d: commit of index %d after %d", t.part.id, applied, last)
	}
	return t.part.db.usable("commit")
}

// Discard ends the Txn without a trace; after Commit it does nothing.
func (t *Txn) Discard() {
	if t.ended {
		return
	}
	t.ended = true
	t.release()
	t.part.writing.Unlock()
}

// Suspend ends the Txn like Discard, but keeps its changes in memory. resume opens it again, unless
// another Txn has begun since or the write buffer was drained. It may be called once, or never.
func (t *Txn) Suspend() (resume func() bool) {
	p, builtOn := t.part, t.part.buffer
	t.Discard()
	return func() bool {
		p.writing.Lock()
		if p.txns != t.number || p.buffer != builtOn {
			p.writing.Unlock()
			return false
		}
		now := p.current() // a later version of the database differs only in other partitions
		t.base, t.gaps, t.ended = now.base, now.gaps, false
		return true
	}
}

// forget commits the Txn without the partition's applied index.
func (t *Txn) forget() error {
	if err := t.writeThrough(0, func(w *badger.Txn, _ int) error { return w.Delete(t.part.appliedKey()) }); err != nil {
		return err
	}
	t.part.trailMu.Lock()
	defer t.part.trailMu.Unlock()
	t.part.trail = trail{}
	return nil
}

// writeThrough gives Badger the buffer, and then the Txn's own changes with what finish adds.
func (t *Txn) writeThrough(applied uint64, finish func(*badger.Txn, int) error) error {
	if err := t.part.drainLocked(); err != nil {
		return err
	}
	if err := t.part.store(t.changes, t.number, applied, finish); err != nil {
		return err
	}
	t.part.applied.Store(applied)
	return nil
}
