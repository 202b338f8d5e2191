package replication

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/admin"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Status describes one node, and the cluster as that node sees it.
type Status struct {
	Node       string
	Version    string
	Started    time.Time
	Ready      bool
	Usage      Usage
	Stored     Stored
	Disks      []Disk // of this node
	Partitions []PartitionStatus

	Metadata MetadataStatus // of this node
	Chunks   ChunkStatus    // of this node
	// DeadChunkBytes estimates the bytes of live chunks that no file uses, before replication, in
	// the partitions that this node leads.
	DeadChunkBytes int64
	// Splits counts the directories and fragments that this node has split since it started.
	Splits int64

	// Faults are the nodes that half work and the links that fail.
	Faults []Fault

	// Clock is this node's date. ClockWarnings name its doubt, and the nodes whose clocks are off.
	Clock         ClockReading
	ClockWarnings []string

	Locks LockStatus
	// Webhooks counts the events that this node has delivered, or has yet to.
	Webhooks WebhookStatus
	// FailingSchedules counts the snapshot schedules that fail, if this node leads the control group.
	FailingSchedules int
	// Mirrors are as this node's replica of the control group has them.
	Mirrors []api.Mirror
	// These are as in api.Cluster.
	Unmirrored []api.UnmirroredBucket
	// Budget is that of the accepted site, or nil.
	Budget   *api.SiteBudget
	Outbound *api.SiteOutbound

	// The fields below come from the map that this node has adopted, which may be stale. Every other
	// node counts as working unless it is gone or faulty. View asks them, and so knows better.
	Cluster   string // its id
	Epoch     uint64 // of the map
	Nodes     []NodeStatus
	Progress  Progress
	Tolerance Tolerance
	Settings  Settings
	Upgrade   UpgradeState
}

// Stored is the disk space that a node's own files take; zero if unknown.
type Stored = types.Stored

// Tolerance says how many more nodes may fail now.
type Tolerance = admin.Tolerance

// Outage counts what cannot serve now.
type Outage = admin.Outage

// MetadataStatus describes a node's metadata store.
type MetadataStatus = types.MetadataStatus

// MetadataState says whether a metadata store is "damaged" or "rebuilding". It is empty for a sound one.
type MetadataState = types.MetadataState

// MetadataStatus describes this node's metadata store.
func (n *Node) MetadataStatus() MetadataStatus { return n.metadataStatus() }

// PartitionStatus describes the local replica of one Raft group.
type PartitionStatus struct {
	ID      object.PartitionID
	Leader  string
	Term    uint64
	Applied uint64
	Durable uint64
}

// CertificateExpiry says when the TLS certificate of a node's API and its authority expire.
type CertificateExpiry = peers.CertificateExpiry

// ShareCertificateExpiry has the cluster's status show what a function returns for this node.
func (n *Node) ShareCertificateExpiry(expiry func() CertificateExpiry) { n.certificate.Store(&expiry) }

// describe returns the info that other nodes get. A node whose disks do not respond is not ready.
func (n *Node) describe(ctx context.Context) peers.Info {
	f := peers.Info{
		Incarnation: n.cluster.Incarnation, Version: formats.ReleaseOf(n.cfg.versions[1]), Started: n.started, Ready: n.Ready() == nil,
		Full: n.disks.AtReserve.Load(), NearFull: n.disks.NearlyFull.Load(), Chunks: n.repair.Status(),
		Keys: n.keys.Prints(), SettingsDigest: n.cluster.SettingsDigest(), Stored: n.disks.Stored(),
		Disks: n.diskSet.List(), Upgrade: n.upgrade.Describe(), FailingJobs: n.FailingJobs(),
		Replicas: n.runningReplicas(), Metadata: n.metadataStatus(), Lacking: n.repair.Lacking(),
	}
	f.OutdatedMounts = n.delegations.HasOutdatedHolders() // after the digest, so that it is as new
	if err := n.replicaFailure(); err != nil {
		f.Failure = err.Error()
	}
	if expiry := n.certificate.Load(); expiry != nil {
		f.Certificate = (*expiry)()
	}
	failing := n.snapshots.FailingSchedules()
	f.FailingSchedules = failing[:min(len(failing), peers.MaxFailingSchedules)]
	var err error
	if f.Usage, err = n.disks.Usage(ctx); err != nil {
		n.background.LogFailure("measuring the disks", err)
		f.Ready = false
	} else if writable, err := n.disks.Writable(ctx); err == nil {
		f.DataFull = writable.TotalBytes > 0 && writable.FreeBytes == 0
	}
	for _, p := range n.coord.Partitions() {
		r := p.LeaderReplica()
		if r == nil {
			continue
		}
		f.Leads = append(f.Leads, peers.LedPartition{Partition: p.ID, Term: r.Group.Stats().Term, Applied: r.Machine.Applied()})
	}
	return f
}

// Status describes this node without calling any other.
func (n *Node) Status(ctx context.Context) (Status, error) {
	u, err := n.disks.Usage(ctx)
	if err != nil {
		return Status{}, err
	}
	s := Status{Node: n.cfg.NodeID, Version: formats.ReleaseOf(n.cfg.versions[1]), Started: n.started, Ready: n.Ready() == nil, Usage: u}
	for _, p := range n.coord.Partitions() {
		r := p.Local()
		if r == nil {
			continue
		}
		leader, _ := r.Group.Leader()
		st := r.Group.Stats()
		s.Partitions = append(s.Partitions, PartitionStatus{ID: p.ID, Leader: leader, Term: st.Term, Applied: r.Machine.Applied(), Durable: r.Machine.Durable()})
	}
	s.Stored, s.Disks = n.disks.Stored(), slices.Clone(n.diskSet.List())
	s.Chunks, s.Metadata = n.repair.Status(), n.metadataStatus()
	s.DeadChunkBytes, s.Splits = n.rewriter.DeadBytes.Load(), n.splitter.Begun.Load()
	s.Faults = n.Faults()
	s.Clock, s.ClockWarnings = n.ReadClock(), n.cluster.Clock.Warnings(n.cfg.NodeID)
	s.Locks = n.locks.Status()
	s.Webhooks = n.outbox.Status()
	s.FailingSchedules = len(n.snapshots.FailingSchedules())
	s.Mirrors = n.mirrors.ListLocal(ctx)
	s.Outbound, s.Unmirrored = n.mirrors.Coverage(ctx)
	s.Budget = n.mirrors.Budget(ctx)
	s.Upgrade = n.upgrade.LocalState(ctx)
	n.clusterStatus(&s)
	s.Progress.Recount = n.recount.Status()
	return s, nil
}

// clusterStatus adds what the adopted state shows, so that even a node without a quorum can report.
func (n *Node) clusterStatus(s *Status) {
	state := n.cluster.State()
	if state == nil {
		return
	}
	own := peers.Info{Ready: s.Ready, Full: n.disks.AtReserve.Load(), Disks: s.Disks, Chunks: s.Chunks, Lacking: n.repair.Lacking(),
		Replicas: n.runningReplicas()}
	o := admin.LocalOverview(state, n.cfg.NodeID, own, s.Faults)
	s.Cluster, s.Epoch, s.Nodes, s.Progress, s.Settings = o.Cluster, o.Epoch, o.Nodes, o.Progress, o.Settings
	s.Tolerance = o.Tolerance
}
