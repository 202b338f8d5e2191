package txn

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The number of partitions can rise at any time. A new one is first announced, and opens for data
// only after every node has adopted that. So a list of the announced partitions includes all that had
// data when it was taken. See "Adding partitions" in replication/DESIGN.md.

// partitionTable has the partitions that this node knows. It only grows.
type partitionTable struct {
	growing sync.Mutex
	handles atomic.Pointer[[]*Partition]
	// announced and open count data partitions. Neither exceeds those that have a handle.
	announced, open atomic.Int64
}

// Partitions returns the handles of all partitions that this node knows, indexed by ID. The first is
// the control group. It is for work on local replicas: the last ones may have no leader yet.
func (co *Coordinator) Partitions() []*Partition { return *co.table.handles.Load() }

// Include returns a partition's handle, which it creates if the adopted map lacks the partition.
func (co *Coordinator) Include(id object.PartitionID) *Partition {
	co.table.growing.Lock()
	defer co.table.growing.Unlock()
	var all []*Partition
	if known := co.table.handles.Load(); known != nil {
		all = *known
	}
	co.Pins.Grow(int(id) + 1)
	for next := object.PartitionID(len(all)); next <= id; next++ {
		all = append(all, &Partition{
			ID: next, Pins: co.Pins.Partition(next), GarbageAdded: wait.NewSignal(), NoticeAdded: wait.NewSignal(),
			confirming: make(chan struct{}, 1),
		})
	}
	co.table.handles.Store(&all)
	return all[id]
}

// AdoptPartitions takes the numbers of data partitions from a newer map.
func (co *Coordinator) AdoptPartitions(all, announced, open int) {
	co.Include(object.PartitionID(all))
	co.table.announced.Store(int64(announced))
	co.table.open.Store(int64(open))
}

// Partition returns the partition with ID p. It fails with KindStale if there is none, as for an
// invented inode ID.
func (co *Coordinator) Partition(p object.PartitionID) (*Partition, error) {
	switch all := co.Partitions(); {
	case int(p) < len(all):
		return all[p], nil
	case co.Cluster.State() == nil:
		return nil, object.Errorf(object.KindUnavailable, "this node has not received the cluster map yet: try again")
	}
	return nil, object.Errorf(object.KindStale, "there is no partition %d", p)
}

// LastAnnounced returns the highest ID that PartitionIDs yields.
func (co *Coordinator) LastAnnounced() object.PartitionID {
	return object.PartitionID(co.table.announced.Load())
}

// PartitionIDs yields the IDs of the announced partitions in order, starting at from. Two calls may
// differ.
func (co *Coordinator) PartitionIDs(from object.PartitionID) iter.Seq[object.PartitionID] {
	return func(yield func(object.PartitionID) bool) {
		for id := from; id <= co.LastAnnounced() && yield(id); id++ {
		}
	}
}

// InEvery calls fn for the control group and each announced partition, so many at a time, and then
// for those that were announced meanwhile. A partition that it omits opens later, and so inherits
// what fn has left in the control group.
func (co *Coordinator) InEvery(ctx context.Context, parallel int, fn func(context.Context, object.PartitionID) error) error {
	for next := object.Control; next <= co.LastAnnounced(); {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(parallel)
		for id := range co.PartitionIDs(next) {
			g.Go(func() error { return fn(ctx, id) })
			next++
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// DataPartitions returns how many partitions take new directories. Their IDs start at FirstData.
func (co *Coordinator) DataPartitions() int { return int(co.table.open.Load()) }

// RandomPartition picks a partition for a new directory.
func (co *Coordinator) RandomPartition() object.PartitionID {
	u := types.RandomID()
	return FirstData + object.PartitionID((int(u[0])<<16|int(u[1])<<8|int(u[2]))%max(co.DataPartitions(), 1))
}
