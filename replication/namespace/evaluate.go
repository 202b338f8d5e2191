package namespace

import (
	"bytes"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/group"
)

// evaluation is what entries would change. It has no effect until its transaction commits.
type evaluation struct {
	entries []group.Entry
	results []any
	state   *state
	resume  func() bool // set if the transaction is suspended
}

// evaluate runs the first entries in a new transaction, which the caller must end. If the state has an
// error, the last of those entries caused it.
func (m *Machine) evaluate(entries []group.Entry) *evaluation {
	s := &state{txn: m.o.Store.Begin(), part: m.o.Partition, txLow: m.txLow.Load(), covers: m.covers.Load()}
	if s.covers == nil {
		s.covers = s.loadCoverage()
	}
	results := make([]any, 0, len(entries))
	for _, e := range entries {
		results = append(results, s.apply(e))
		// A control state change is written alone, which bounds the replay after a crash
		// (../DESIGN.md, "Start and stop").
		if keys, bytes := s.txn.Size(); s.err != nil || s.controlled || keys > m.o.MaxKeys/2 || bytes > m.o.MaxBytes/2 ||
			m.captures.awaits(s.marker) {
			break
		}
	}
	if s.err == nil {
		s.storeUsage()
	}
	return &evaluation{entries: entries[:len(results)], results: results, state: s}
}

// EvaluateAhead does the work of Apply for entries that are not committed yet, and changes nothing. The
// next Apply uses that work if it begins with the same entries. The two must not run concurrently.
func (m *Machine) EvaluateAhead(entries []group.Entry) {
	ev := m.evaluate(entries)
	if ev.resume = ev.state.txn.Suspend(); ev.state.err == nil {
		m.ahead = ev
	}
}

// resumeAhead returns what EvaluateAhead has computed for the first entries on the current state, or nil.
func (m *Machine) resumeAhead(entries []group.Entry) *evaluation {
	ev := m.ahead
	m.ahead = nil
	if ev == nil || len(ev.entries) > len(entries) || !slices.EqualFunc(ev.entries, entries[:len(ev.entries)], sameEntry) || !ev.resume() {
		return nil
	}
	return ev
}

func sameEntry(a, b group.Entry) bool {
	return a.Index == b.Index && a.Term == b.Term && bytes.Equal(a.Data, b.Data)
}
