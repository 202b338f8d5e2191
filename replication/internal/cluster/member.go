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

// Adopt makes s the node's current control state.
func (m *Member) Adopt(s *control.State) { m.state.Store(s) }

// SetAlone records whether the cluster has no other node.
func (m *Member) SetAlone(alone bool) { m.hasOthers.Store(!alone) }

// GCPaused reports whether deleting chunks is forbidden, by the cluster's settings or because there
// is no state yet.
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
			return object.Errorf(object.KindUnavailable, "this node has not received epoch %d of the cluster map yet: try again: %w", epoch, ctx.Err())
		}
	}
}

// MapPoll is the polling interval while waiting for a newer map.
const MapPoll = 20 * time.Millisecond

// NotifyChanged signals Changed. It never blocks.
func (m *Member) NotifyChanged() { m.Changed.Notify() }

// State returns the newest control state that this node has adopted, or nil before the first.
// It may be stale. Callers must not modify it.
func (m *Member) State() *control.State { return m.state.Load() }

// Alone reports whether the cluster has no other node, as far as this node knows.
func (m *Member) Alone() bool { return !m.hasOthers.Load() }

// Distance returns 0 for this node and for nodes in its zone, and 1 for all others.
func (m *Member) Distance(s *control.State, node string) int {
	self, other := s.Node(control.NodeID(m.NodeID)), s.Node(control.NodeID(node))
	if node == m.NodeID || self != nil && other != nil && self.Zone != "" && self.Zone == other.Zone {
		return 0
	}
	return 1
}

// NearFirst sorts replicas by Distance, stably.
func (m *Member) NearFirst(s *control.State, places []access.Place) {
	slices.SortStableFunc(places, func(a, b access.Place) int { return m.Distance(s, a.Node) - m.Distance(s, b.Node) })
}

// IsMember reports whether a node belongs to the cluster, or true if there is no state yet. It
// implements copies.Options.Known.
func (m *Member) IsMember(node string) bool {
	s := m.State()
	if s == nil {
		return true
	}
	c := s.Node(control.NodeID(node))
	return c != nil && c.Life != control.NodeRemoved
}

// IsReplicaNode reports whether a node's copies count, which excludes nodes marked gone. It
// implements copies.Options.Counts.
func (m *Member) IsReplicaNode(node string) bool {
	s := m.State()
	return s == nil || m.IsMember(node) && !s.Node(control.NodeID(node)).Gone
}

// Now returns the time on this node's clock, which may be wrong.
func (m *Member) Now() time.Time {
	if m.Clock != nil {
		return m.Clock()
	}
	return time.Now()
}

// Unified reports whether entries are applied by the rules of namespace.UnifiedProtocol.
func (m *Member) Unified() bool { return m.HasFloor(namespace.UnifiedProtocol) }

// LeaseProtocol is the version of the node protocol that introduced leader leases.
const LeaseProtocol = 9

// HasFloor reports whether all current and future members support a protocol version.
func (m *Member) HasFloor(version uint64) bool {
	s := m.State()
	return s != nil && s.Floor.Version >= version
}

// AwaitScheme waits until the adopted map lists a storage scheme. A chunk placement of the right
// width is not enough, because chunk moves rely on its list of schemes.
func (m *Member) AwaitScheme(ctx context.Context, s object.Scheme) error {
	if s == object.DefaultScheme {
		return nil
	}
	if err := m.AwaitState(ctx, func(state *control.State) bool { return HasScheme(state, s) }); err != nil {
		return object.Errorf(object.KindUnavailable, "this node's cluster map has no placement for scheme %s yet: try again: %w", s, err)
	}
	return nil
}

// AwaitState waits up to stateWait until the adopted state satisfies cond.
func (m *Member) AwaitState(ctx context.Context, cond func(*control.State) bool) error {
	satisfied := func() bool { s := m.State(); return s != nil && cond(s) }
	if satisfied() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stateWait)
	defer cancel()
	tick := time.NewTicker(MapPoll)
	defer tick.Stop()
	for !satisfied() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// HasScheme reports whether s allows writing chunks with a scheme. s may be nil.
func HasScheme(s *control.State, scheme object.Scheme) bool {
	l := (*control.Layout)(nil)
	if s != nil {
		l = s.Layout(scheme.Width())
	}
	return l != nil && slices.Contains(l.Schemes, DataShards(scheme))
}

// DataShards returns a scheme's data shards as the control state counts them: 0 for full copies.
func DataShards(s object.Scheme) int {
	if s.Copies() {
		return 0
	}
	data, _ := s.Split()
	return data
}

// stateWait bounds the wait for the adopted state to catch up with a change, such as a bucket's
// scheme or quota.
const stateWait = 10 * time.Second

// ClusterID returns the ID of this node's cluster, or "" if there is no state yet.
func (m *Member) ClusterID() string {
	if s := m.State(); s != nil {
		return steward.ClusterName(s.Header.Cluster)
	}
	return ""
}
