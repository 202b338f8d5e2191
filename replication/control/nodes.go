package control

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxAddress and MaxZone bound what a Join carries, in bytes.
const (
	maxAddress = 512
	MaxZone    = 128
)

// checkJoin refuses nonsense. A node alone may have no address: the library opens no port.
func checkJoin(c *Join) *Result {
	switch {
	case !validID(c.Node):
		return failf(object.KindInvalid, "node id %q is invalid: use 1 to 64 characters from A-Z a-z 0-9 . _ -", c.Node)
	case c.Store == StoreID{} || c.Incarnation == Incarnation{}:
		return failf(object.KindInvalid, "node %s sent no store id or incarnation", c.Node)
	case len(c.API) > maxAddress || len(c.Peer) > maxAddress:
		return failf(object.KindInvalid, "node %s sent an address longer than %d bytes", c.Node, maxAddress)
	case len(c.Zone) > MaxZone:
		return failf(object.KindInvalid, "the zone of node %s has %d bytes: the limit is %d", c.Node, len(c.Zone), MaxZone)
	case c.Versions.Min > c.Versions.Max || c.Versions.Max == 0:
		return failf(object.KindInvalid, "node %s reports invalid protocol versions %d to %d", c.Node, c.Versions.Min, c.Versions.Max)
	}
	return nil
}

// olderThan is a member of a release that does not speak a version of the protocol yet; nil: all do.
func olderThan(list []*Node, version uint64) *Node {
	for _, n := range list {
		if n.Life != NodeRemoved && n.Versions.Max < version {
			return n
		}
	}
	return nil
}

func newNode(c *Join, next uint64) *Node {
	return &Node{
		ID: c.Node, Store: c.Store, Incarnation: c.Incarnation, API: c.API, Peer: c.Peer, Zone: c.Zone,
		Weight: c.Weight, Life: NodeJoining, Versions: c.Versions, Next: next,
	}
}

// join adds a node, with a replica of partition 0, or updates it.
func (s *change) join(c *Join) *Result {
	if bad := checkJoin(c); bad != nil {
		return bad
	}
	if c.Peer == "" {
		return failf(object.KindInvalid, "node %s has no address that other nodes can reach: start it with -http", c.Node)
	}
	all := s.nodes()
	if s.err != nil {
		return nil
	}
	if c.API == "" && olderThan(all, formats.EmbeddedMembers.Protocol()) != nil {
		return failf(object.KindInvalid, "node %s has no client address, which nodes of an older release require: start it with -api, or upgrade them", c.Node)
	}
	if bad := admissible(all, c); bad != nil {
		return bad
	}
	if bad := s.knowsAll(c.Node, c.Versions); bad != nil {
		return bad
	}
	old := s.node(c.Node)
	switch {
	case old != nil && old.Life != NodeRemoved && old.Store == c.Store:
		return s.renew(old, &UpdateNode{c.Node, c.Store, c.Incarnation, c.API, c.Peer, c.Versions})
	case old != nil && old.Life != NodeRemoved:
		return otherStore(old)
	case old != nil && old.Store == c.Store && !c.Readmit:
		return wasRemoved(c.Node)
	case old != nil && s.named(c.Node) != "":
		return failf(object.KindBusy, "%s is still on the removed node %s: wait until the others have taken over, or start with another -id", s.named(c.Node), c.Node)
	case old == nil && len(all) >= placement.MaxNodes:
		return failf(object.KindInvalid, "the cluster has reached its limit of %d nodes, including removed ones", len(all))
	}
	n := newNode(c, 1)
	if old != nil {
		n.Next = old.Next // ids of replicas are never used again
	}
	if old != nil && old.Store != c.Store {
		s.replaceStore(c.Node)
	}
	p := s.partition(object.Control)
	if s.err != nil {
		return nil
	}
	id := s.newReplica(p, n)
	return &Result{Replica: &id}
}

// newReplica gives a node the next of its generations in a partition.
func (s *change) newReplica(p *Partition, n *Node) ReplicaID {
	id := ReplicaID{n.ID, n.Next}
	n.Next++
	s.putNode(n)
	p.Replicas = append(p.Replicas, Replica{ID: id, State: Joining, Founds: s.header.IsForming(p.ID) && needsFounder(p)})
	s.putPartition(p)
	return id
}

// admissible refuses a store that another node has, and a node that others cannot talk to.
func admissible(all []*Node, c *Join) *Result {
	for _, n := range all {
		switch {
		case n.ID == c.Node || n.Life == NodeRemoved && n.Store != c.Store:
		case n.Store == c.Store:
			return failf(object.KindConflict, "the store of node %s belongs to node %s (%s): start it with -id %s, or with empty directories", c.Node, n.ID, n.State(), n.ID)
		}
	}
	return speaks(all, c.Node, c.Versions)
}

// speaks refuses versions that do not overlap with those of every other node.
func speaks(all []*Node, id NodeID, v Versions) *Result {
	for _, n := range all {
		if n.ID == id || n.Life == NodeRemoved || v.Min <= n.Versions.Max && n.Versions.Min <= v.Max {
			continue
		}
		older := id
		if n.Versions.Max < v.Min {
			older = n.ID
		}
		return failf(object.KindVersion, "node %s supports protocol versions %d to %d, node %s %d to %d: upgrade %s", id, v.Min, v.Max, n.ID, n.Versions.Min, n.Versions.Max, older)
	}
	return nil
}

// named says where the map still names a node, or "".
func (s *change) named(id NodeID) (where string) {
	s.partitions(func(p *Partition) bool {
		if p.on(id) != nil {
			where = "a replica"
		}
		return where == ""
	})
	for _, l := range s.layouts() {
		// Another store may take the ID of a former holder: see replaceStore.
		if slices.ContainsFunc(l.Groups, func(g placement.Group) bool { return g.Includes(id) && g.FormerSlot(id) < 0 }) {
			where = "a chunk group"
		}
	}
	return where
}

func wasRemoved(id NodeID) *Result {
	return failf(object.KindPermission, "node %s was removed from the cluster: to join again, start it with empty directories, "+
		"or keep its chunks with 'bucketdb cluster rejoin --replace'", id)
}

// names counts the groups that name a node.
func (l *Layout) names(id NodeID) (count int) {
	for _, g := range l.Groups {
		if g.Includes(id) {
			count++
		}
	}
	return count
}

// update tells a node's new process or address.
func (s *change) update(c *UpdateNode) *Result {
	n := s.node(c.Node)
	switch {
	case s.err != nil:
		return nil
	case n == nil:
		return unknownNode(c.Node)
	case n.Store != c.Store:
		return otherStore(n)
	case n.Life == NodeRemoved:
		return wasRemoved(c.Node)
	}
	if bad := speaks(s.nodes(), c.Node, c.Versions); bad != nil {
		return bad
	}
	if bad := s.knowsAll(c.Node, c.Versions); bad != nil {
		return bad
	}
	return s.renew(n, c)
}

func (s *change) renew(n *Node, c *UpdateNode) *Result {
	if bad := checkJoin(&Join{Node: c.Node, Store: c.Store, Incarnation: c.Incarnation, API: c.API, Peer: c.Peer, Versions: c.Versions}); bad != nil {
		return bad
	}
	if slices.Contains(n.Past, c.Incarnation) {
		return failf(object.KindStale, "a newer process of node %s has started: this one must exit", c.Node)
	}
	if n.Incarnation != c.Incarnation {
		n.Past = slices.Insert(n.Past, 0, n.Incarnation)
		n.Past = n.Past[:min(len(n.Past), pastKept)]
	}
	n.Incarnation, n.API, n.Peer, n.Versions = c.Incarnation, c.API, c.Peer, c.Versions
	s.putNode(n)
	r := done()
	if p := s.partition(object.Control); p != nil {
		if x := p.on(n.ID); x != nil {
			r.Replica = &x.ID
		}
	}
	return r
}

func otherStore(n *Node) *Result {
	return failf(object.KindExists, "node id %s belongs to another store (%x): if that store is lost, run 'bucketdb cluster remove %s'; otherwise start this node on it, or with another -id", n.ID, n.Store, n.ID)
}

func unknownNode(id NodeID) *Result {
	return failf(object.KindNotFound, "the cluster has no node %q: 'bucketdb cluster nodes' lists them", id)
}

// member is a node that is not removed.
func (s *change) member(id NodeID) (*Node, *Result) {
	n := s.node(id)
	switch {
	case s.err != nil:
		return nil, done() // given up anyway
	case n == nil:
		return nil, unknownNode(id)
	case n.Life == NodeRemoved:
		return nil, wasRemoved(id)
	}
	return n, nil
}

// alter changes what plans depend on, in a node's record.
func (s *change) alter(id NodeID, set func(*Node) (changed bool)) *Result {
	n, bad := s.member(id)
	if bad != nil {
		return bad
	}
	if set(n) {
		s.putNode(n)
		s.replan()
	}
	return done()
}

// assign sets a field and reports whether that changed it.
func assign[T comparable](field *T, v T) bool {
	changed := *field != v
	*field = v
	return changed
}

func (s *change) admit(c *Admit) *Result {
	n, bad := s.member(c.Node)
	if bad != nil {
		return bad
	}
	if n.Store != c.Store {
		return failf(object.KindConflict, "node %s now has a different store", c.Node)
	}
	p := s.partition(object.Control)
	if s.err != nil {
		return nil
	}
	if x := p.on(c.Node); x == nil || x.Lost || x.State == Joining || x.State == Created {
		return failf(object.KindConflict, "node %s has no complete replica of the control group yet", c.Node)
	}
	return s.alter(c.Node, func(n *Node) bool { return assign(&n.Life, NodeUp) })
}

func (s *change) drain(c *Drain) *Result {
	return s.alter(c.Node, func(n *Node) bool { return assign(&n.Draining, !c.Undo) })
}

func (s *change) setWeight(c *SetWeight) *Result {
	return s.alter(c.Node, func(n *Node) bool { return assign(&n.Weight, c.Weight) })
}

func (s *change) setZone(c *SetZone) *Result {
	if len(c.Zone) > MaxZone {
		return failf(object.KindInvalid, "the zone has %d bytes: the limit is %d", len(c.Zone), MaxZone)
	}
	return s.alter(c.Node, func(n *Node) bool { return assign(&n.Zone, c.Zone) })
}

func (s *change) mark(c *Mark, gone bool) *Result {
	n, bad := s.member(c.Node)
	if bad != nil {
		return bad
	}
	if n.Incarnation != c.Incarnation {
		return failf(object.KindConflict, "node %s has restarted: check its state again", c.Node)
	}
	return s.alter(c.Node, func(n *Node) bool { return assign(&n.Gone, gone) })
}

func (s *change) configure(c, was *Settings) *Result {
	if err := c.Validate(); err != nil {
		return failed(err)
	}
	old := s.settings()
	switch {
	case s.err != nil:
		return nil
	case *old == *c:
		return done()
	case was != nil && *was != *old:
		return failf(object.KindConflict, "the settings were changed concurrently: read them again before retrying")
	}
	if old.RF != c.RF || old.Voters != c.Voters {
		s.replan()
	}
	s.store(settingsKey(), c)
	return done()
}

// remove ends a node for ever. unused is RemoveGone.Unused.
func (s *change) remove(c *Remove, unused []int) *Result {
	n := s.node(c.Node)
	if n != nil && n.Life == NodeRemoved {
		return done()
	}
	if _, bad := s.member(c.Node); bad != nil {
		return bad
	}
	nodes := byID(s.nodes())
	if bad := s.stillNeeded(n, nodes, unused); bad != nil {
		return bad
	}
	n.Life, n.Draining, n.Gone = NodeRemoved, false, false
	s.putNode(n)
	s.partitions(func(p *Partition) bool {
		if p.on(c.Node) != nil {
			s.disown(p, c.Node)
		}
		return true
	})
	s.replan()
	return done()
}

// disown gives up a removed node's replicas: those that are out of their group are
// forgotten, since nobody will destroy them; the others have to be taken out.
func (s *change) disown(p *Partition, id NodeID) {
	p.Replicas = slices.DeleteFunc(p.Replicas, func(r Replica) bool { return r.ID.Node == id && r.State == Removed })
	for i := range p.Replicas {
		if p.Replicas[i].ID.Node == id {
			p.Replicas[i].Lost = true
		}
	}
	s.putPartition(p)
}

// stillNeeded refuses to remove a node that others depend on: one that is alive
// must be empty, of one that is gone everything must be elsewhere.
func (s *change) stillNeeded(n *Node, nodes map[NodeID]*Node, unused []int) (bad *Result) {
	s.partitions(func(p *Partition) bool {
		r := p.on(n.ID)
		switch {
		case r == nil || r.State == Removed || n.Gone && s.header.IsForming(p.ID):
		case !n.Gone && (p.ID != object.Control || r.State == InForce || r.changing()):
			bad = failf(object.KindBusy, "node %s still has a replica of partition %d: drain it and wait until it is empty, or stop it first", n.ID, p.ID)
		case !survives(p, nodes, n.ID):
			bad = failf(object.KindBusy, "node %s may have the only copy of changes to partition %d: bring it back, or bring back other replicas of the partition first", n.ID, p.ID)
		}
		return bad == nil
	})
	for _, l := range s.layouts() {
		if bad != nil || s.err != nil {
			return bad
		}
		if !n.Gone || l.Retiring == 0 || !slices.Contains(unused, l.Width) {
			bad = l.stillNeeded(n, nodes)
		}
	}
	return bad
}

// survives reports whether the good voters without a node are a majority of all:
// then they have everything that was ever acknowledged, and can elect.
func survives(p *Partition, nodes map[NodeID]*Node, without NodeID) bool {
	voters, good := 0, 0
	for _, r := range p.Replicas {
		if !r.mayVote() {
			continue
		}
		voters++
		if r.ID.Node != without && !r.Lost && r.State == InForce && nodes[r.ID.Node].here() {
			good++
		}
	}
	return good > voters/2 || !p.on(without).mayVote()
}

// stillNeeded is the same for chunks.
func (l *Layout) stillNeeded(n *Node, nodes map[NodeID]*Node) *Result {
	if count := l.names(n.ID); count > 0 && !n.Gone {
		return failf(object.KindBusy, "node %s still holds %d of the chunk groups of width %d: drain it and wait until it is empty, or stop it first", n.ID, count, l.Width)
	}
	for i, g := range l.Groups {
		if !slices.Contains(g.Holders, n.ID) && g.FormerSlot(n.ID) < 0 {
			continue
		}
		all, bad := 0, 0
		for k, id := range g.Holders {
			if id != placement.None {
				all++
				if id == n.ID || !nodes[id].here() || g.Rebuilds(k) {
					bad++
				}
			}
		}
		if bad > l.spare(all) && g.Former != nil {
			return failf(object.KindBusy, "node %s may have chunks of group %d (width %d) that are not rebuilt yet: wait for the rebuild; "+
				"if 'bucketdb cluster check' names damaged files, bring the node back, or replace or delete them", n.ID, i, l.Width)
		}
		if bad > l.spare(all) {
			return failf(object.KindBusy, "node %s may have the only copy of chunks in group %d (width %d): bring it back, or wait until the chunks of other lost nodes are repaired", n.ID, i, l.Width)
		}
	}
	return nil
}

func byID(list []*Node) map[NodeID]*Node {
	m := make(map[NodeID]*Node, len(list))
	for _, n := range list {
		m[n.ID] = n
	}
	return m
}
