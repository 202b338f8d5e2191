package faults

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// transferTimeout bounds a transfer away from a faulty link.
const transferTimeout = 5 * time.Second

// giveWay starts to give up each leadership that a better node could have, and keeps the local
// replicas from following faulty nodes. It needs neither the control group nor this node's disk.
func (d *Detector) giveWay() {
	d.mu.Lock()
	faults, shunned := d.ranks.faults, d.ranks.shunned()
	d.mu.Unlock()
	if len(faults) == 0 && !d.acting {
		return
	}
	d.acting = len(faults) > 0
	isSelf := func(node string) bool { return node == d.Cluster.NodeID }
	shunned = slices.DeleteFunc(shunned, isSelf)
	for _, p := range d.Coord.Partitions() {
		r := p.Local()
		if r == nil {
			continue
		}
		members, current := r.Group.Members(), ranksOf(faults)
		apart := apartFromMajority(members, faults)
		for _, node := range apart {
			current[node] = Faulty
		}
		r.Group.Shun(d.dispensable(members, slices.Concat(shunned, slices.DeleteFunc(apart, isSelf)), current))
		if leader, _ := r.Group.Leader(); leader != r.ID.String() || current[d.Cluster.NodeID] == Well {
			continue
		}
		if _, running := d.yielding.LoadOrStore(p.ID, true); !running {
			d.Background.Go(func() {
				defer d.yielding.Delete(p.ID)
				d.giveUp(r, current)
			})
		}
	}
	d.Coord.Access.Avoid(shunned)
}

// apartFromMajority returns the nodes that are as good as faulty in one group: a majority of its voters
// has a faulty link to them, and no other.
func apartFromMajority(members []group.Member, faults []types.Fault) (nodes []string) {
	ranks := ranksOf(faults)
	voters := slices.DeleteFunc(slices.Clone(members), func(m group.Member) bool { return !m.Voter })
	for _, m := range voters {
		opposed := 0
		for _, other := range voters {
			joins := func(f types.Fault) bool {
				return f.Node == m.Address && f.Peer == other.Address || f.Node == other.Address && f.Peer == m.Address
			}
			if ranks[other.Address] == AtBadLink && slices.ContainsFunc(faults, joins) {
				opposed++
			}
		}
		if 2*opposed > len(voters) {
			nodes = append(nodes, m.Address)
		}
	}
	return nodes
}

// dispensable returns the replicas on some nodes, if the group has a majority without the faulty ones.
func (d *Detector) dispensable(members []group.Member, nodes []string, current map[string]Rank) (replicas []string) {
	voters, well := 0, 0
	for _, m := range members {
		if slices.Contains(nodes, m.Address) {
			replicas = append(replicas, m.ID)
		}
		if m.Voter {
			voters++
			if current[m.Address] != Faulty && d.Cluster.IsReplicaNode(m.Address) {
				well++
			}
		}
	}
	if 2*well <= voters {
		return nil
	}
	return replicas
}

// giveUp gives up the leadership of one partition, unless the group needs this node.
func (d *Detector) giveUp(r *txn.Replica, current map[string]Rank) {
	own := current[d.Cluster.NodeID]
	members := r.Group.Members()
	better := d.successors(r.Group.ID(), members, current)
	switch {
	case len(better) == 0:
	case own == Faulty && d.dispensable(members, []string{d.Cluster.NodeID}, current) != nil:
		simhook.Reach(simhook.Resigned)
		r.Group.Resign(better[0].String())
	case own != Faulty:
		ctx, cancel := context.WithTimeout(d.Background.Context(), transferTimeout)
		defer cancel()
		if err := r.Group.TransferLeadership(ctx, better[0].String()); err != nil {
			d.Log.Debug("cannot transfer leadership away from a faulty link", "partition", r.Group.ID(), "err", err)
		}
	}
}

// successors returns the voters that now rank above this node, the best first. Equals are in the
// order of the plan, so that the leaderships spread.
func (d *Detector) successors(id object.PartitionID, members []group.Member, current map[string]Rank) (better []control.ReplicaID) {
	s := d.Cluster.State()
	if int(id) >= len(s.Partitions) {
		return nil
	}
	for _, r := range s.Replicas(id) {
		node := string(r.ID.Node)
		votes := slices.ContainsFunc(members, func(m group.Member) bool { return m.Voter && m.ID == r.ID.String() })
		if votes && !r.Lost && d.Cluster.IsReplicaNode(node) && current[node] < current[d.Cluster.NodeID] {
			better = append(better, r.ID)
		}
	}
	slices.SortStableFunc(better, func(a, b control.ReplicaID) int { return cmp.Compare(d.Rank(string(a.Node)), d.Rank(string(b.Node))) })
	return better
}
