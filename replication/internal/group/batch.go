package group

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/fair"
)

// This file passes proposals to raft. See DESIGN.md, "Batches of a sole voter".

// proposal has a slot from before it is submitted until its outcome is known, whether its caller still
// waits or not.
type proposal struct {
	// raft is cleared once it has the entry. A stopped raft may never respond, and the goroutine that waits
	// for it must not keep the node in memory.
	raft  *raft.Raft
	data  []byte
	user  string
	round int // for interleave
	final func()
	done  chan outcome // has room for the outcome
}

// batcher is safe for concurrent use. It waits for raft in goroutines of its own, because raft's futures
// take no context.
type batcher struct {
	slots *fair.Pool // one unit for each proposal under way

	mu      sync.Mutex // guards the fields below
	busy    bool       // a batch of enqueue is being committed
	waiting []*proposal
}

// submit passes a proposal to raft at once.
func (b *batcher) submit(p *proposal) { go b.commit([]*proposal{p}) }

// enqueue passes a proposal to raft once the batch before it is applied, together with all others that wait.
func (b *batcher) enqueue(p *proposal) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.busy {
		b.waiting = append(b.waiting, p)
		return
	}
	b.busy = true
	go func() {
		for batch := []*proposal{p}; batch != nil; batch = b.next() {
			b.commit(batch)
		}
	}()
}

// next returns the following batch, or nil if none waits.
func (b *batcher) next() []*proposal {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(len(b.waiting), maxAppendEntries) // more would wait for room in raft's queue
	if b.busy = n > 0; !b.busy {
		return nil
	}
	if n < len(b.waiting) {
		interleave(b.waiting)
	}
	batch := slices.Clone(b.waiting[:n])
	b.waiting = slices.Delete(b.waiting, 0, n)
	return batch
}

// interleave orders proposals so that their users take turns, and keeps the order of each user's.
func interleave(list []*proposal) {
	counts := map[string]int{}
	for _, p := range list {
		p.round = counts[p.user]
		counts[p.user]++
	}
	if len(counts) > 1 {
		slices.SortStableFunc(list, func(a, b *proposal) int { return a.round - b.round })
	}
}

// inflight returns the number of proposals under way, and its limit.
func (b *batcher) inflight() (n, limit int) {
	used, _ := b.slots.Usage()
	return int(used), int(b.slots.Capacity())
}

// withdraw ends a proposal that is still waiting, and reports whether it was.
func (b *batcher) withdraw(p *proposal) bool {
	b.mu.Lock()
	i := slices.Index(b.waiting, p)
	if i >= 0 {
		b.waiting = slices.Delete(b.waiting, i, i+1)
	}
	b.mu.Unlock()
	if i >= 0 {
		p.final()
		b.slots.Release(p.user, 1)
	}
	return i >= 0
}

// commit delivers the outcomes of a batch.
func (b *batcher) commit(batch []*proposal) {
	futures := make([]raft.ApplyFuture, len(batch))
	for i, p := range batch {
		futures[i], p.raft = p.raft.Apply(p.data, enqueueTimeout), nil
	}
	for i, p := range batch {
		o := outcome{err: futures[i].Error()}
		if o.err == nil {
			o.result = futures[i].Response()
		}
		p.final()
		p.done <- o
		b.slots.Release(p.user, 1)
	}
}
