package pipeline

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// idLife is how long reserved inode IDs are used. The cluster keeps them for two days, and for an hour
// however wrong its clocks are.
const idLife = 30 * time.Minute

// reservedIDs are the inode IDs that the holder may give to new inodes in a partition.
type reservedIDs struct {
	next       object.InodeID
	left       int
	reservedAt time.Duration
	requested  bool // by a request in flight, or by a step
	inUse      bool // by a create in flight; the cluster takes the IDs only in order
}

// take returns the next ID. One must be left.
func (r *reservedIDs) take() api.ID {
	r.next, r.left = r.next+1, r.left-1
	return api.ID(r.next - 1)
}

// reserve replaces the IDs by those that the entry at an index has reserved.
func (r *reservedIDs) reserve(partition object.PartitionID, index uint64, now time.Duration) {
	r.next, r.left, r.reservedAt = object.NewInodeID(partition, index, 1), object.MaxBirths-1, now
}

func (p *Pipeline) idsOf(id object.PartitionID) *reservedIDs {
	if p.ids[id] == nil {
		p.ids[id] = &reservedIDs{}
	}
	return p.ids[id]
}

// idsLeft returns how many reserved IDs can be used in a partition.
func (p *Pipeline) idsLeft(id object.PartitionID) int {
	r := p.ids[id]
	if r == nil || p.now()-r.reservedAt > simhook.Size(simhook.ReservedIDLife, idLife) {
		return 0
	}
	return r.left
}

// requestIDs queues the reservation of the next IDs for creates in d, unless there is one. That ends the
// last range but one, whose creates are all earlier in the log.
func (p *Pipeline) requestIDs(d *dir) {
	if r := p.idsOf(d.host().Partition()); !r.requested {
		r.requested = true
		p.queue.Push(&queue.Step{Step: api.Step{Op: api.StepReserve, Dir: api.ID(d.ID), Part: d.via(d.host())}, Holder: p.view.Holder()})
	}
}

// awaitIDs waits for IDs for creates in d, releasing mu meanwhile.
func (p *Pipeline) awaitIDs(ctx context.Context, d *dir) (bool, error) {
	p.requestIDs(d)
	return true, p.queue.AwaitTurn(ctx)
}

// noteReserved takes in the outcome of a reservation. index is 0 if it has failed.
func (p *Pipeline) noteReserved(s *queue.Step, index uint64) {
	if s.Holder != p.view.Holder() {
		return
	}
	partition := object.InodeID(cmp.Or(s.Part, s.Dir)).Partition()
	r := p.idsOf(partition)
	if r.requested = false; index != 0 {
		r.reserve(partition, index, p.now())
	}
}
