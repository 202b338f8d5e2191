package search

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxNodes bounds a cluster, whose idle nodes cost most of a search's time.
const maxNodes = 5

// machineChanges are what an operator does to nodes and disks. Each only begins its change, which goes on
// during the next faults. Those may also make it fail.
var machineChanges = []action[func(*nemesis, *site)]{
	{"add-node", func(n *nemesis, s *site) {
		if s.weak != nil && len(s.nodes()) < maxNodes {
			n.addNode(s)
		}
	}},
	{"drain-node", func(n *nemesis, s *site) {
		nodes, least := s.nodes(), 3
		if s.mayUseShards() {
			least = shards.Data + shards.Parity
		}
		if n.has(twoOfFive) {
			least = maxNodes
		}
		if node := pick(n.rng, nodes...); len(nodes) > least && n.draining[s] == nil && node != s.weak {
			n.draining[s] = node
		}
	}},
	{"add-disk", func(n *nemesis, s *site) {
		if node := pick(n.rng, s.nodes()...); len(node.DataDirs()) < 3 {
			n.attempt(node.AddDisk)
		}
	}},
	{"drain-disk", func(n *nemesis, s *site) {
		if node := pick(n.rng, s.nodes()...); len(node.DataDirs()) > 1 {
			n.attempt(func(ctx context.Context) error { return node.DrainDisk(ctx, 0) })
		}
	}},
	{"add-partitions", func(n *nemesis, s *site) {
		n.attempt(func(ctx context.Context) error { return s.admin.Grow(ctx, s.partitions+1+n.rng.IntN(2)) }) // a lower number is refused
	}},
	{"transfer-leadership", func(n *nemesis, s *site) {
		partition, node := object.PartitionID(n.rng.IntN(s.partitions+1)), pick(n.rng, s.nodes()...)
		defer s.timeline.begin("transfer", nil, harmless)()
		n.attempt(func(ctx context.Context) error {
			_, err := s.admin.TransferLeadership(ctx, partition, api.LeadershipTransfer{Node: node.Name})
			return err
		})
	}},
	{"change-weight", func(n *nemesis, s *site) {
		weight, node := pick[uint32](n.rng, 1, 100, 1000), pick(n.rng, s.nodes()...)
		n.attempt(func(ctx context.Context) error {
			return s.admin.ChangeNode(ctx, node.Name, api.NodeChange{Weight: &weight})
		})
	}},
}

// attempt makes a request, and gives it up after a few seconds.
func (n *nemesis) attempt(request func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(n.ctx, 3*time.Second)
	defer cancel()
	err := request(ctx)
	n.note("OPERATOR", "result", err)
	return err == nil
}

// addNode starts a new node, and makes it a member for the faults once it has joined.
func (n *nemesis) addNode(s *site) {
	node := s.cluster.NewNode()
	// A request to finish the upgrade may have taken effect although it has failed.
	if !slices.ContainsFunc(s.nodes(), func(member *simcluster.Node) bool { return member.Protocol != 0 }) {
		node.Protocol = 0
	}
	defer s.timeline.begin("join", nil, harmless)()
	node.Start()
	if err := node.AwaitStart(); err != nil {
		n.failf("a new node cannot join", "%s: %v", node.Name, err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members = append(s.members, node)
}

func (s *site) forget(node *simcluster.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members = slices.DeleteFunc(s.members, func(member *simcluster.Node) bool { return member == node })
}

// continueDrain removes the node that is to leave, if it is empty. It reports whether none is left.
func (n *nemesis) continueDrain(s *site) bool {
	node := n.draining[s]
	if node == nil {
		return true
	}
	if !n.attempt(func(ctx context.Context) error {
		all, err := s.admin.ClusterNodes(ctx)
		i := slices.IndexFunc(all.Nodes, func(member api.ClusterNode) bool { return member.ID == node.Name })
		switch {
		case err != nil || i < 0 || all.Nodes[i].State == "removed":
			return err
		case all.Nodes[i].State == "draining" && all.Nodes[i].Empty:
			s.timeline.begin("removal", node, unnoticed) // a removed node refuses its clients
			return s.admin.RemoveNode(ctx, node.Name)
		}
		return fmt.Errorf("%s is not empty: %+v (%v)", node.Name, all.Nodes[i], s.admin.Drain(ctx, node.Name, false))
	}) {
		return false
	}
	defer s.timeline.begin("removal", nil, harmless)()
	s.forget(node)
	node.Kill()
	delete(n.draining, s)
	return true
}

// replace follows "A failed node" in docs/operate/recovery.md.
func (n *nemesis) replace(s *site, node *simcluster.Node) {
	n.note("OPERATOR", "replaces", node.Name)
	node.Kill()
	s.forget(node)
	if n.eventually("a failed node cannot be removed", func() error { return s.admin.RemoveNode(n.ctx, node.Name) }) {
		n.addNode(s)
	}
}

// continueUpgrade restarts a node with the present release, or finishes the upgrade.
func (n *nemesis) continueUpgrade(s *site) {
	for _, node := range s.nodes() {
		if node.Protocol != 0 {
			node.Protocol = 0
			n.strike(s, action[nodeFault]{upgrades, nodeFaults[1].do}, node)()
			return
		}
	}
	if n.attempt(s.admin.FinishUpgrade) {
		s.upgrading.Store(false)
	}
}

func (n *nemesis) finishUpgrades() {
	for _, s := range n.sites {
		n.eventually("an upgrade cannot be finished", func() error {
			if s.upgrading.Load() {
				n.continueUpgrade(s)
				return fmt.Errorf("at site %s", s.name)
			}
			return nil
		})
	}
}

// finishChanges completes the drains, and restarts the nodes whose disks have failed, as the manual says.
func (n *nemesis) finishChanges() {
	for _, s := range n.sites {
		if s.isDamaged() && s.weak.Running() {
			n.stop(s.weak)
			s.weak.Start()
		}
		n.eventually("a drain does not end", func() error {
			if !n.continueDrain(s) {
				return fmt.Errorf("%s is still a member", n.draining[s].Name)
			}
			return nil
		})
	}
}
