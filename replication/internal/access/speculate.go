package access

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Speculation reads the local replicas of several partitions first, and then confirms in one round
// of calls that none of them was stale. It is for one goroutine.
type Speculation struct {
	p     *Partitions
	reads []speculativeRead
}

type speculativeRead struct {
	pt             *partition
	l              *local
	swaps, applied uint64 // of the machine, before it was read
}

// Speculate begins a speculation, or returns nil while leases are off. The caller closes it.
func (p *Partitions) Speculate() *Speculation {
	if !p.usesLeases() {
		return nil
	}
	return &Speculation{p: p, reads: make([]speculativeRead, 0, 4)}
}

// Machine returns the local state machine of a partition, which may be stale, or nil if there is
// none or its leader is known to have no lease. Nothing that is read from it may be used or cached
// before Confirm.
func (s *Speculation) Machine(id object.PartitionID) *Machine {
	if i := slices.IndexFunc(s.reads, func(r speculativeRead) bool { return r.pt.id == id }); i >= 0 {
		return s.reads[i].l.Machine
	}
	pt, l, _ := s.p.replica(id)
	if l == nil {
		return nil
	}
	swaps, whole := l.Machine.whole()
	if !whole || l.Machine.Damage() != nil || pt.lacksLease() && !l.leads() {
		l.uses.Done()
		return nil
	}
	s.reads = append(s.reads, speculativeRead{pt, l, swaps, l.Machine.Applied()})
	return l.Machine
}

// Confirm reports whether everything that was read was true at the moment of the call.
//
// That holds for a partition that has committed nothing since it was read. For any other, Confirm
// waits until the local replica is current, and then asks unchanged whether what was read from it
// has stayed the same throughout.
func (s *Speculation) Confirm(ctx context.Context, unchanged func(object.PartitionID) bool) bool {
	pending := make([]pendingIndex, len(s.reads))
	var starts []func()
	for i, r := range s.reads {
		if !r.l.leads() {
			var start func()
			if pending[i], start = s.p.requestIndex(ctx, r.pt); start != nil {
				starts = append(starts, start)
			}
		}
	}
	for _, start := range starts { // only now, so that partitions of one leader share a call
		go start()
	}
	for i, r := range s.reads {
		if !r.confirm(ctx, pending[i], unchanged) {
			return false
		}
	}
	return true
}

func (r speculativeRead) confirm(ctx context.Context, w pendingIndex, unchanged func(object.PartitionID) bool) bool {
	var index uint64
	if w.call != nil {
		if index = w.wait(ctx, r.l); index == 0 {
			return false
		}
	}
	if !r.catchUp(ctx, w.call == nil, index) {
		return false
	}
	m := r.l.Machine
	return (m.Applied() == r.applied || unchanged(r.pt.id)) && m.swaps.Load() == r.swaps
}

// catchUp waits a moment for the replica to apply what is committed: as its leader, or up to index.
func (r speculativeRead) catchUp(ctx context.Context, leads bool, index uint64) bool {
	if leads && r.l.Group.IsCurrent() || !leads && index <= r.applied {
		return true // without the cost of a timer
	}
	ctx, cancel := context.WithTimeout(ctx, lagWait)
	defer cancel()
	if leads {
		return r.l.Group.LeadsForSure() && r.l.Group.Read(ctx) == nil
	}
	return r.l.Group.WaitApplied(ctx, index) == nil
}

// Close releases the replicas.
func (s *Speculation) Close() {
	for _, r := range s.reads {
		r.l.uses.Done()
	}
	s.reads = nil
}
