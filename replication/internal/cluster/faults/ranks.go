package faults

import (
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

// Rank orders nodes by how badly they would lead.
type Rank uint8

// The ranks, the best first.
const (
	Well       Rank = iota
	AtBadLink       // one end of a faulty link
	AtBadLinks      // of several, but not to most nodes
	Faulty
)

const (
	// A fault counts once it was found in so many rounds in a row. A link needs more, because a node
	// that fails looks like a link that fails until all witnesses have noticed.
	nodeRounds = 2
	linkRounds = 4
	// shunRounds gives a faulty node one round to transfer its leaderships, before they are taken.
	shunRounds = nodeRounds + 1

	// A node keeps its rank for a probation after its fault has ended. That doubles if the fault
	// returns within maxProbation.
	minProbation = 15 * time.Second
	maxProbation = 10 * time.Minute
)

// probation is the rank that a node keeps after a fault.
type probation struct {
	rank   Rank
	seen   time.Time // when it last had the fault
	length time.Duration
}

// ranks turns the findings of each round into lasting ranks.
type ranks struct {
	rounds     map[types.Fault]int
	faults     []types.Fault // those that count; replaced, never modified
	probations map[string]probation
}

// update takes the findings of a round.
func (r *ranks) update(found []types.Fault, now time.Time) {
	rounds := make(map[types.Fault]int, len(found))
	var faults []types.Fault
	for _, f := range found {
		rounds[f] = r.rounds[f] + 1
		if rounds[f] >= linkRounds || f.Peer == "" && rounds[f] >= nodeRounds {
			faults = append(faults, f)
		}
	}
	if r.probations == nil {
		r.probations = map[string]probation{}
	}
	maps.DeleteFunc(r.probations, func(_ string, p probation) bool { return now.Sub(p.seen) > p.length+maxProbation })
	for node, rank := range ranksOf(faults) {
		p := r.probations[node]
		if r.current(node) == Well {
			p.length = min(max(2*p.length, minProbation), maxProbation)
		}
		r.probations[node] = probation{rank, now, p.length}
	}
	r.rounds, r.faults = rounds, faults
}

func ranksOf(faults []types.Fault) map[string]Rank {
	byNode := map[string]Rank{}
	for _, f := range faults {
		if f.Peer == "" {
			byNode[f.Node] = Faulty
			continue
		}
		for _, end := range []string{f.Node, f.Peer} { // a faulty node has no faulty links
			byNode[end] = min(byNode[end]+1, AtBadLinks)
		}
	}
	return byNode
}

// shunned returns the faulty nodes that have had their time to give way.
func (r *ranks) shunned() (nodes []string) {
	for _, f := range r.faults {
		if f.Peer == "" && r.rounds[f] >= shunRounds {
			nodes = append(nodes, f.Node)
		}
	}
	return nodes
}

// pardon forgets a node's faults.
func (r *ranks) pardon(node string) {
	involves := func(f types.Fault) bool { return f.Node == node || f.Peer == node }
	r.faults = slices.DeleteFunc(slices.Clone(r.faults), involves)
	maps.DeleteFunc(r.rounds, func(f types.Fault, _ int) bool { return involves(f) })
	delete(r.probations, node)
}

// current returns a node's rank by the faults that it has now.
func (r *ranks) current(node string) Rank {
	if len(r.faults) == 0 {
		return Well
	}
	return ranksOf(r.faults)[node]
}

// lasting returns a node's rank including its probation.
func (r *ranks) lasting(node string, now time.Time) Rank {
	if p := r.probations[node]; now.Sub(p.seen) < p.length {
		return p.rank
	}
	return r.current(node)
}
