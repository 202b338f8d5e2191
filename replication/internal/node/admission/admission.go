// Package admission decides which entries a partition accepts while metadata disks are nearly full.
// Entries that do not grow the state always pass.
//
// Badger maps its memtable logs sparsely, so a full disk would kill the process. A node at its
// metadata reserve announces that every second, and peers trust it for five. From then on:
//
//  1. Growth needs a majority of voters that have space and respond.
//  2. The full node transfers its leaderships and receives none.
//  3. Once half of the reserve is used, its replicas refuse the log from the first growing entry
//     on, as long as the other voters are a majority. They still vote, and catch up later. Without
//     such a majority they are needed for reads and deletes, and accept entries until 64 MiB
//     remain.
//
// The steps of a mirror that store no new data pass rule 1 until 64 MiB remain, so that a full site
// can be promoted or demoted.
//
// A node stays full until its free space is an eighth above the reserve, so that leadership does
// not flap with each compaction.
package admission

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Control makes a node's admission decisions. It is safe for concurrent use.
type Control struct {
	Cluster *member.Member
	Coord   *txn.Coordinator
	Disks   *disks.Monitor
	Peers   *peers.Tracker

	MetadataPath    string
	MetadataReserve int64
	// MayUseReserve reports whether the entries of a mirror's generation pass although the disks are
	// at their reserve.
	MayUseReserve func(ctx context.Context, generation uint64) bool
}

// AdmitProposal applies CheckGrowth at the leader to a proposed entry that grows the state.
func (ctl *Control) AdmitProposal(ctx context.Context, id object.PartitionID, entry []byte) error {
	refusal := ctl.CheckGrowth(id)
	if refusal == nil {
		return nil
	}
	cmd, err := namespace.DecodeCommand(entry)
	if err != nil || !cmd.Grows() || changesRootXattr(cmd) {
		return nil
	}
	if cmd.Generation != 0 && object.IsKind(refusal, object.KindNoSpace) && !ctl.Disks.Exhausted.Load() && ctl.MayUseReserve(ctx, cmd.Generation) {
		return nil
	}
	return refusal
}

// changesRootXattr reports whether an entry changes an attribute of the root directory. Those are
// bounded, and one holds an upgrade, which must work while a bad release fills the disks.
func changesRootXattr(cmd *namespace.Command) bool {
	return cmd.SetXattr != nil && cmd.SetXattr.Inode == object.RootInode
}

// CheckGrowth returns nil if a partition that this node leads may grow. That takes a majority of
// voters that have space and respond, because a commit must not wait for a full replica, which may
// refuse the entry (AcceptAppend).
//
// KindUnavailable means that another node must take over or respond first, and KindNoSpace that
// neither would help.
func (ctl *Control) CheckGrowth(id object.PartitionID) error {
	if !ctl.Disks.AtReserve.Load() && !ctl.Peers.AnyPeerFull() || int(id) >= len(ctl.Coord.Partitions()) {
		return nil
	}
	r := ctl.Coord.Partitions()[id].Local()
	if r == nil {
		return nil
	}
	full, voters, withSpace, unresponsive := "", 0, 0, 0
	for _, m := range r.Group.Members() {
		replica, err := control.ParseReplicaID(m.ID)
		if err != nil || !m.Voter {
			continue
		}
		voters++
		if node := string(replica.Node); ctl.Peers.IsFull(node) {
			full = node
		} else if _, responds := r.Group.Behind(m.ID); responds || replica == r.ID {
			withSpace++
		} else {
			unresponsive++
		}
	}
	switch {
	case full == "" || withSpace > voters/2 && !ctl.Disks.AtReserve.Load():
		return nil
	case withSpace > voters/2:
		return object.Errorf(object.KindUnavailable,
			"the disk of node %s, which leads partition %d, is nearly full: another node is taking over", ctl.Cluster.NodeID, id)
	case withSpace+unresponsive > voters/2:
		return object.Errorf(object.KindUnavailable, "the metadata disk of node %s is nearly full, "+
			"and another replica of partition %d does not respond: free some space, or see \"bucketdb cluster nodes\"", full, id)
	}
	return ctl.errFull(full)
}

// AcceptAppend decides whether a local replica appends an entry, by rule 3 of the package comment.
// Control group entries always pass: the group is small, and a node cannot work without it. It
// implements transport.Options.Takes.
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

// Dispensable reports whether a partition's other voters that have space and respond are a
// majority.
func (ctl *Control) Dispensable(id object.PartitionID) bool {
	if int(id) >= len(ctl.Coord.Partitions()) {
		return false
	}
	r := ctl.Coord.Partitions()[id].Local()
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
	if node == ctl.Cluster.NodeID && ctl.Disks.OutOfInodes.Load() {
		return object.Errorf(object.KindNoSpace, "the disk of %s is nearly out of inodes: delete other files there", ctl.MetadataPath)
	}
	if node == ctl.Cluster.NodeID {
		return object.Errorf(object.KindNoSpace,
			"the disk of %s is nearly full (less than %d MiB free): free some space there",
			ctl.MetadataPath, ctl.MetadataReserve>>20)
	}
	return object.Errorf(object.KindNoSpace,
		"the metadata disk of node %s, which has a replica of this partition, is nearly full: free some space or inodes there", node)
}
