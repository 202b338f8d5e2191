package transport

import (
	"sync"

	"github.com/hashicorp/raft"
)

// maxEarlyBytes bounds an early request, which does not wait for room in the link's queue.
const maxEarlyBytes = 128 << 10

// early is a request that left before Raft made it. Its response waits here for Raft's request.
type early struct {
	prev, last entryID

	mu       sync.Mutex // guards what follows
	answered bool
	resp     raft.AppendEntriesResponse
	err      error
	claim    *future
}

// SendEarly sends entries that the leader is still syncing, so that the follower syncs at the same
// time. It sends them only if they directly follow Raft's last request and nothing has to wait.
// Raft learns of the response only when it requests the same entries, after the leader's sync.
func (pl *pipeline) SendEarly(entries []*raft.Log, committed uint64) {
	size := 0
	for _, e := range entries {
		size += entrySize(e)
	}
	if size > maxEarlyBytes || !pl.sending.TryLock() {
		return
	}
	defer pl.sending.Unlock()
	l, prev := pl.l.Load(), pl.end
	if l == nil || pl.early != nil || pl.ctx.Err() != nil || entries[0].Term != pl.term || entries[0].Index != prev.index+1 {
		return
	}
	if _, ok := pl.g.inTerm(pl.term); !ok {
		return
	}
	select {
	case pl.slots <- struct{}{}:
	default:
		return
	}
	args := &raft.AppendEntriesRequest{
		RPCHeader: pl.header, Term: pl.term, PrevLogEntry: prev.index, PrevLogTerm: prev.term,
		Entries: entries, LeaderCommitIndex: committed,
	}
	e := &early{prev: prev, last: lastOf(args)}
	frame, ex := pl.g.appendFrame(pl.p.node, args, size, func(resp raft.AppendEntriesResponse, err error) {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.answered, e.resp, e.err = true, resp, err; e.claim != nil {
			pl.settle(e.claim, resp, err)
		}
		<-pl.slots
	})
	if _, err := l.post(frame, ex); err != nil {
		<-pl.slots // Raft's own request will meet the error
		return
	}
	pl.early = e
}

// claimEarly returns the future for a request whose entries were sent early, or nil. The caller
// holds pl.sending.
func (pl *pipeline) claimEarly(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) *future {
	e := pl.early
	if e == nil || len(args.Entries) == 0 {
		return nil
	}
	pl.early = nil
	if e.prev != (entryID{args.PrevLogEntry, args.PrevLogTerm}) || e.last != lastOf(args) {
		return nil // the follower skips the entries that it gets twice
	}
	f := newFuture(args, resp)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.claim = f; e.answered {
		pl.settle(f, e.resp, e.err)
	}
	return f
}
