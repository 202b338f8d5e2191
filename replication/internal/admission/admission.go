// Package admission decides which entries a partition accepts while metadata disks are nearly
// full. Entries that free space always pass.
package admission

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/diskspace"
	"github.com/skshohagmiah/bucketdb/replication/internal/peers"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Control is safe for concurrent use.
type Control struct {
	Cluster *cluster.Member
	Coord   *coord.Coordinator
	Disks   *diskspace.Monitor
	Peers   *peers.Tracker

	MetadataPath    string
	MetadataReserve int64
}

// CheckGrowth says why a partition that this node leads takes nothing that grows; nil: it does. It
// needs a majority of voters that have room and answer: one that is full takes part no more
// once half of its reserve is gone (takes), and what is committed must not wait for it.
// KindUnavailable: another node is to lead, or has to answer first; KindNoSpace: that would not help.
func (ctl *Control) CheckGrowth(id object.PartitionID) error {
	if !ctl.Disks.AtReserve.Load() && !ctl.Peers.AnyPeerFull() || int(id) >= len(ctl.Coord.Partitions) {
		return nil
	}
	r := ctl.Coord.Partitions[id].Local()
	if r == nil {
		return nil
	}
	full, voters, room, silent := "", 0, 0, 0
	for _, m := range r.Group.Members() {
		replica, err := control.ParseReplicaID(m.ID)
		if err != nil || !m.Voter {
			continue
		}
		voters++
		if node := string(replica.Node); ctl.Peers.IsFull(node) {
			full = node
		} else if _, answers := r.Group.Behind(m.ID); answers || replica == r.ID {
			room++
		} else {
			silent++
		}
	}
	switch {
	case full == "" || room > voters/2 && !ctl.Disks.AtReserve.Load():
		return nil
	case room > voters/2:
		return object.Errorf(object.KindUnavailable, "the disk of node %s, which leads partition %d, is nearly full: another one takes over", ctl.Cluster.NodeID, id)
	case room+silent > voters/2:
		return object.Errorf(object.KindUnavailable, "the disk with the metadata of node %s is nearly full, and another node with partition %d does not answer: free some space, or see \"bucketdb cluster nodes\"", full, id)
	}
	return ctl.errFull(full)
}

// AcceptAppend is transport.Options.Takes: a replica whose disk is down to half of its reserve stands aside from
// the first entry on that grows, until there is room, as long as the others of its partition that answer and have room
// are a majority. Else it is needed, also for what frees space, and takes all it can.
// The control group is small, and without it a node knows nothing.
func (ctl *Control) AcceptAppend(id object.PartitionID, command []byte) error {
	if !ctl.Disks.AtHalfReserve.Load() || id == object.Control {
		return nil
	}
	if command != nil {
		if cmd, err := namespace.DecodeCommand(command); err != nil || !cmd.Grows() {
			return nil
		}
	}
	if !ctl.Disks.Exhausted.Load() && !ctl.Dispensable(id) {
		return nil
	}
	return ctl.errFull(ctl.Cluster.NodeID)
}

// Dispensable reports whether a partition has a majority without this node.
func (ctl *Control) Dispensable(id object.PartitionID) bool {
	if int(id) >= len(ctl.Coord.Partitions) {
		return false
	}
	r := ctl.Coord.Partitions[id].Local()
	if r == nil {
		return false
	}
	voters, others := 0, 0
	for _, m := range r.Group.Members() {
		replica, err := control.ParseReplicaID(m.ID)
		if err != nil || !m.Voter {
			continue
		}
		voters++
		if node := string(replica.Node); replica != r.ID && !ctl.Peers.IsFull(node) && ctl.Peers.Responds(node) {
			others++
		}
	}
	return others > voters/2
}

func (ctl *Control) errFull(node string) error {
	if node == ctl.Cluster.NodeID {
		return object.Errorf(object.KindNoSpace, "the disk of %s is nearly full (less than %d MiB are free): free some space there", ctl.MetadataPath, ctl.MetadataReserve>>20)
	}
	return object.Errorf(object.KindNoSpace, "the disk with the metadata of node %s, which keeps these names as well, is nearly full: free some space there", node)
}

// AdmitProposal judges an entry at the leader, whoever proposes it: full disks take nothing that
// grows.
func (ctl *Control) AdmitProposal(_ context.Context, id object.PartitionID, entry []byte) error {
	why := ctl.CheckGrowth(id)
	if why == nil {
		return nil
	}
	if cmd, err := namespace.DecodeCommand(entry); err != nil || !cmd.Grows() {
		return nil
	}
	return why
}
