// Package calls makes a call take effect once, although a successor serves it again after a crash. The
// one change that decides a call is recorded together with the call's ID. See internal/keeper/DESIGN.md.
package calls

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
)

// ID identifies a call for as long as the mount lasts. The call with the ID 0 is never served again.
type ID uint64

type decidingKey struct{}

// Deciding returns the context for the change that decides a call.
func Deciding(ctx context.Context, id ID) context.Context {
	if id == 0 {
		return ctx
	}
	return context.WithValue(ctx, decidingKey{}, id)
}

// DecidedBy returns the ID that Deciding was given, or 0.
func DecidedBy(ctx context.Context) ID {
	id, _ := ctx.Value(decidingKey{}).(ID)
	return id
}

// Table has the calls in progress that have taken effect, or may have. It is safe for concurrent use, and
// its lock precedes only the journal's.
type Table struct {
	journal   *journal.Journal
	inherited map[ID]*Inherited // never changes after Inherit
	failed    map[ID]error      // likewise
	count     atomic.Int32      // of records and failures; spares most calls the lock

	mu       sync.Mutex // guards the fields below
	records  map[ID]*journal.Record
	failures map[ID]journal.Record
	saved    journal.Call
}

// Inherited is a call for which an earlier worker has made a change, or sent a request.
type Inherited struct {
	journal.Call
	known chan struct{} // closed once done, err and Result are final
	done  bool
	err   error
}

// New returns an empty table. The journal may be nil if no call has an ID.
func New(j *journal.Journal) *Table {
	return &Table{journal: j, records: map[ID]*journal.Record{}, failures: map[ID]journal.Record{}}
}

// put adds the record of a call to tx.
func (t *Table) put(tx *journal.Tx, v journal.Call) {
	t.mu.Lock()
	defer t.mu.Unlock()
	record := t.records[ID(v.ID)]
	if record == nil {
		record = new(journal.Record)
		t.records[ID(v.ID)] = record
		t.count.Add(1)
	}
	t.saved = v
	tx.Put(record, &t.saved)
}

// Done records in tx, which has a call's change, that the call has taken effect with a result.
func (t *Table) Done(tx *journal.Tx, id ID, result uint64) {
	if id != 0 {
		t.put(tx, journal.Call{ID: uint64(id), Result: result})
	}
}

// Undo records in tx that a call has had no effect after all.
func (t *Table) Undo(tx *journal.Tx, id ID) {
	if t.count.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if record := t.records[id]; record != nil {
		tx.Remove(record)
		delete(t.records, id)
		t.count.Add(-1)
	}
}

// Sending must precede the request that decides a call. Call Sent before its token is done with.
func (t *Table) Sending(id ID, token journal.Token, request string) {
	tx := journal.Tx{Journal: t.journal}
	t.put(&tx, journal.Call{ID: uint64(id), Token: token, Request: request})
	tx.Commit()
}

// Sent records the outcome of a request, unless its call has ended.
func (t *Table) Sent(id ID, result uint64, done bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if record := t.records[id]; record != nil && done {
		t.journal.Put(record, &journal.Call{ID: uint64(id), Result: result})
	} else if record != nil {
		t.journal.Remove(record)
	}
}

// Fail records the error of a call, in place of Sent if the outcome of its request stays unknown. It must
// precede the note that the call has reported a loss.
func (t *Table) Fail(id ID, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failLocked(id, err)
}

func (t *Table) failLocked(id ID, err error) {
	if record, ok := t.failures[id]; !ok && id != 0 {
		t.journal.Put(&record, &journal.Failure{Call: uint64(id), Error: journal.ErrorOf(err)})
		t.failures[id] = record
		t.count.Add(1)
	}
}

// Failure returns what an earlier worker has given to Fail, or nil.
func (t *Table) Failure(id ID) error { return t.failed[id] }

// End must follow the reply to each call.
func (t *Table) End(id ID) {
	if t.count.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if record := t.records[id]; record != nil {
		t.journal.Remove(record)
		delete(t.records, id)
		t.count.Add(-1)
	}
	if record, ok := t.failures[id]; ok {
		t.journal.Remove(&record)
		delete(t.failures, id)
		t.count.Add(-1)
	}
}

// HasEnded reports whether a call that was inherited has got its reply.
func (t *Table) HasEnded(id ID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records[id] == nil
}

// Inherit restores the calls that the frontend will serve again, and returns those whose outcome is
// unknown. Resolve each. It must precede all other calls.
func (t *Table) Inherit(isUnanswered func(ID) bool) (unknown []*Inherited) {
	t.inherited, t.failed = map[ID]*Inherited{}, map[ID]error{}
	for record, v := range journal.Inherited[journal.Failure](t.journal) {
		if id := ID(v.Call); isUnanswered(id) {
			t.failed[id], t.failures[id] = v.Error.Err(), record
			t.count.Add(1)
		} else {
			t.journal.Remove(&record)
		}
	}
	for record, v := range journal.Inherited[journal.Call](t.journal) {
		if !isUnanswered(ID(v.ID)) {
			t.journal.Remove(&record)
			continue
		}
		c := &Inherited{Call: v, known: make(chan struct{}), done: v.Token.Seq == 0}
		t.inherited[ID(v.ID)], t.records[ID(v.ID)] = c, &record
		if t.count.Add(1); !c.done {
			c.err = t.failed[ID(v.ID)]
		}
		if c.done || c.err != nil {
			close(c.known)
		} else {
			unknown = append(unknown, c)
		}
	}
	return unknown
}

// Resolve is Sent for a request that an earlier worker has sent.
func (t *Table) Resolve(c *Inherited, result uint64, done bool) {
	t.Sent(ID(c.ID), result, done)
	c.Result, c.done = result, done
	close(c.known)
}

// Abandon is Resolve for a request that must not be repeated. Its call fails, unless it has ended.
func (t *Table) Abandon(c *Inherited, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.records[ID(c.ID)] != nil {
		t.failLocked(ID(c.ID), err)
	}
	c.err = err
	close(c.known)
}

// IsInherited reports whether an earlier worker may have made a call's change.
func (t *Table) IsInherited(id ID) bool { return t.inherited[id] != nil }

// Outcome reports whether an earlier worker has made a call's change, and returns its result. It waits
// until that is known.
func (t *Table) Outcome(ctx context.Context, id ID) (result uint64, done bool, _ error) {
	c := t.inherited[id]
	if c == nil {
		return 0, false, nil
	}
	select {
	case <-c.known:
		return c.Result, c.done, c.err
	default: // even if ctx has ended
	}
	select {
	case <-c.known:
		return c.Result, c.done, c.err
	case <-ctx.Done():
		return 0, false, context.Cause(ctx)
	}
}
