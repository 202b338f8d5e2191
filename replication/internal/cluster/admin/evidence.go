package admin

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// evidence decides what works, from the nodes' own reports. The map only says what should.
//
// It has two standards. A promise (Tolerance) counts only what is beyond doubt. An alarm (Outage)
// counts everything that may still serve. A slow node thus lowers the promise, and raises no alarm.
type evidence struct {
	reports map[string]peers.Response
	// faulty has the faulty nodes, and one end of each faulty link: the other nodes reach each other.
	faulty map[string]bool
	// due is the index that a working replica of each partition has applied by now.
	due map[object.PartitionID]uint64
	// led has the partitions that a running replica leads.
	led map[object.PartitionID]bool
	// repairing means that some copy is known to be missing or bad, perhaps at a node that responds.
	repairing bool
	// lostChunks means that some chunk has no good copy.
	lostChunks bool
	// idleSchemes are those in which no bucket stores new data.
	idleSchemes []object.Scheme
}

func newEvidence(reports map[string]peers.Response, faults []types.Fault) *evidence {
	e := &evidence{reports: reports, faulty: map[string]bool{}, due: map[object.PartitionID]uint64{}, led: map[object.PartitionID]bool{}}
	for _, f := range faults {
		if !e.faulty[f.Peer] {
			e.faulty[f.Node] = true
		}
	}
	responds := func(node string) bool { return e.responds(control.NodeID(node)) }
	for _, resp := range reports {
		if resp.Chunks.Waiting > 0 && (resp.Lacking == nil || slices.ContainsFunc(resp.Lacking, responds)) {
			e.repairing = true
		}
		e.lostChunks = e.lostChunks || resp.Chunks.Lost > 0
		if resp.Replicas != nil {
			for p, r := range resp.Replicas.Running {
				e.due[p] = max(e.due[p], r.Due)
			}
		}
		for _, l := range resp.Leads {
			if resp.Replicas == nil {
				e.led[l.Partition] = true
			} else if _, runs := resp.Replicas.Running[l.Partition]; runs {
				e.led[l.Partition] = true
			}
		}
	}
	return e
}

func (e *evidence) responds(id control.NodeID) bool {
	resp, queried := e.reports[string(id)]
	return queried && resp.Err == nil
}

// isDependable reports whether a node can be expected to carry on when another one fails.
func (e *evidence) isDependable(id control.NodeID) bool {
	return e.responds(id) && e.reports[string(id)].Ready && !e.faulty[string(id)]
}

// replica reports whether a replica runs, and whether it also keeps up with the others.
func (e *evidence) replica(p object.PartitionID, r *control.Replica) (runs, current bool) {
	if r.Lost || !e.responds(r.ID.Node) {
		return false, false
	}
	report := e.reports[string(r.ID.Node)].Replicas
	if report == nil {
		return false, false
	}
	at, open := report.Running[p]
	runs = open && at.Generation == r.ID.Generation
	return runs, runs && at.Applied >= e.due[p]
}

// hasItsChunks reports whether a node has compared its chunks with the metadata, and lacks none.
func (e *evidence) hasItsChunks(id control.NodeID) bool {
	report := e.reports[string(id)]
	hasFailedDisk := slices.ContainsFunc(report.Disks, func(d types.Disk) bool { return d.State == types.DiskFailed })
	if hasFailedDisk && report.Metadata.State == types.MetadataDamaged { // it cannot compare them again
		return false
	}
	c := report.Chunks
	return e.responds(id) && c.Compared != 0 && c.UnderReplicated == 0 && c.Lost == 0 && !e.hasNoDisk(id, types.DiskOK, types.DiskDraining)
}

// takesChunks reports whether a node has a working data disk with free space.
func (e *evidence) takesChunks(id control.NodeID) bool {
	return e.responds(id) && !e.reports[string(id)].DataFull && !e.hasNoDisk(id, types.DiskOK)
}

// hasNoDisk reports whether a node lists its disks, and none is in one of some states.
func (e *evidence) hasNoDisk(id control.NodeID, states ...string) bool {
	disks := e.reports[string(id)].Disks
	return len(disks) > 0 && !slices.ContainsFunc(disks, func(d types.Disk) bool { return slices.Contains(states, d.State) })
}

// takesMetadata reports whether a node's replicas may grow.
func (e *evidence) takesMetadata(id control.NodeID) bool { return !e.reports[string(id)].Full }
