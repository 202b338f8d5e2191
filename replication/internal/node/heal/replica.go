package heal

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/replicas"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file takes one damaged replica through the states of DESIGN.md.

// lastResortAfter is how long a witness waits for a leader. It outlasts an election.
const lastResortAfter = 5 * time.Second

// history is what the healer remembers of a damaged replica between two rounds.
type history struct {
	lastLed time.Time // when its group last had a leader, or it was opened
	failed  bool      // its state has stopped at an entry
}

type histories map[control.ReplicaKey]*history

func (all histories) of(r replicas.Damaged) *history {
	key := control.ReplicaKey{Partition: r.Group.ID(), Generation: r.ID.Generation}
	if all[key] == nil {
		all[key] = &history{lastLed: time.Now()}
	}
	return all[key]
}

// step takes a replica's next step, or returns what prevents it. state may return nil.
func (h *Healer) step(ctx context.Context, r replicas.Damaged, past *history, state func() *control.State) obstacle {
	p := r.Group.ID()
	voters := slices.DeleteFunc(r.Group.Members(), func(m group.Member) bool { return !m.Voter })
	votes := slices.ContainsFunc(voters, func(m group.Member) bool { return m.ID == r.ID.String() })
	sole := votes && len(voters) == 1
	past.failed = past.failed || r.Group.Failure() != nil || h.Stores.Partition(p).Unreadable() != nil
	if _, led := r.Group.Leader(); led || !r.Witness {
		past.lastLed = time.Now()
	}
	switch {
	case r.Group.Withdrawn():
		h.reopen(ctx, r)
		return obstacle{kind: noHealthyReplica, partition: p, certain: h.Cluster.Alone()}
	case sole && h.Cluster.Alone():
		return obstacle{kind: noHealthyReplica, partition: p, certain: true}
	case !r.Witness && !sole && (past.failed || !h.Host.IsLastResort(p)):
		h.becomeWitness(ctx, r, "")
		return obstacle{}
	case r.Witness && votes && !past.failed && time.Since(past.lastLed) >= lastResortAfter:
		h.Host.SetLastResort(p, true)
		h.reopen(ctx, r)
		past.lastLed = time.Now()
		return obstacle{kind: noHealthyReplica, partition: p}
	}
	s := state()
	if s == nil {
		return obstacle{kind: noHealthyReplica, partition: object.Control}
	}
	own := h.ownReplica(s, p)
	leaving := own == nil || own.ID != r.ID || own.Lost || own.State == control.Removed
	if leaving && (r.Witness || sole) {
		return obstacle{}
	}
	c := h.census(ctx, s, p)
	switch {
	case !r.Witness && !sole && len(c.healthy) > 0:
		h.becomeWitness(ctx, r, c.healthy[0].String())
		return obstacle{}
	case s.IsForming(p): // it has no data yet
	case len(c.healthy) == 0:
		return obstacle{kind: noHealthyReplica, partition: p}
	case 2*len(c.healthy) <= c.voters && !(h.forced.Load() && c.first):
		return obstacle{kind: noHealthyMajority, partition: p}
	}
	return h.giveUp(ctx, r)
}

// becomeWitness takes a replica out of service. If it leads, it first hands over to a successor, or
// with "" to any.
func (h *Healer) becomeWitness(ctx context.Context, r replicas.Damaged, successor string) {
	if leader, _ := r.Group.Leader(); leader == r.ID.String() {
		r.Group.Resign(successor)
	}
	h.Host.SetLastResort(r.Group.ID(), false)
	h.reopen(ctx, r)
}

func (h *Healer) reopen(ctx context.Context, r replicas.Damaged) {
	h.Background.LogFailure("reopening a damaged replica", h.Reopen(ctx, r.Group.ID(), r.ID))
}

// giveUp flags a replica as lost in the map, once its successor has a store to go to.
func (h *Healer) giveUp(ctx context.Context, r replicas.Damaged) obstacle {
	if err := h.ReplaceStore(); err != nil {
		return obstacle{kind: noNewStore, err: err, certain: true}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	lost := &control.Lost{Partition: r.Group.ID(), Replica: r.ID}
	if result, err := h.Coord.ProposeControl(ctx, &control.Command{Lost: lost}); err != nil || result.Failed {
		return obstacle{kind: noHealthyMajority, partition: object.Control}
	}
	return obstacle{}
}

// census describes the voters of a partition.
type census struct {
	voters  int
	healthy []control.ReplicaID
	// first means that no other replica is being replaced, and that the voters before this node's by
	// name are healthy.
	first bool
}

// census probes the voters on the other nodes.
func (h *Healer) census(ctx context.Context, s *control.State, p object.PartitionID) census {
	voters := votersOf(s, p)
	isMissing := func(node control.NodeID) bool {
		return node != h.self() && !slices.ContainsFunc(voters, func(r control.Replica) bool { return r.ID.Node == node && r.State == control.InForce })
	}
	c := census{voters: len(voters), first: len(voters) > 0 && !slices.ContainsFunc(s.Target.Of(p), isMissing)}
	for _, r := range voters {
		switch {
		case r.ID.Node == h.self():
		case r.Lost:
			c.first = false
		case r.State == control.InForce && h.Coord.Access.CheckReplica(ctx, p, string(r.ID.Node)) == nil:
			c.healthy = append(c.healthy, r.ID)
		case r.ID.Node < h.self():
			c.first = false
		}
	}
	return c
}

// votersOf returns the replicas that may have a vote.
func votersOf(s *control.State, p object.PartitionID) []control.Replica {
	if int(p) >= len(s.Partitions) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.Partitions[p].Replicas), func(r control.Replica) bool {
		return r.State < control.Promoting || r.State == control.Removed
	})
}

func isOnlyVoter(s *control.State, p object.PartitionID, id control.ReplicaID) bool {
	voters := votersOf(s, p)
	return len(voters) == 1 && voters[0].ID == id && !s.IsForming(p)
}
