package access

import (
	"context"
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/tracing"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A leader with a lease knows its read index without asking anybody, so one call fetches the
// indexes of many partitions for many readers. The request is a list of 2-byte partition ids, the
// response a list of 8-byte indexes, both big-endian. For 0 and for noLease the reader falls back
// to MethodIndex.

const (
	// noLease is the index of a partition for which the node has no lease.
	noLease = math.MaxUint64
	// noLeasePause is how long readers then skip the call, which would only delay them.
	noLeasePause = 250 * time.Millisecond
	// leasedWait bounds how long the partitions of one call may apply what they have committed. It
	// is short because the readers of all other partitions wait too.
	leasedWait = 2 * time.Millisecond
)

// indexCalls runs one call at a time to one node. Readers join the next call, never the one in
// flight, whose indexes may have been taken before they began.
type indexCalls struct {
	mu   sync.Mutex // guards the fields below, and next.ids and next.ctx
	next *indexCall
	busy bool
}

type indexCall struct {
	ctx     context.Context // carries the span of one of its readers, if any is traced
	ids     []object.PartitionID
	done    chan struct{} // closed once indexes is set
	indexes []byte        // nil if the call failed
}

// pendingIndex is one partition's place in a call.
type pendingIndex struct {
	call *indexCall
	at   int
	pt   *partition
}

// wait returns the read index for the replica l, or 0 if there is none.
func (w pendingIndex) wait(ctx context.Context, l *local) uint64 {
	if w.call == nil {
		return 0
	}
	select {
	case <-w.call.done:
	case <-ctx.Done():
		return 0
	case <-l.ctx.Done():
		return 0
	}
	if w.call.indexes == nil {
		return 0
	}
	index := binary.BigEndian.Uint64(w.call.indexes[8*w.at:])
	if index == noLease {
		until := time.Now().Add(noLeasePause)
		w.pt.noLeaseUntil.Store(&until)
		return 0
	}
	return index
}

// lacksLease reports whether the partition's leader said a moment ago that it has no lease.
func (pt *partition) lacksLease() bool {
	until := pt.noLeaseUntil.Load()
	return until != nil && time.Until(*until) > 0
}

func (p *Partitions) usesLeases() bool { return p.cfg.Leases != nil && p.cfg.Leases() }

// requestIndex asks for a partition's read index in the next call to its leader. It does not block.
// start, if not nil, must be run to send the call.
func (p *Partitions) requestIndex(ctx context.Context, pt *partition) (w pendingIndex, start func()) {
	node := pt.leaderBut(p.cfg.Self)
	if node == "" || pt.lacksLease() || p.suspects.has(node) {
		return w, nil
	}
	found, ok := p.indexCalls.Load(node)
	if !ok {
		found, _ = p.indexCalls.LoadOrStore(node, &indexCalls{})
	}
	calls := found.(*indexCalls)
	calls.mu.Lock()
	defer calls.mu.Unlock()
	if calls.next == nil {
		calls.next = &indexCall{ctx: p.ctx, done: make(chan struct{})}
	}
	calls.next.ctx = tracing.Carry(calls.next.ctx, ctx)
	w = pendingIndex{calls.next, slices.Index(calls.next.ids, pt.id), pt}
	if w.at < 0 {
		w.at, w.call.ids = len(w.call.ids), append(w.call.ids, pt.id)
	}
	if !calls.busy {
		calls.busy, start = true, func() { p.runIndexCalls(node, calls) }
	}
	return w, start
}

// leasedIndex returns a partition's read index if its leader has a lease, and 0 otherwise.
func (p *Partitions) leasedIndex(ctx context.Context, pt *partition, l *local) uint64 {
	if !p.usesLeases() {
		return 0
	}
	w, start := p.requestIndex(ctx, pt)
	if start != nil {
		go start()
	}
	return w.wait(ctx, l)
}

func (p *Partitions) runIndexCalls(node string, calls *indexCalls) {
	for {
		calls.mu.Lock()
		call := calls.next
		calls.next, calls.busy = nil, call != nil
		calls.mu.Unlock()
		if call == nil {
			return
		}
		if !p.suspects.has(node) { // else its readers have waited out one timeout already
			call.indexes = p.fetchIndexes(call.ctx, node, call.ids)
		}
		close(call.done)
	}
}

// fetchIndexes returns a node's response, or nil if the call failed.
func (p *Partitions) fetchIndexes(ctx context.Context, node string, ids []object.PartitionID) []byte {
	request := make([]byte, 0, 2*len(ids))
	for _, id := range ids {
		request = binary.BigEndian.AppendUint16(request, uint16(id))
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.ReadWait)
	defer cancel()
	response, err := p.call(ctx, node, MethodLeasedIndexes, request)
	if err != nil || len(response) != 8*len(ids) {
		return nil
	}
	return response
}

func (p *Partitions) serveLeasedIndexes(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request)%2 != 0 || len(request) > 2*object.MaxPartitions {
		return nil, object.Errorf(object.KindInvalid, "malformed request for read indexes: %d bytes", len(request))
	}
	ctx, cancel := context.WithTimeout(ctx, leasedWait)
	defer cancel()
	response := make([]byte, 0, 4*len(request))
	for id := range slices.Chunk(request, 2) {
		index := uint64(noLease)
		if _, l, _ := p.replica(object.PartitionID(binary.BigEndian.Uint16(id))); l != nil {
			if l.Group.LeadsForSure() {
				index, _ = l.Group.ReadIndex(ctx) // 0 on an error
			}
			l.uses.Done()
		}
		response = binary.BigEndian.AppendUint64(response, index)
	}
	return response, nil
}
