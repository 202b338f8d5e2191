package heal

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	forceCommand = "'bucketdb cluster jobs run " + JobName + "'"
	// stuckAfter is how long an obstacle must last to be reported, if an election could explain it.
	stuckAfter = 30 * time.Second
)

// obstacleKind is ordered by severity. The zero value means that healing proceeds.
type obstacleKind uint8

const (
	noCleanup obstacleKind = iota + 1
	noRemoval
	noNewStore
	noHealthyMajority
	noHealthyReplica
)

// obstacle is what keeps the node from healing.
type obstacle struct {
	kind      obstacleKind
	partition object.PartitionID
	err       error
	certain   bool      // it will not pass by itself
	since     time.Time // of the uninterrupted series of obstacles
}

// advice says what an operator must do.
func (o obstacle) advice(alone bool) string {
	const rescue = "copy the data out of a mount with rsync, and restore what that cannot read from a backup"
	switch {
	case o.kind == noHealthyReplica && alone:
		return "no other node has a copy, so the node discards nothing, refuses changes and serves what it can verify: " +
			"keep it running, because it may not start again, and " + rescue
	case o.kind == noHealthyReplica:
		return fmt.Sprintf("no healthy replica of partition %d responds, so the node discards nothing: "+
			"start the nodes that are down; if there are none, %s; if the partition has no leader either, "+
			"run 'bucketdb cluster recover' on the undamaged nodes", o.partition, rescue)
	case o.kind == noRemoval:
		return fmt.Sprintf("partition %d has no majority that could replace this node's replica: "+
			"start the nodes that are down; if there are none, run 'bucketdb cluster recover' on the undamaged nodes", o.partition)
	case o.kind == noHealthyMajority:
		return fmt.Sprintf("partition %d has no healthy majority, so the node discards nothing: "+
			"start the nodes that are down; if there are none, rebuild from the healthy replicas with %s", o.partition, forceCommand)
	}
	return o.err.Error()
}

// noteObstacles keeps the worst obstacle of a round, and logs it when it becomes certain.
func (h *Healer) noteObstacles(found []obstacle) {
	worst := slices.MaxFunc(append(found, obstacle{}), func(a, b obstacle) int {
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(b.partition, a.partition))
	})
	h.mu.Lock()
	defer h.mu.Unlock()
	last := h.obstacle
	if worst.kind != 0 {
		worst.since = cmp.Or(last.since, time.Now())
		if worst.kind != last.kind && worst.kind == noRemoval { // which usually follows the end of another
			worst.since = time.Now()
		}
		worst.certain = worst.certain || time.Since(worst.since) >= stuckAfter
	}
	if worst.certain && (!last.certain || last.kind != worst.kind) {
		h.Log.Error("this node's metadata cannot heal by itself: " + worst.advice(h.Cluster.Alone()))
	}
	h.obstacle = worst
}

func (h *Healer) lastObstacle() obstacle {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.obstacle
}

// Status describes the node's metadata store. It calls no other node.
func (h *Healer) Status() types.MetadataStatus {
	s := types.MetadataStatus{Rebuilds: len(h.recentRebuilds())}
	if !h.Active() {
		return s
	}
	o := h.lastObstacle()
	s.State, s.Stuck, s.Problem = types.MetadataRebuilding, o.certain, "the other nodes are rebuilding its replicas"
	if s.Stuck {
		s.Problem = o.advice(h.Cluster.Alone())
	} else if o.kind >= noHealthyMajority {
		s.Problem = fmt.Sprintf("its rebuild waits for a healthy majority of partition %d", o.partition)
	}
	if h.Stores.Current().Damage() != nil || len(h.Host.Damaged()) > 0 || o.certain && o.kind == noHealthyReplica {
		s.State = types.MetadataDamaged
	}
	if damage := h.Stores.Damage(); damage != nil {
		s.Problem += fmt.Sprintf(" (%v)", damage)
	}
	return s
}
