package meta

import (
	"bytes"
	"runtime/debug"
)

// scan merges the stored keys of a state with its changes over [start, end) of the partition.
// fn may change what lies ahead.
func (p *Partition) scan(s state, start, end []byte, reverse bool, fn visit) (err error) {
	if err := p.db.usable("scan"); err != nil {
		return err
	}
	if end != nil && bytes.Compare(start, end) >= 0 {
		return nil
	}
	lo, hi := p.limits(start, end)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // see guard; the walker recovers
	w := s.open(lo, hi, reverse, s.gaps)
	defer w.close(&err)
	c, dead := newCursor(s.changes, start, end, reverse), deadRun{stored: w}
	if s.changes != nil {
		dead.known = s.changes.gaps
	}
	defer func() {
		if n := w.dead.total + dead.total; n > 0 {
			p.db.deadSteps.Add(n)
		}
	}()
	for {
		if !w.intact() { // the next key may lie beyond a bad block; close reports it
			return nil
		}
		stored := w.within(lo, hi, reverse)
		var key []byte
		if stored {
			key = w.key()[len(p.prefix):]
		}
		more, err := true, error(nil)
		switch e, ok := c.peek(); {
		case ok && (!stored || !c.before(key, e.key)):
			stored = stored && string(key) == e.key // the change replaces the stored key
			c.pop()
			if !e.deleted {
				dead.end()
				more, err = fn([]byte(e.key), e.value)
			} else if g, ok := dead.pass([]byte(e.key)); ok {
				c.skip(g)
				w.skip(p.full([]byte(g.lo)), p.full([]byte(g.hi)))
				continue
			}
		case stored:
			dead.end()
			c.pass(key)
			more, err = w.give(len(p.prefix), fn)
		default:
			dead.end()
			return nil
		}
		if err != nil || !more {
			return err
		}
		if stored {
			w.next()
		}
	}
}

// DeadSteps counts the deleted keys that scans have stepped over since Open.
func (db *DB) DeadSteps() int64 { return db.deadSteps.Load() }

// cursor walks the changes of a scan.
type cursor struct {
	changes *overlay
	lo, hi  []byte // what is left of the range: [lo, hi)
	open    bool   // the range has no end
	reverse bool

	next    entry
	ok      bool // there is a next entry
	foundAt int  // overlay.puts when next was looked up; -1: it was not
}

func newCursor(changes *overlay, start, end []byte, reverse bool) cursor {
	if changes == nil {
		return cursor{}
	}
	return cursor{changes: changes, lo: bytes.Clone(start), hi: bytes.Clone(end), open: end == nil, reverse: reverse, foundAt: -1}
}

// peek returns the next change in the range.
func (c *cursor) peek() (entry, bool) {
	if c.changes == nil || c.foundAt == c.changes.puts {
		return c.next, c.ok
	}
	c.foundAt = c.changes.puts
	if c.reverse {
		c.next, c.ok = c.changes.below(string(c.hi), c.open)
		c.ok = c.ok && c.next.key >= string(c.lo)
	} else {
		c.next, c.ok = c.changes.from(string(c.lo))
		c.ok = c.ok && (c.open || c.next.key < string(c.hi))
	}
	return c.next, c.ok
}

// before reports whether the scan reaches a stored key before a changed one.
func (c *cursor) before(stored []byte, changed string) bool {
	if c.reverse {
		return string(stored) > changed
	}
	return string(stored) < changed
}

// pop moves the cursor past the change that peek returned.
func (c *cursor) pop() {
	c.pass([]byte(c.next.key))
	c.foundAt = -1
}

// skip moves the cursor past the gap around the change that it has popped.
func (c *cursor) skip(g gap) {
	if c.reverse {
		c.hi = append(c.hi[:0], g.lo...)
	} else {
		c.lo = append(c.lo[:0], g.hi...)
	}
}

// pass moves the cursor past key.
func (c *cursor) pass(key []byte) {
	switch {
	case c.changes == nil:
	case c.reverse:
		c.hi, c.open = append(c.hi[:0], key...), false
	default:
		c.lo = append(append(c.lo[:0], key...), 0)
	}
}
