// Package member is a node's view of its cluster: its own identity, the control state that it has
// adopted, and calls to other nodes.
//
// The adopted state may be stale. Package txn reads it linearizably.
package member

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/clock"
	"github.com/skshohagmiah/bucketdb/replication/internal/pins"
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
	// Env replaces the clocks and the network in tests.
	Env inject.Env
	// Clock is the source of all dates.
	Clock *clock.Clock
	// Awake times what clients have to renew.
	Awake *AwakeClock
	// Changed signals that the local replica of the control group may have a newer state.
	Changed wait.Signal
	// Net is the transport. The node sets it before it runs or serves anything.
	Net *transport.Node
	// Rejoining is set while a node that has lost its metadata has not caught up.
	Rejoining atomic.Bool

	state     atomic.Pointer[control.State]
	hasOthers atomic.Bool
	recounted atomic.Bool
}

// State returns the newest control state that this node has adopted, or nil before the first.
// It may be stale. Callers must not modify it.
func (m *Member) State() *control.State { return m.state.Load() }

// Adopt makes s the node's current control state.
func (m *Member) Adopt(s *control.State) { m.state.Store(s) }

// NotifyChanged signals Changed. It never blocks.
func (m *Member) NotifyChanged() { m.Changed.Notify() }

// Alone reports whether the cluster has no other node, as far as this node knows.
func (m *Member) Alone() bool { return !m.hasOthers.Load() }

// SetAlone records whether the cluster has no other node.
func (m *Member) SetAlone(alone bool) { m.hasOthers.Store(!alone) }

// ClusterID returns the ID of this node's cluster, or "" if there is no state yet.
func (m *Member) ClusterID() string {
	if s := m.State(); s != nil {
		return steward.ClusterName(s.Header.Cluster)
	}
	return ""
}

// Now returns the date for stamps, which is never too early. Nothing may end by it: see Earliest.
func (m *Member) Now() time.Time { return m.Clock.Read().Latest }

// Earliest returns the date that has certainly come.
func (m *Member) Earliest() time.Time { return m.Clock.Read().Earliest }

// WhyDateDoubted returns what forbids deleting by age, or "".
func (m *Member) WhyDateDoubted() string { return m.Clock.Read().Doubt }

// Uptime reads the clock that times leases. It never jumps, and goes on while the machine sleeps.
func (m *Member) Uptime() time.Duration {
	if m.Env.BootClock != nil {
		return m.Env.BootClock()
	}
	return pins.Clock()()
}

// GCPaused reports whether deleting chunks is forbidden.
func (m *Member) GCPaused() bool { return m.WhyGCPaused() != "" }

// WhyGCPaused returns what forbids deleting chunks, or "".
func (m *Member) WhyGCPaused() string {
	if s := m.State(); s == nil {
		return "the node has no cluster map yet"
	} else if s.Settings.Hold {
		return "the cluster's setting hold is on"
	} else if m.Rejoining.Load() {
		return "the node has rejoined its cluster, and has not caught up yet"
	}
	return m.WhyNotRecounted()
}

// WhyNotRecounted explains to an operator why Recounted is false, or returns "".
func (m *Member) WhyNotRecounted() string {
	if m.Recounted() {
		return ""
	}
	return "the job recount has not ended"
}

// Recounted reports whether this node knows that no recovery has left a count too low. Until then,
// what looks like garbage may be in use, and nothing may be reclaimed.
func (m *Member) Recounted() bool { return m.recounted.Load() }

// SetRecounted makes Recounted true, for the life of the process.
func (m *Member) SetRecounted() { m.recounted.Store(true) }

// Others returns the members other than this node.
func (m *Member) Others() (nodes []string) {
	s := m.State()
	if s == nil || m.Standalone {
		return nil
	}
	for i := range s.Nodes {
		if id := string(s.Nodes[i].ID); id != m.NodeID && s.Nodes[i].Life != control.NodeRemoved {
			nodes = append(nodes, id)
		}
	}
	return nodes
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

// Uses reports whether the cluster may use a feature, because all current and future members have
// it. It goes by the adopted state, so it may say no for a moment after the floor has risen.
func (m *Member) Uses(f formats.Feature) bool {
	s := m.State()
	return s != nil && s.Floor.Has(f)
}
