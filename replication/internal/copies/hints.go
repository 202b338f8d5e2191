package copies

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxHints bounds the reports that wait; of others it is only known that there are some.
	maxHints    = 8192
	hintWorkers = 4
	hintDelay   = 2 * time.Second // after the first try that fails; then four times as long, up to half a minute
	hintTries   = 5
	// tellTries is how often a holder is told of one chunk. Then it is away, and will be
	// asked to compare its chunks once it answers.
	tellTries = 2
	// commitTries is for a chunk that its owner does not reference: the upload may go on for an hour.
	commitTries  = 32
	repairBound  = 5 * time.Minute
	remindPeriod = 5 * time.Second
)

// hint is a report that a node's copy is missing or bad.
type hint struct {
	chunk Chunk
	node  string
}

type hintKey struct {
	id   object.ChunkID
	node string
}

// trial is how far a report has come.
type trial struct {
	tries    int
	unwanted bool // by the owner, when it was last asked: it counts for nothing yet
}

// hints are the reports that wait. One that is in open is in ready, with a worker
// or with a timer.
type hints struct {
	ready chan hint

	mu   sync.Mutex // guards what follows
	open map[hintKey]*trial
	owed map[string]int // holders that could not be told of chunks that they lack, and of how many
}

func newHints() *hints {
	return &hints{ready: make(chan hint, maxHints), open: map[hintKey]*trial{}, owed: map[string]int{}}
}

// add takes a report, or knows it already; false: there are too many.
func (h *hints) add(n hint) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := hintKey{n.chunk.ID, n.node}
	if _, known := h.open[key]; known {
		return true
	}
	if len(h.open) == maxHints {
		return false
	}
	h.open[key] = &trial{}
	h.ready <- n // has room: there are no more than are open
	return true
}

// waiting counts the copies that are known to be missing or bad, and not dealt with. Those of a
// node that does not count are others' by now; what it is owed is kept, should it come back.
func (h *hints) waiting(counts func(node string) bool) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, t := range h.open {
		if !t.unwanted {
			n++
		}
	}
	for node, more := range h.owed {
		if counts == nil || counts(node) {
			n += more
		}
	}
	return n
}

// Lacking returns the nodes whose copies Stats.Waiting may count.
func (s *Store) Lacking() []string {
	s.hints.mu.Lock()
	defer s.hints.mu.Unlock()
	nodes := maps.Clone(s.hints.owed)
	for key, t := range s.hints.open {
		if !t.unwanted {
			nodes[key.node]++
		}
	}
	return slices.Sorted(maps.Keys(nodes))
}

// owes reports whether a holder is to be told of chunks that it lacks: it did not answer of late.
func (h *hints) owes(node string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.owed[node] > 0
}

// failed counts a try of at most most, and returns when to make the next one; 0 for never.
func (h *hints) failed(n hint, most int, unwanted bool) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := hintKey{n.chunk.ID, n.node}
	t := h.open[key]
	t.unwanted = unwanted
	if t.tries++; t.tries >= most {
		delete(h.open, key)
		return 0
	}
	steps := 2
	if unwanted {
		steps = 3 // it costs a question to the owner only, but there may be many
	}
	return hintDelay << (2 * min(t.tries-1, steps))
}

func (h *hints) done(n hint) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.open, hintKey{n.chunk.ID, n.node})
}

// owe notes that a holder lacks so many chunks, and could not be told.
func (h *hints) owe(node string, chunks int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.owed[node] += chunks
}

// debts are the holders to be told that they lack chunks, and how many.
func (h *hints) debts() map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.owed)
}

// paid notes that a holder was told of so many.
func (h *hints) paid(node string, n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owed[node] -= n; h.owed[node] <= 0 {
		delete(h.owed, node)
	}
}

// hint takes a report. One for which there is no room is owed.
func (s *Store) hint(h hint) {
	if !s.hints.add(h) {
		s.lacks(h.node, 1)
	}
}

// lacks has a holder compare its chunks with the owners' lists, at once or when it answers again.
func (s *Store) lacks(node string, chunks int) {
	switch {
	case node != s.o.Self:
		s.hints.owe(node, chunks)
	case s.o.Compare != nil:
		s.o.Compare(chunks)
	}
}

// Report tells of a chunk whose copy or shard here was found bad, by whoever found
// it: Run gets it from the others. Where there are none, it has the loss counted.
func (s *Store) Report(c Chunk) {
	s.missed(c, s.o.Self, object.Errorf(object.KindCorrupt, "it failed a check and was quarantined"))
}

// Run deals with reports of missing and bad copies until ctx or the store ends:
// those about this node it repairs, others it passes on to the holder. One that is away
// is asked to compare its chunks as soon as it answers. A repair that comes to nothing
// is tried again for some minutes, then this node compares; while the chunk is not
// committed, for an hour.
func (s *Store) Run(ctx context.Context) {
	ctx, cancel := s.bounded(ctx)
	defer cancel()
	var all sync.WaitGroup
	for range hintWorkers {
		all.Go(func() {
			for {
				select {
				case <-ctx.Done():
					return
				case h := <-s.hints.ready:
					s.settle(ctx, h)
				}
			}
		})
	}
	all.Go(func() { s.remind(ctx) })
	all.Wait()
}

// remind tells holders that were away that they lack chunks, as soon as they answer.
func (s *Store) remind(ctx context.Context) {
	tick := time.NewTicker(remindPeriod)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		var all sync.WaitGroup
		for node, n := range s.hints.debts() {
			all.Go(func() {
				if s.o.Known != nil && !s.o.Known(node) {
					s.hints.paid(node, n)
					return
				}
				err := s.tellToCompare(ctx, node, n)
				if err == nil {
					s.hints.paid(node, n)
				}
				s.log.Debug("asked a node that was offline to fetch its missing chunks", "node", node, "chunks", n, "err", err)
			})
		}
		all.Wait()
	}
}

func (s *Store) settle(ctx context.Context, h hint) {
	if h.node != s.o.Self {
		if s.hints.owes(h.node) { // a worker that waits for it again mends nothing here meanwhile
			s.hints.done(h)
			s.lacks(h.node, 1)
		} else if err := s.report(ctx, h.node, h.chunk); err == nil {
			s.hints.done(h)
		} else if next := s.hints.failed(h, tellTries, false); next > 0 {
			time.AfterFunc(next, func() { s.hints.ready <- h })
		} else {
			s.lacks(h.node, 1)
		}
		return
	}
	// Nobody is asked for a chunk that is not wanted: who finds that others lack it reports that to them,
	// and they would keep each other looking for good for what was deleted long ago.
	err := s.wanted(ctx, h.chunk.ID)
	if err == nil {
		if err = s.pace.Wait(ctx, max(h.chunk.Length, 1)); err == nil {
			rctx, cancel := context.WithTimeout(ctx, repairBound)
			err = s.Repair(rctx, h.chunk)
			cancel()
		}
	}
	if err == nil {
		s.hints.done(h)
		return
	}
	unwanted, most := errors.Is(err, errUnwanted), hintTries
	if unwanted {
		most = commitTries
	} else if p, err := s.locate(h.chunk.ID, h.chunk.Scheme); err == nil && p.alone(s.o.Self) {
		most = 1 // no other node can come back with it
	}
	next := s.hints.failed(h, most, unwanted)
	switch {
	case next > 0:
		time.AfterFunc(next, func() { s.hints.ready <- h })
	case !unwanted:
		s.stats.repairFailed.Add(1)
		s.log.Warn("a missing or damaged copy was not repaired; the comparison with the owners' lists retries every minute",
			"chunk", h.chunk.ID.String(), "err", err)
		s.lacks(s.o.Self, 1)
	}
}
