package meta

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// visit is the callback of a scan; key and value are valid only inside it.
type visit = func(key, value []byte) (bool, error)

// ranger reads full keys of the database at one version. Badger allows any
// number of iterators at once in a read-only transaction.
type ranger struct {
	txn   *badger.Txn
	lines *badgerLog
	pins  *indexPins
}

// newest reads at the version that everything committed so far has at most. Of a
// closed database it is empty; its users ask closed first.
func (db *DB) newest() ranger {
	if db.closed.Load() {
		return ranger{}
	}
	return ranger{txn: db.badger.NewTransaction(false), lines: db.lines, pins: db.pins}
}

func (r ranger) version() uint64 {
	if r.txn == nil {
		return 0
	}
	return r.txn.ReadTs()
}

func (r ranger) discard() {
	if r.txn == nil {
		return
	}
	if r.lines.damage() != nil { // Badger counts an iterator as open if its creation has met the damage
		defer func() { _ = recover() }()
	}
	r.txn.Discard()
}

// get reads with an iterator: Badger's Get answers with an older version, or that
// there is none, when it cannot read a block. It also is no faster.
func (r ranger) get(key []byte) (value []byte, found bool, err error) {
	defer r.guard(debug.SetPanicOnFault(true), &err)
	w := walker{lines: r.lines}
	w.it, w.broken = r.pins.iterator(func() *badger.Iterator { return r.txn.NewKeyIterator(key, badger.IteratorOptions{}) })
	defer w.close(&err)
	if w.broken != nil {
		return nil, false, w.broken
	}
	func() {
		defer w.survive()
		w.it.Seek(key)
	}()
	if !w.it.Valid() || w.it.Item().IsDeletedOrExpired() {
		return nil, false, nil
	}
	// The item's own bytes may vanish with their memtable or table.
	value, err = w.it.Item().ValueCopy(nil)
	return value, err == nil, err
}

// iterator is indexPins.iterator for a range of keys.
func (r ranger) iterator(opts badger.IteratorOptions) (*badger.Iterator, error) {
	return r.pins.iterator(func() *badger.Iterator { return r.txn.NewIterator(opts) })
}

// guard ends a read that began with debug.SetPanicOnFault(true), and turns a panic into damage.
// Badger maps its tables, so a bad sector or a truncated file is a memory fault.
func (r ranger) guard(panickedOnFault bool, err *error) {
	debug.SetPanicOnFault(panickedOnFault)
	if p := recover(); p != nil {
		*err = r.lines.noteFlaw(fmt.Errorf("reading a table: %v", p))
	}
}

// walker stands on one key after the other, each with the newest value that its transaction
// sees; it has to be closed with what went wrong.
//
// Badger keeps what was overwritten and deleted until compactions drop it, and its own iterator
// steps over all of that. A key that changes with every request has tens of thousands of values:
// 40 ms for whoever scans past it. So this one asks Badger for everything, and seeks behind a key
// that goes on, and behind a known gap.
type walker struct {
	it      *badger.Iterator
	opts    badger.IteratorOptions
	ranger  ranger
	lines   *badgerLog
	reverse bool
	lo, hi  []byte // it looks for no key outside [lo, hi); hi nil: there is no end
	passed  []byte // the key that was done with last; in reverse, where the oldest value comes first, the one that it stands on
	version uint64 // of it, that was met last
	value   []byte // in reverse: the newest one of passed
	on      bool   // in reverse: it stands
	dead    deadRun
	broken  error
}

// patience is how many older values of a key are stepped over before it is left by a seek.
const patience = 8

func (w *walker) seek(key []byte) {
	defer w.survive()
	w.it.Seek(key)
	w.settle()
}

// next steps on.
func (w *walker) next() {
	defer w.survive()
	if !w.reverse {
		w.pass()
	}
	w.settle()
}

func (w *walker) settle() {
	if !w.reverse {
		w.forward()
		w.dead.end()
		return
	}
	for w.on = false; !w.on && w.it.Valid() && w.broken == nil && bytes.Compare(w.it.Item().Key(), w.lo) >= 0; {
		if w.on = w.backward(); !w.on && w.broken == nil {
			w.passedDeleted()
		}
	}
	w.dead.end()
}

// passedDeleted notes that the key that was passed is deleted, and leaves the gap around it if one is known.
func (w *walker) passedDeleted() {
	if g, ok := w.dead.pass(w.passed); ok {
		w.leaveRange([]byte(g.lo), []byte(g.hi))
	}
}

// skip moves on to the first key outside [lo, hi), if it stands inside.
func (w *walker) skip(lo, hi []byte) {
	if w.within(lo, hi, w.reverse) {
		defer w.survive()
		w.leaveRange(lo, hi)
		w.settle()
	}
}

// pass is done with what the iterator is at.
func (w *walker) pass() {
	item := w.it.Item()
	w.passed, w.version = append(w.passed[:0], item.Key()...), item.Version()
	w.it.Next()
}

// forward moves on to the next key that is there, or to the first behind the range, deleted or not.
func (w *walker) forward() {
	for older := 0; w.it.Valid() && w.broken == nil; {
		item := w.it.Item()
		order := bytes.Compare(item.Key(), w.passed)
		switch {
		case order > 0 && (!item.IsDeletedOrExpired() || w.hi != nil && bytes.Compare(item.Key(), w.hi) >= 0):
			return
		case order > 0:
			older = 0
			w.pass()
			w.passedDeleted()
		case order < 0 || item.Version() >= w.version:
			w.astray(item)
			return
		case older == patience:
			w.leave()
		default:
			older++
			w.pass()
		}
	}
}

// backward takes in the values of the next key, and leaves the iterator behind it; false: it is not there.
// A step back over a bad block repeats the block before it, and Badger forgets the error (v4.9.6): so the
// order is checked, too.
func (w *walker) backward() (found bool) {
	if item := w.it.Item(); len(w.passed) > 0 && bytes.Compare(item.Key(), w.passed) >= 0 {
		w.astray(item)
		return false
	}
	for older := 0; ; older++ {
		item := w.it.Item()
		if found = !item.IsDeletedOrExpired(); found {
			if w.value, w.broken = item.ValueCopy(w.value); w.broken != nil {
				return false
			}
		}
		w.pass()
		if !w.it.Valid() || !bytes.Equal(w.it.Item().Key(), w.passed) {
			return found
		}
		if w.it.Item().Version() <= w.version {
			w.astray(w.it.Item())
			return false
		}
		if older == patience {
			if w.value, found, w.broken = w.ranger.get(w.passed); w.broken == nil {
				w.leave()
			}
			return found
		}
	}
}

func (w *walker) astray(item *badger.Item) {
	w.broken = fmt.Errorf("key %x follows %x", item.Key(), w.passed)
}

// intact reports whether every block so far could be read.
func (w *walker) intact() bool {
	if w.broken == nil {
		w.broken = badgerProbe.failure(w.it)
	}
	return w.broken == nil
}

// leave seeks behind the key that was passed.
func (w *walker) leave() { w.leaveRange(w.passed, append(slices.Clip(w.passed), 0)) }

// leaveRange seeks behind [lo, hi).
func (w *walker) leaveRange(lo, hi []byte) {
	if !w.intact() { // a seek forgets the error
		return
	}
	if !w.reverse {
		w.it.Seek(hi)
		return
	}
	w.passed = append(w.passed[:0], lo...)
	// A table's iterator that stands in one block, and cannot read the one that it seeks in reverse, forgets that and
	// goes on before it (v4.9.6). A new one does not.
	w.it.Close()
	w.it, w.broken = w.ranger.iterator(w.opts)
	if w.broken != nil {
		return
	}
	end := len(w.passed) - 1
	if w.passed[end] == 0 {
		w.it.Seek(w.passed[:end])
		return
	}
	key := bytes.Repeat([]byte{0xff}, 2+MaxKey+1) // no key is between this and the one that was passed
	copy(key, w.passed[:end])
	key[end] = w.passed[end] - 1
	w.it.Seek(key)
}

// stands reports whether there is a key.
func (w *walker) stands() bool { return w.broken == nil && (w.on || !w.reverse && w.it.Valid()) }

// key is the one that it stands on, valid until it moves.
func (w *walker) key() []byte {
	if w.reverse {
		return w.passed
	}
	return w.it.Item().Key()
}

// give calls fn with the key, without its first skip bytes, and its value.
func (w *walker) give(skip int, fn visit) (more bool, err error) {
	key := w.key()[skip:]
	if w.reverse {
		return fn(key, w.value)
	}
	err = w.it.Item().Value(func(value []byte) (err error) {
		more, err = fn(key, value)
		return err
	})
	return more, err
}

// survive turns a panic into an error: Badger cuts a block up before it checks it.
func (w *walker) survive() {
	if r := recover(); r != nil && w.broken == nil {
		w.broken = fmt.Errorf("reading a block: %v", r)
	}
}

// close ends the iterator; what it could not read goes before any other error,
// since that may follow from it.
func (w *walker) close(err *error) {
	w.intact()
	func() {
		defer w.survive()
		w.it.Close()
	}()
	if isEnvironmental(w.broken) || object.IsKind(w.broken, object.KindUnavailable) {
		*err = w.broken
		return
	}
	if w.broken != nil {
		*err = w.lines.noteFlaw(fmt.Errorf("a table cannot be read: %w", w.broken))
		return
	}
	if damage := w.lines.unreadable(); damage != nil {
		*err = damage
	}
}

// open makes an iterator that stands at the first key of [lo, hi) in its direction. known, which may
// be nil, are the gaps of r's version.
func (r ranger) open(lo, hi []byte, reverse bool, known *gaps) *walker {
	w := &walker{ranger: r, reverse: reverse, lo: lo, hi: hi, lines: r.lines, opts: badger.IteratorOptions{Reverse: reverse, AllVersions: true, Prefix: commonPrefix(lo, hi)}}
	w.dead = deadRun{known: known, stored: w}
	w.it, w.broken = r.iterator(w.opts)
	if w.broken != nil {
		return w
	}
	if !reverse {
		w.seek(lo)
		return w
	}
	// Badger seeks to the last key at or below hi.
	w.seek(hi)
	if w.stands() && bytes.Equal(w.key(), hi) {
		w.next()
	}
	if w.stands() && bytes.Compare(w.key(), hi) >= 0 {
		w.broken = fmt.Errorf("key %x is not below %x", w.key(), hi)
	}
	return w
}

// commonPrefix is what every key between the two starts with: it lets Badger
// leave out tables.
func commonPrefix(lo, hi []byte) []byte {
	n := 0
	for n < len(lo) && n < len(hi) && lo[n] == hi[n] {
		n++
	}
	return lo[:n]
}

// within reports whether the iterator stands on a key of [lo, hi).
func (w *walker) within(lo, hi []byte, reverse bool) bool {
	if !w.stands() {
		return false
	}
	if reverse {
		return bytes.Compare(w.key(), lo) >= 0
	}
	return hi == nil || bytes.Compare(w.key(), hi) < 0
}

// ascend calls fn with the full keys of [lo, hi); a nil hi means no end.
func (r ranger) ascend(lo, hi []byte, fn visit) (err error) {
	defer r.guard(debug.SetPanicOnFault(true), &err)
	w := r.open(lo, hi, false, nil)
	defer w.close(&err)
	for ; w.within(lo, hi, false); w.next() {
		if more, err := w.give(0, fn); err != nil || !more {
			return err
		}
	}
	return nil
}

// usable is nil while the database can be read and written.
func (db *DB) usable(op string) error {
	if db.closed.Load() {
		return errClosed(op)
	}
	return db.lines.unreadable()
}

func errClosed(op string) error {
	return &object.Error{Op: op, Kind: object.KindUnavailable, Err: errors.New("the metadata database is closed")}
}
