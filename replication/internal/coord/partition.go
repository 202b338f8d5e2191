package coord

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/access"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/pins"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// InLocalView reads the replica's own state, which may be stale.
func InLocalView(ctx context.Context, r *Replica, read func(*namespace.View) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	v, err := r.Machine.Local()
	if err != nil {
		return err
	}
	defer v.Close()
	return read(v)
}

// WithPinLease tries what needs a lease of a partition until it succeeds: who leads may have
// changed unnoticed, and nobody may lead for a moment.
func (co *Coordinator) WithPinLease(ctx context.Context, p *Partition, try func() error) error {
	err := try()
	for until := time.Now().Add(co.Timeout()); object.IsKind(err, object.KindUnavailable) && !co.Cluster.Standalone && ctx.Err() == nil && time.Now().Before(until); {
		if why := co.Access.FindLeader(ctx, p.ID); why != nil {
			if err := background.Backoff(ctx, 6); err != nil {
				return err
			}
		}
		err = try()
	}
	return err
}

// ConfirmLeadership is pins.Options.Leads.
func (co *Coordinator) ConfirmLeadership(ctx context.Context, id object.PartitionID) (term uint64, err error) {
	p, err := co.Partition(id)
	if err != nil {
		return 0, err
	}
	r := p.Led()
	if r == nil {
		return 0, object.Errorf(object.KindUnavailable, "node %s does not lead partition %d", co.Cluster.NodeID, id)
	}
	term = r.Group.Stats().ReadyTerm
	if err := r.Group.Read(ctx); err != nil {
		return 0, err
	}
	if term == 0 || r.Group.Stats().ReadyTerm != term || !r.Group.IsLeader() {
		return 0, object.Errorf(object.KindUnavailable, "the leadership of partition %d changes: try again", id)
	}
	return term, nil
}

// Leads reports whether this node leads the partition of an inode, as far as it knows. For work that one node shall do, and that two may.
func (co *Coordinator) Leads(ino object.InodeID) bool {
	p := int(ino.Partition())
	return p < len(co.Partitions) && co.Partitions[p].Led() != nil
}

func ErrNoLeader(part object.PartitionID) error {
	return object.Errorf(object.KindUnavailable, "it is not known who leads partition %d: try again", part)
}

// Partition returns the group that p names, or an error for an id that no
// Partition of this store has (an inode number that was made up).
func (co *Coordinator) Partition(p object.PartitionID) (*Partition, error) {
	if int(p) >= len(co.Partitions) {
		return nil, object.Errorf(object.KindStale, "there is no partition %d", p)
	}
	return co.Partitions[p], nil
}

// FirstData is the first partition behind the control group's.
const FirstData = object.Control + 1

// PartitionIDs are the numbers of all partitions from one on.
func (co *Coordinator) PartitionIDs(from object.PartitionID) iter.Seq[object.PartitionID] {
	return func(yield func(object.PartitionID) bool) {
		for id := from; int(id) <= co.DataPartitions && yield(id); id++ {
		}
	}
}

// RandomPartition picks a partition for a new directory.
func (co *Coordinator) RandomPartition() object.PartitionID {
	u := types.RandomID()
	return object.PartitionID(1 + (int(u[0])<<8|int(u[1]))%co.DataPartitions)
}

// Partition is what this node knows of one of the cluster's partitions: as a
// coordinator always, as its replica while it has one.
type Partition struct {
	ID           object.PartitionID
	Pins         *pins.Partition
	GarbageAdded wait.Signal // there may be garbage
	NoticeAdded  wait.Signal // a webhook may have to be told
	replica      atomic.Pointer[Replica]
	// FilesToReencode: there may be strays, rewriting: there may be walks.
	FilesToReencode, WalksPending atomic.Bool
	RecountAt                     atomic.Int64 // when strays are counted again, ns since 1970
}

// Replica is this node's replica of a partition, while it is open.
type Replica struct {
	ID      control.ReplicaID
	Group   *group.Group
	Machine *access.Machine
}

// WakeRewriter says that there may be something to rewrite.
func (p *Partition) WakeRewriter() {
	p.FilesToReencode.Store(true)
	p.WalksPending.Store(true)
}

// Led is the replica here while it leads, as far as it knows: what a leader does on
// its own is done there. Else nil.
func (p *Partition) Led() *Replica {
	if r := p.Local(); r != nil && r.Group.IsLeader() {
		return r
	}
	return nil
}

// WakeGC wakes the garbage collector.
func (p *Partition) WakeGC() { p.GarbageAdded.Notify() }

// Local returns this node's replica, or nil if it has none open.
func (p *Partition) Local() *Replica { return p.replica.Load() }

// SetLocal records that this node's replica was opened, or with nil that it was closed.
func (p *Partition) SetLocal(r *Replica) { p.replica.Store(r) }
