package txn

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file finds the partitions that this node believes that it leads. Use it only for work that is
// harmless if two nodes do it.

// IntactLeader is LeaderReplica for work that acts on the replica's own state. It is nil on a damaged store.
func (p *Partition) IntactLeader() *Replica {
	if r := p.LeaderReplica(); r != nil && r.Machine.Damage() == nil {
		return r
	}
	return nil
}

// IsLed reports whether this node leads the partition on an intact store.
func (p *Partition) IsLed() bool { return p.IntactLeader() != nil }

// Leads reports whether this node leads an inode's partition.
func (co *Coordinator) Leads(ino object.InodeID) bool {
	p, all := int(ino.Partition()), co.Partitions()
	return p < len(all) && all[p].LeaderReplica() != nil
}

// LeadsControl reports whether this node leads the control group.
func (co *Coordinator) LeadsControl() bool {
	return co.Partitions()[object.Control].LeaderReplica() != nil
}

// Led yields the partitions from first on for which IsLed holds, with their replicas.
func (co *Coordinator) Led(first object.PartitionID) iter.Seq2[*Partition, *Replica] {
	return func(yield func(*Partition, *Replica) bool) {
		for _, p := range co.Partitions()[first:] {
			if r := p.IntactLeader(); r != nil && !yield(p, r) {
				return
			}
		}
	}
}

// EachLed returns a job's run that works on those partitions in turn. The run continues after an
// error, so that one partition cannot starve the others, and returns the first.
func (co *Coordinator) EachLed(first object.PartitionID, work func(context.Context, *Partition, *Replica) error) func(context.Context) error {
	return func(ctx context.Context) (failed error) {
		for p, r := range co.Led(first) {
			if ctx.Err() != nil {
				break
			}
			if err := work(ctx, p, r); err != nil && failed == nil {
				failed = fmt.Errorf("partition %d: %w", p.ID, err)
			}
		}
		return cmp.Or(ctx.Err(), failed)
	}
}

// MaxCounted bounds the records of a queue that are counted in one partition.
const MaxCounted = 1000

// Backlog returns a function that adds up a queue's lengths in the partitions that this node leads.
func Backlog[T any](co *Coordinator, queue func(*namespace.View) ([]T, error)) func() int64 {
	return func() (sum int64) {
		for _, r := range co.Led(object.Control) {
			list, _ := ReadLocal(r, queue) // the job's runs report the error
			sum += int64(len(list))
		}
		return sum
	}
}

// ReadLocal reads from a replica's own state, which may be stale. A nil replica gives the zero value.
func ReadLocal[T any](r *Replica, read func(*namespace.View) (T, error)) (value T, err error) {
	if r != nil {
		err = InLocalView(context.Background(), r, func(v *namespace.View) (err error) {
			value, err = read(v)
			return err
		})
	}
	return value, err
}
