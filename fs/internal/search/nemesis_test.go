package search

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// nemesis injects the faults of nodes, and does the operator's work on them. It runs on the world's own
// goroutine, the only one that may start and stop nodes.
type nemesis struct {
	*world
	rng *rand.Rand
	// atTheEnd undoes what outlasts its round.
	atTheEnd []func()
	draining map[*site]*simcluster.Node

	metadataDamages int
}

// run has rounds of faults for a time. The next round may begin before the nodes have recovered.
func (n *nemesis) run(length time.Duration) {
	n.draining = map[*site]*simcluster.Node{}
	ofNodes, ofClusters, changes := weighted(n.swarm, nodeFaults), weighted(n.swarm, clusterFaults), weighted(n.swarm, machineChanges)
	pause := pick(n.rng, 3*time.Second, 3*time.Second, 25*time.Second)
	for start := time.Now(); time.Since(start) < length && n.sleep(upTo(n.rng, pause)); {
		s := pick(n.rng, n.source.Load(), pick(n.rng, n.sites...))
		if len(changes) > 0 && n.seldom(n.rng, 3) {
			change := pick(n.rng, changes...)
			n.use(change.feature)
			n.note("OPERATOR", "change", change.feature, "site", s.name)
			change.do(n, s)
		}
		n.continueDrain(s)
		n.ambush()
		switch {
		case s.upgrading.Load() && oneIn(n.rng, 2):
			n.continueUpgrade(s)
		case len(ofClusters) > 0 && n.seldom(n.rng, 7):
			fault := pick(n.rng, ofClusters...)
			end := n.begin(s, fault.feature, nil, severe)
			fault.do(n, s)
			end()
		case len(ofNodes) > 0:
			n.round(s, ofNodes)
		}
	}
}

// ambush waits a while for the product to be between two phases of some protocol.
func (n *nemesis) ambush() {
	if stalls := simhook.Stalls(); len(stalls) > 0 && n.adopts(ambushes) {
		ctx, cancel := context.WithTimeout(n.ctx, 4*time.Second)
		defer cancel()
		point := pick(n.rng, stalls...)
		n.note("AMBUSH", "point", point, "reached", simhook.Ambush(ctx, point))
	}
}

// round has one or two nodes each suffer a fault.
func (n *nemesis) round(s *site, deck []action[nodeFault]) {
	var undos []func()
	var struck []*simcluster.Node
	for range pick(n.rng, 1, 1, 2) {
		fault := pick(n.rng, deck...)
		if node := n.victim(s, fault.do); node != nil && !slices.Contains(struck, node) && (struck == nil || n.adopts(doubleFaults)) {
			struck, undos = append(struck, node), append(undos, n.strike(s, fault, node))
			n.sleep(upTo(n.rng, 2*time.Second))
		}
	}
	n.rng.Shuffle(len(undos), func(i, j int) { undos[i], undos[j] = undos[j], undos[i] })
	for _, undo := range undos {
		n.sleep(upTo(n.rng, pick(n.rng, 5*time.Second, 5*time.Second, 15*time.Second)))
		undo()
	}
}

// victim returns a node for a fault, often the leader of the control group, or nil.
func (n *nemesis) victim(s *site, f nodeFault) *simcluster.Node {
	nodes := s.nodes()
	if f.losesData {
		return s.weak
	}
	for _, node := range nodes {
		if store := node.Store(); store != nil && store.Leads(object.RootInode) && oneIn(n.rng, 2) {
			return node
		}
	}
	return pick(n.rng, nodes...)
}

func (n *nemesis) strike(s *site, fault action[nodeFault], node *simcluster.Node) (undo func()) {
	i := fault.do.impact
	if i > harmless && s.weak == nil || i == halfWorking && s.upgrading.Load() { // the earlier release finds no faults
		i = severe
	}
	end := n.begin(s, fault.feature, node, i)
	if fault.do.losesData && !s.isDamaged() {
		s.timeline.begin(lostCopies, node, absent)
	}
	heal := fault.do.strike(n, s, node)
	return func() {
		heal()
		end()
	}
}

// lostCopies names the time in which the weak node may lack data.
const lostCopies = "lost-copies"

func (s *site) isDamaged() bool { return s.timeline.hasHad(time.Time{}, lostCopies) }

// begin logs the start of a disturbance, and returns what logs its end.
func (n *nemesis) begin(s *site, name feature, node *simcluster.Node, i impact) (end func()) {
	where := s.name
	if node != nil {
		where = node.Name
	}
	n.use(name)
	n.note("FAULT begins", "fault", name, "at", where)
	ended := s.timeline.begin(string(name), node, i)
	return func() {
		n.use(name)
		n.note("FAULT ends", "fault", name, "at", where)
		ended()
	}
}

func (n *nemesis) stop(node *simcluster.Node) {
	if err := node.Stop(); err != nil {
		n.failf("a node does not stop cleanly", "%s: %v", node.Name, err)
	}
}

// injectLastingFaults makes one node of each cluster sick, and returns what heals or replaces them.
func (n *nemesis) injectLastingFaults() (cure func()) {
	deck := slices.DeleteFunc(weighted(n.swarm, nodeFaults), func(f action[nodeFault]) bool { return !f.do.mayLast })
	var cures []func()
	for _, s := range n.sites {
		cures = append(cures, s.timeline.begin(string(lastingFault), nil, unnoticed))
		if s.weak == nil || len(deck) == 0 || n.ctx.Err() != nil {
			continue
		}
		fault := pick(n.rng, deck...)
		node := n.victim(s, fault.do)
		if s.isDamaged() {
			node = s.weak
		}
		undo := n.strike(s, fault, node)
		cures = append(cures, func() {
			if undo(); oneIn(n.rng, 3) && n.draining[s] == nil && n.adopts(replacements) && n.ctx.Err() == nil {
				n.replace(s, node)
			}
		})
	}
	return func() {
		n.note("PHASE healing")
		for _, cure := range slices.Concat(cures, n.atTheEnd) {
			cure()
		}
	}
}
