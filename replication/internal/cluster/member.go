// Package cluster is a node's view of its cluster: its own identity, the control state that it has
// adopted, and calls to other nodes.
//
// The adopted state may be stale. Package coord reads it linearizably.
package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/access"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Member is one node as a member of its cluster. It is safe for concurrent use.
type Member struct {
	NodeID string
	// Incarnation identifies this run of the process, which owns the contents that it stages.
	Incarnation object.IncarnationID
	// Standalone means that the node has no port for other nodes, and so stays alone.
	Standalone bool
	// Clock replaces time.Now in tests.
	Clock func() time.Time
	// Changed signals that the local replica of the control group may have a newer state.
	Changed wait.Signal
	// Net is the transport. The node sets it before it runs or serves anything.
	Net *transport.Node

	state     atomic.Pointer[control.State]
	hasOthers atomic.Bool
}

// Adopt makes s the state that the node goes by.
func (m *Member) Adopt(s *control.State) { m.state.Store(s) }

// SetAlone records whether the cluster has no other node.
func (m *Member) SetAlone(alone bool) { m.hasOthers.Store(!alone) }

// GCPaused reports whether no chunk's data may be dropped, by the cluster's settings.
func (m *Member) GCPaused() bool {
	s := m.State()
	return s == nil || s.Settings.Hold
}

// AwaitEpoch waits until this node has adopted a map of at least that epoch.
func (m *Member) AwaitEpoch(ctx context.Context, epoch uint64) error {
	tick := time.NewTicker(MapPoll)
	defer tick.Stop()
	for {
		if s := m.State(); s != nil && s.Epoch >= epoch {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return object.Errorf(object.KindUnavailable, "this node has not heard of epoch %d of the map yet: try again: %w", epoch, ctx.Err())
		}
	}
}

// MapPoll is how often somebody who waits for a map looks for it.
const MapPoll = 20 * time.Millisecond

// NotifyChanged has the map looked at again. It never blocks.
func (m *Member) NotifyChanged() { m.Changed.Notify() }

// State returns the newest control state that this node has adopted, or nil before the first.
// It may be stale. Callers must not modify it.
func (m *Member) State() *control.State { return m.state.Load() }

// Alone reports whether the cluster has no other node, as far as this node knows.
func (m *Member) Alone() bool { return !m.hasOthers.Load() }

// Distance is 0 from this node to itself and to those of its zone, and 1 to others.
func (m *Member) Distance(s *control.State, node string) int {
	self, other := s.Node(control.NodeID(m.NodeID)), s.Node(control.NodeID(node))
	if node == m.NodeID || self != nil && other != nil && self.Zone != "" && self.Zone == other.Zone {
		return 0
	}
	return 1
}

// NearFirst orders replicas by whom this node asks first; it keeps the order otherwise.
func (m *Member) NearFirst(s *control.State, places []access.Place) {
	slices.SortStableFunc(places, func(a, b access.Place) int { return m.Distance(s, a.Node) - m.Distance(s, b.Node) })
}

// IsMember is copies.Options.Known.
func (m *Member) IsMember(node string) bool {
	s := m.State()
	if s == nil {
		return true
	}
	c := s.Node(control.NodeID(node))
	return c != nil && c.Life != control.NodeRemoved
}

// IsReplicaNode is copies.Options.Counts: who was given up as gone is replaced.
func (m *Member) IsReplicaNode(node string) bool {
	s := m.State()
	return s == nil || m.IsMember(node) && !s.Node(control.NodeID(node)).Gone
}

// Now is the time of this node's clock, which may be wrong.
func (m *Member) Now() time.Time {
	if m.Clock != nil {
		return m.Clock()
	}
	return time.Now()
}

// Unified reports whether entries are applied by the rules of namespace.UnifiedProtocol.
func (m *Member) Unified() bool { return m.HasFloor(namespace.UnifiedProtocol) }

// LeaseProtocol is the version of the node protocol that brought leader leases.
const LeaseProtocol = 9

// HasFloor reports whether every node speaks a version of the protocol, and always will.
func (m *Member) HasFloor(version uint64) bool {
	s := m.State()
	return s != nil && s.Floor.Version >= version
}

// AwaitScheme waits until this node's map has a scheme. Its layout alone would not do:
// that the scheme stands in it is what moves of chunks reckon with.
func (m *Member) AwaitScheme(ctx context.Context, s object.Scheme) error {
	if s == object.DefaultScheme {
		return nil
	}
	if err := m.AwaitState(ctx, func(state *control.State) bool { return HasScheme(state, s) }); err != nil {
		return object.Errorf(object.KindUnavailable, "this node's map does not say yet where data kept as %s goes: try again: %w", s, err)
	}
	return nil
}

// AwaitState waits until the control state that this node goes by is as it should be.
func (m *Member) AwaitState(ctx context.Context, good func(*control.State) bool) error {
	there := func() bool { s := m.State(); return s != nil && good(s) }
	if there() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stateWait)
	defer cancel()
	tick := time.NewTicker(MapPoll)
	defer tick.Stop()
	for !there() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// HasScheme reports whether chunks of a scheme may be written by a map.
func HasScheme(s *control.State, scheme object.Scheme) bool {
	l := (*control.Layout)(nil)
	if s != nil {
		l = s.Layout(scheme.Width())
	}
	return l != nil && slices.Contains(l.Schemes, DataShards(scheme))
}

// DataShards is the number of data shards as the control state counts them: 0 for copies.
func DataShards(s object.Scheme) int {
	if s.Copies() {
		return 0
	}
	data, _ := s.Split()
	return data
}

// stateWait is how long a coordinator waits until its map has what the cluster's
// has: a bucket's scheme, or its quota.
const stateWait = 10 * time.Second

// ClusterID names the cluster that this node belongs to, for as long as it runs.
func (m *Member) ClusterID() string {
	if s := m.State(); s != nil {
		return steward.ClusterName(s.Header.Cluster)
	}
	return ""
}
