package search

import (
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
)

// twoOfFive gives the first site five nodes with five replicas of each partition, and takes two away.
const twoOfFive feature = "two-lost-of-five"

// loseTwoForAWhile has two nodes gone while the clients work. They return with their data, often in
// the middle of the rebuild, because some chunks may be on those two alone.
func (n *nemesis) loseTwoForAWhile() {
	n.withoutTwo(func(_ *site, lost []*simcluster.Node) {
		for _, node := range lost {
			n.sleep(upTo(n.rng, pick(n.rng, time.Second, 15*time.Second)))
			node.Start()
		}
	})
}

// loseTwoForGood follows the recovery, so every chunk is complete, and the audits must find all data.
func (n *nemesis) loseTwoForGood() {
	n.withoutTwo(func(s *site, lost []*simcluster.Node) {
		for _, node := range lost {
			s.forget(node)
		}
		if s.mayUseShards() { // they need four nodes
			n.addNode(s)
		}
		for _, node := range lost {
			n.eventually("a lost node cannot be removed", func() error { return s.admin.RemoveNode(n.ctx, node.Name) })
		}
		n.awaitRecovery()
	})
}

// withoutTwo kills two of five nodes, and calls next once the others can write to every chunk group.
func (n *nemesis) withoutTwo(next func(s *site, lost []*simcluster.Node)) {
	s := n.sites[0]
	nodes := s.nodes()
	if !n.has(twoOfFive) || len(nodes) != maxNodes || s.upgrading.Load() {
		return
	}
	n.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	lost, survivor := nodes[:2], nodes[2].Store()
	setGoneAfter := func(d time.Duration) {
		s.persist("setting gone-after", func() error {
			_, err := survivor.Configure(n.ctx, func(set *replication.Settings) { set.GoneAfter = d })
			return err
		})
	}
	setGoneAfter(3 * time.Second)
	defer setGoneAfter(control.DefaultSettings().GoneAfter)
	defer n.begin(s, twoOfFive, nil, severe)()
	for _, node := range lost {
		n.sleep(upTo(n.rng, pick(n.rng, time.Second, 8*time.Second)))
		node.Kill()
	}
	if n.eventually("the survivors do not take over", func() error {
		state, err := survivor.Control(n.ctx)
		if err != nil {
			return err
		}
		return requireQuorums(state, lost)
	}) {
		next(s, lost)
	}
}

// requireQuorums returns an error if a write to some chunk group needs one of the lost nodes.
func requireQuorums(state *control.State, lost []*simcluster.Node) error {
	isLost := func(id control.NodeID) bool {
		return slices.ContainsFunc(lost, func(node *simcluster.Node) bool { return node.Name == string(id) })
	}
	for _, l := range state.Layouts {
		for i, g := range l.Groups {
			if left := slices.DeleteFunc(slices.Clone(g.Holders), isLost); len(left) < l.Quorum(l.Width) {
				return fmt.Errorf("group %d is on %q", i, g.Holders)
			}
		}
	}
	return nil
}
