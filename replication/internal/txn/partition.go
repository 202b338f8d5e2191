package txn

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/pins"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// FirstData is the ID of the first data partition.
const FirstData = object.Control + 1

// Partition is this node's handle on a partition, whether or not it has a replica of it.
type Partition struct {
	ID           object.PartitionID
	Pins         *pins.Partition
	GarbageAdded wait.Signal // there may be garbage to reclaim
	NoticeAdded  wait.Signal // there may be webhook events to deliver
	replica      atomic.Pointer[Replica]
	// FilesToReencode and WalksPending tell package rewrite that it may have work here.
	FilesToReencode, WalksPending atomic.Bool
	// RecountAt is when the files awaiting re-encoding are next counted, in Unix nanoseconds.
	RecountAt atomic.Int64
	// confirming is held by the one caller that asks the partition to renew the settings lease. A
	// partition without a quorum so blocks only its own callers.
	confirming chan struct{}
}

// Replica is this node's replica of a partition, while it is open.
type Replica struct {
	ID      control.ReplicaID
	Group   *group.Group
	Machine *access.Machine

	currentAt atomic.Uint64 // the epoch of the cluster's state; see replicaSinceSettings
}

// Local returns this node's replica, or nil if it has none open.
func (p *Partition) Local() *Replica { return p.replica.Load() }

// SetLocal records that this node's replica was opened, or with nil that it was closed.
func (p *Partition) SetLocal(r *Replica) { p.replica.Store(r) }

// LeaderReplica returns the local replica if it believes that it is the leader, or else nil.
func (p *Partition) LeaderReplica() *Replica {
	if r := p.Local(); r != nil && r.Group.IsLeader() {
		return r
	}
	return nil
}

// WakeGC wakes the garbage collector.
func (p *Partition) WakeGC() { p.GarbageAdded.Notify() }

// WakeRewriter tells package rewrite to look for work in the partition.
func (p *Partition) WakeRewriter() {
	p.FilesToReencode.Store(true)
	p.WalksPending.Store(true)
}

// ConfirmLeadership returns the term in which this node leads a partition, after confirming that it
// still does. It implements pins.Options.Leads.
func (co *Coordinator) ConfirmLeadership(ctx context.Context, id object.PartitionID) (term uint64, err error) {
	p, err := co.Partition(id)
	if err != nil {
		return 0, err
	}
	r := p.LeaderReplica()
	if r == nil {
		return 0, object.Errorf(object.KindUnavailable, "node %s does not lead partition %d", co.Cluster.NodeID, id)
	}
	term = r.Group.Stats().ReadyTerm
	if err := r.Group.Read(ctx); err != nil {
		return 0, err
	}
	if term == 0 || r.Group.Stats().ReadyTerm != term || !r.Group.IsLeader() {
		return 0, object.Errorf(object.KindUnavailable, "the leader of partition %d is changing: try again", id)
	}
	return term, nil
}

// WithPinLease calls try, which needs a pin lease from p's leader, until it stops failing with
// KindUnavailable or Timeout has passed. The leader may have changed, or an election may be
// running.
func (co *Coordinator) WithPinLease(ctx context.Context, p *Partition, try func() error) error {
	err := try()
	for until := time.Now().Add(co.Timeout()); object.IsKind(err, object.KindUnavailable) && !co.Cluster.Standalone &&
		ctx.Err() == nil && time.Now().Before(until); {
		if cause := co.Access.FindLeader(ctx, p.ID); cause != nil {
			if err := background.Backoff(ctx, 6); err != nil {
				return err
			}
		}
		err = try()
	}
	return err
}

// ErrNoLeader returns the KindUnavailable error for a partition whose leader is unknown.
func ErrNoLeader(part object.PartitionID) error {
	return object.Errorf(object.KindUnavailable, "the leader of partition %d is unknown: try again", part)
}
