package txn

import (
	"context"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// assumption is what a mutation has taken from local replicas without confirming it. It may be nil.
type assumption struct {
	epoch   atomic.Uint64 // the rename epoch in which it holds, or 0
	refuted atomic.Bool
}

func (a *assumption) isUsable() bool { return a != nil && !a.refuted.Load() }

// next returns the assumption of the next attempt, which is nil after a refutation.
func (a *assumption) next() *assumption {
	if !a.isUsable() {
		return nil
	}
	return a
}

// condition returns the Command.Epoch of the entries that rely on it. That outlasts a refutation, since
// the attempt may send its plan again.
func (a *assumption) condition() uint64 {
	if a == nil {
		return 0
	}
	return a.epoch.Load()
}

func (a *assumption) refute() {
	if a != nil {
		a.refuted.Store(true)
	}
}

// AssumeOutside reports whether mut may assume that inodes of one partition are in no bucket that has a
// setting. Otherwise the caller must find out with a linearizable read.
//
// It asks the local replica, which may not know yet that a directory has moved into such a bucket. That move
// first raises the rename epoch in every partition. So the entry that commits mut carries the replica's epoch,
// and is refused with ErrAgain if that is old. No later attempt assumes anything. A file that moves by itself
// raises no epoch, so its own move must give it what the setting needs. For moves that came before the
// setting, the replica catches up once after each change of the cluster's state.
func (co *Coordinator) AssumeOutside(ctx context.Context, mut Mutation, has func(bucket object.InodeID) bool, inodes ...object.InodeID) bool {
	if !mut.assumed.isUsable() {
		return false
	}
	r := co.replicaSinceSettings(ctx, inodes[0].Partition())
	if r == nil {
		return false
	}
	outside := false
	err := InLocalView(ctx, r, func(v *namespace.View) error {
		for _, id := range inodes {
			i, err := v.Inode(id)
			if err != nil {
				return err
			}
			if may, err := v.MayBeIn(i, has); may || err != nil {
				return err
			}
		}
		epoch, err := v.Epoch()
		mut.assumed.epoch.Store(earliest(mut.assumed.epoch.Load(), max(epoch, 1)))
		outside = true
		return err
	})
	return outside && err == nil
}

// replicaSinceSettings returns the local replica of a partition, if it has all that preceded the adopted state.
func (co *Coordinator) replicaSinceSettings(ctx context.Context, id object.PartitionID) *Replica {
	p, err := co.Partition(id)
	if err != nil {
		return nil
	}
	r, epoch := p.Local(), co.Cluster.State().Epoch
	if r != nil && r.currentAt.Load() != epoch {
		if m, _ := co.CurrentMachine(ctx, id); m == nil { // the caller's own read reports the error
			return nil
		}
		r.currentAt.Store(epoch)
	}
	return r
}
