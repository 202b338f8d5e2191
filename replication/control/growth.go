package control

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// See "Adding partitions" in ../DESIGN.md for the states, and "New partitions" in DESIGN.md.

// Stage is how far a new partition is. The numbers are stored.
type Stage uint8

// The stages of a new partition.
const (
	StageForming Stage = iota + 1
	StageAnnounced
	StageOpen
)

// Grow takes all data partitions up to the number Partitions at least to a stage.
type Grow struct {
	Partitions int   `cbor:"1,keyasint"`
	To         Stage `cbor:"2,keyasint"`
}

// Refound discards all replicas of a forming partition, which then starts again.
type Refound struct {
	Partition object.PartitionID `cbor:"1,keyasint"`
	Epoch     uint64             `cbor:"2,keyasint"`
}

// AnnouncedPartitions counts the data partitions that are announced or open.
func (h *Header) AnnouncedPartitions() int { return h.Partitions - h.Forming }

// OpenPartitions counts the data partitions that take data.
func (h *Header) OpenPartitions() int { return h.Partitions - h.Closed }

// IsForming reports whether a partition is not announced yet, and so has nothing to lose.
func (h *Header) IsForming(p object.PartitionID) bool { return int(p) > h.AnnouncedPartitions() }

func (s *change) grow(c *Grow) *Result {
	h := s.header
	switch {
	case c.To == StageForming:
		return s.addPartitions(c.Partitions)
	case c.To == StageAnnounced && c.Partitions <= h.AnnouncedPartitions(), c.To == StageOpen && c.Partitions <= h.OpenPartitions():
	case c.To == StageAnnounced && c.Partitions <= h.Partitions:
		t := s.target()
		for id := h.AnnouncedPartitions() + 1; id <= c.Partitions && s.err == nil; id++ {
			if p := s.partition(object.PartitionID(id)); p != nil && !formed(p, t) {
				return failf(object.KindConflict, "partition %d does not have its planned replicas: read the map again", id)
			}
		}
		h.Forming, h.Announced = h.Partitions-c.Partitions, s.bump()
	case c.To == StageOpen && c.Partitions <= h.AnnouncedPartitions():
		h.Closed = h.Partitions - c.Partitions
		s.bump()
	default:
		return failf(object.KindInvalid, "partition %d cannot go to stage %d", c.Partitions, c.To)
	}
	return done()
}

func (s *change) addPartitions(total int) *Result {
	h := s.header
	switch {
	case total < h.Partitions:
		return failf(object.KindInvalid, "the cluster has %d partitions, and none can be removed: give a higher number than %d", h.Partitions, total)
	case total > placement.MaxPartitions:
		return failf(object.KindInvalid, "%d partitions are not supported: the limit is %d", total, placement.MaxPartitions)
	case total == h.Partitions:
		return done()
	}
	for id := h.Partitions + 1; id <= total; id++ {
		s.putPartition(&Partition{ID: object.PartitionID(id)})
	}
	added := total - h.Partitions
	h.Partitions, h.Closed, h.Forming = total, h.Closed+added, h.Forming+added
	s.replan()
	return done()
}

// formed reports whether a partition has exactly its planned replicas, all in force.
func formed(p *Partition, t *Target) bool {
	return len(p.Replicas) > 0 && len(p.Replicas) == len(t.Of(p.ID)) && filled(p, t)
}

// stranded reports whether a forming partition has replicas, but can never elect a leader.
func stranded(p *Partition, here func(NodeID) bool) bool {
	some, voters, good := false, 0, 0
	for _, r := range p.Replicas {
		some = some || r.State != Removed
		if r.mayVote() || r.Founds {
			voters++
			if !r.Lost && here(r.ID.Node) {
				good++
			}
		}
	}
	return some && good <= voters/2
}

func (s *change) refound(c *Refound) *Result {
	p, nodes := s.partition(c.Partition), byID(s.nodes())
	switch {
	case s.err != nil:
		return nil
	case p == nil || !s.header.IsForming(p.ID):
		return failf(object.KindConflict, "partition %d is not forming: read the map again", c.Partition)
	case p.Since > c.Epoch:
		return stale("the partition", p.Since, c.Epoch)
	}
	p.Replicas = slices.DeleteFunc(p.Replicas, func(r Replica) bool { return nodes[r.ID.Node].Life == NodeRemoved })
	for i, r := range p.Replicas {
		p.Replicas[i] = Replica{ID: r.ID, State: Removed}
	}
	s.putPartition(p)
	return done()
}

// needsFounder reports whether a partition has no group: every replica that it had is destroyed.
func needsFounder(p *Partition) bool { return len(p.Replicas) == 0 }

// hasGroup reports whether a replica that is added to a partition has a group to join.
func hasGroup(p *Partition) bool {
	return slices.ContainsFunc(p.Replicas, func(r Replica) bool { return r.mayVote() })
}

// founding says what is next for a forming partition that has no working group, and reports whether
// that is so.
func (v *view) founding(p *Partition) bool {
	if stranded(p, func(id NodeID) bool { return v.s.Node(id).here() }) {
		v.propose(&Command{Refound: &Refound{p.ID, v.s.Epoch}})
		return true
	}
	i := slices.IndexFunc(p.Replicas, func(r Replica) bool { return r.Founds })
	if i < 0 {
		return false
	}
	r := &p.Replicas[i]
	switch v.o.Nodes[r.ID.Node].Replicas[ReplicaKey{p.ID, r.ID.Generation}] {
	case HeldLive:
		v.step(ControlLeader, p, r, InForce)
	case HeldLost, HeldDestroyed:
		v.propose(&Command{Refound: &Refound{p.ID, v.s.Epoch}})
	default:
		v.add(Action{Verb: Found, By: TheNode, Node: r.ID.Node, Partition: p.ID, Replica: r.ID})
	}
	return true
}

// grow takes the new partitions to their next stage.
func (v *view) grow() {
	to := func(stage Stage, partitions int) {
		v.add(Action{Verb: Inherit, By: ControlLeader, Command: &Command{Grow: &Grow{partitions, stage}}})
	}
	switch s := v.s; {
	case s.Closed > s.Forming:
		if !slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Life != NodeRemoved && v.o.Nodes[n.ID].Epoch < s.Announced }) {
			to(StageOpen, s.AnnouncedPartitions())
		}
	case s.Forming > 0 && v.current:
		forming := s.Partitions[s.AnnouncedPartitions()+1:]
		if !slices.ContainsFunc(forming, func(p Partition) bool { return !formed(&p, &s.Target) }) {
			to(StageAnnounced, s.Header.Partitions)
		}
	}
}
