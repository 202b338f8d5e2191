package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/node/vitals"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node is cut off once it has found no leader of the control group in cutOffAfter consecutive
// checks. That outlasts an election, which would otherwise take every node out of service at once.
// A node that also reaches no majority need not wait that long.
const (
	leaderCheckEvery = 500 * time.Millisecond
	cutOffAfter      = 10
)

// Ready is nil when clients should use the node: it is Serving, and its metadata store, its log and
// its replicas work. It is advice, and no request is refused for it: a node with damaged metadata
// still serves what it can.
func (n *Node) Ready() error {
	if n.ready.Load() && !n.closing.Load() {
		if err := n.replicaFailure(); err != nil {
			return object.Errorf(object.KindUnavailable, "node %s: %v", n.cluster.NodeID, err)
		}
	}
	return n.Serving()
}

// storeFailure returns why none of this node's replicas works, or nil.
func (n *Node) storeFailure() error {
	if m := n.metadataStatus(); m.State == types.MetadataDamaged {
		return errors.New(m.Problem)
	}
	select {
	case <-n.wal.Failed():
		return fmt.Errorf("the write-ahead log failed: check the disk, then restart the node: %w", n.wal.Err())
	default:
		return nil
	}
}

// replicaFailure returns why some replica of this node does not work, or nil.
func (n *Node) replicaFailure() error {
	if err := n.storeFailure(); err != nil {
		return err
	}
	return n.vitals.Failure(n.coord.Partitions())
}

// runningReplicas describes the replicas of this node that work.
func (n *Node) runningReplicas() *types.ReplicaReport {
	if n.storeFailure() != nil {
		return &types.ReplicaReport{}
	}
	return n.vitals.Report(n.coord.Partitions())
}

func (n *Node) watchReplicas() {
	n.background.Every(vitals.Interval, func() { n.vitals.Sample(n.coord.Partitions()) })
}

// Serving is nil when the node has started, is not stopping, is not faulty, and is in contact with a
// majority of the control group.
func (n *Node) Serving() error {
	if !n.ready.Load() || n.closing.Load() {
		return object.Errorf(object.KindUnavailable, "the node is starting or stopping: try again")
	}
	if (n.leaderless.Load() >= cutOffAfter || n.faults.Isolated()) && !n.knowsControlLeader() {
		return object.Errorf(object.KindUnavailable, "node %s is cut off from the majority of the cluster: "+
			"check that the other nodes are running and that it can reach them", n.cluster.NodeID)
	}
	if f := n.faults.Own(); f != nil {
		return object.Errorf(object.KindUnavailable, "%s", f)
	}
	return nil
}

// Faulty reports whether this node half works while a majority is well. Its clients should move.
func (n *Node) Faulty() bool { return n.faults.Own() != nil }

// Faults returns the faulty nodes and links, as this node sees them.
func (n *Node) Faults() []Fault { return slices.Clone(n.faults.Faults()) }

// knowsControlLeader reports whether the control group has a leader that this node hears from. A
// leader that loses its majority steps down, and a follower forgets a silent leader.
func (n *Node) knowsControlLeader() bool {
	if n.followsPeers.Load() {
		return true
	}
	r := n.coord.Partitions()[object.Control].Local()
	if r == nil {
		return false
	}
	_, known := r.Group.Leader()
	return known
}

// watchControlLeader counts the consecutive checks that find no leader.
func (n *Node) watchControlLeader() {
	n.background.Every(leaderCheckEvery, func() {
		if n.knowsControlLeader() {
			n.leaderless.Store(0)
		} else {
			n.leaderless.Add(1)
		}
	})
}
