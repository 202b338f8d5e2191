package group

import "github.com/hashicorp/raft"

// This file lets a leader's machine work on entries while they are synced and replicated. See DESIGN.md,
// "Evaluating during the sync".

// evaluator is a Machine that can do the work of an Apply in advance, without any effect.
type evaluator interface {
	EvaluateAhead(entries []Entry)
}

// offerAhead passes entries that the leader has written to evaluateAhead, if they are the next to be
// applied. It does not block.
func (f *fsm) offerAhead(logs []*raft.Log) {
	if len(logs) == 0 || logs[0].Index != f.through.Load()+1 {
		return
	}
	entries := make([]Entry, len(logs))
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			return
		}
		entries[i] = Entry{Index: l.Index, Term: l.Term, Data: l.Data}
	}
	select {
	case f.ahead <- entries:
	default:
	}
}

// evaluateAhead evaluates what is offered, until done is closed.
func (f *fsm) evaluateAhead(m evaluator, done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case entries := <-f.ahead:
			f.applying.Lock()
			if !f.retired && f.g.failure.Load() == nil && entries[0].Index > f.g.cfg.Machine.Applied() {
				m.EvaluateAhead(entries)
			}
			f.applying.Unlock()
		}
	}
}
