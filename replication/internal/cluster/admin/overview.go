package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/upgrade"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/recount"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NodeStatus describes one node: its record in the control state, its share of the data and, in an
// Overview, what it reports about itself.
type NodeStatus struct {
	ID          string
	State       string // "joining", "up", "draining", "gone", "removed"
	API         string // host:port for clients, or ""
	Peer        string // host:port for other nodes
	Zone        string
	Weight      uint32
	Incarnation string // of its process
	// MinProtocol and MaxProtocol are the versions of the node protocol that it supports.
	MinProtocol, MaxProtocol uint64
	Version                  string // the number of its release

	Replicas        int // partition replicas; in the control group only a voter counts
	PlannedReplicas int // replicas in the plan
	Groups          int // chunk groups that include it
	PlannedGroups   int
	Empty           bool   // it has nothing that others need, and can be removed
	Note            string // what blocks a requested change and what to do, or ""

	Reachable bool   // it responded, and supplied the fields after Error
	Error     string // why it did not respond
	Ready     bool
	Full      bool // its metadata disk or all its data disks are at the reserve, so it refuses growth
	Started   time.Time
	Usage     types.Usage
	Stored    types.Stored
	Leads     int // partitions that it leads
	Chunks    types.ChunkStatus
	// FailedDisks counts its data disks that have failed or are missing.
	FailedDisks int
	Metadata    types.MetadataStatus
	// StalledReplicas counts its replicas in force that are closed, have stopped or stay behind.
	StalledReplicas int
	// Problem says what is wrong with its metadata store, its log or a replica, and what to do.
	Problem string
	// Certificate is zero for a node without TLS.
	Certificate peers.CertificateExpiry
}

// Overview describes the whole cluster, from the control state and the nodes' own reports.
type Overview struct {
	Cluster  string // the cluster's ID
	Epoch    uint64 // of the map
	Old      bool   // the control group did not respond, so this is from the local map
	Settings Settings
	Nodes    []NodeStatus // sorted by ID, including removed nodes
	// FailingSchedules are the first snapshot schedules whose latest attempt failed.
	FailingSchedules []types.ScheduleFailure
	// FailingJobs names the background jobs that keep failing on some node, and PausedJobs the paused ones.
	FailingJobs, PausedJobs []string
	// Partitions is indexed by ID. The first is the control group.
	Partitions []PlacedPartition
	Groups     []GroupsOfWidth
	Progress   Progress
	Tolerance  Tolerance
	Outage     Outage
	Disks      []types.Disk // of the responding nodes
	// DiskWarning is set for a lone node with several disks.
	DiskWarning string
	Upgrade     upgrade.Status
}

// PlacedPartition describes a partition's current and planned replicas.
type PlacedPartition struct {
	ID       object.PartitionID
	Leader   string // according to the responding nodes, or ""
	Term     uint64
	Applied  uint64 // at the leader
	Since    uint64 // epoch of the map at which its replicas last changed
	Replicas []ReplicaStatus
	Planned  []string // nodes planned as voters, the preferred leader first
	Good     int      // replicas in force that run and keep up
	Wanted   int      // the target number of replicas
	Settled  bool     // everything is as planned
}

// ReplicaStatus is one replica.
type ReplicaStatus struct {
	ID   string // its Raft ID
	Node string
	// State is "joining", "created", "learner", "promoting", "in force", "demoting", "leaving" or
	// "removed".
	State string
	Lost  bool // its log or vote is gone
}

// GroupsOfWidth counts the chunk groups that store each chunk on Width nodes.
type GroupsOfWidth struct {
	Width   int
	Groups  int
	Stable  int // not moving, though a move may be planned
	Joint   int // written to both old and new nodes
	Copying int // joint or failed over, and the new nodes are being filled
	Behind  int // not as planned, including joint groups
	Short   int // with an unresponsive node, or missing a planned one
}

// Progress counts the work that remains until all data is placed as planned.
type Progress struct {
	Planned         bool // the plan reflects the current nodes and settings
	Partitions      int
	PartitionsLeft  int // not as planned
	UnderReplicated int // partitions with fewer good replicas than wanted
	Leaderless      int // partitions that no responding node leads
	Groups          int // chunk groups, of all widths
	GroupsLeft      int // not as planned
	ShortGroups     int // chunk groups with fewer nodes than wanted
	Adding          int // partitions that take no data yet
	// Suggested is a number of data partitions that suits the nodes, if they have outgrown the present one.
	Suggested int
	// Recount is set from a recovery until all counts have been raised.
	Recount *recount.Status

	// These are sums over the responding nodes, and zero in a Status.
	BytesToGo   int64 // of missing chunks, plus an estimate of those yet to move
	ShortChunks int64 // live chunks missing from a node that should store them
	LostChunks  int64 // live chunks with no good copy, counted once per replica node
	ReportsToGo int64 // unprocessed reports of missing or bad copies
	Speed       int64 // bytes per second that repairs and moves have lately fetched
	// TimeLeft estimates when the slowest node has its BytesToGo; 0 if that is unknown.
	TimeLeft time.Duration
}

// Done reports whether nothing is left to move.
func (p Progress) Done() bool {
	return p.Planned && p.PartitionsLeft == 0 && p.GroupsLeft == 0 && p.Adding == 0
}

// ControlTimeout is how long View waits for the control group.
const ControlTimeout = 2 * time.Second

// View returns an overview of the cluster. It queries every node, and waits peers.InfoTimeout for
// unresponsive ones. If the control group does not respond, it falls back to the local map and sets
// Old, so that a node in trouble still shows what it can. Without a map it fails with
// KindUnavailable.
func (svc *Service) View(ctx context.Context) (*Overview, error) {
	cctx, cancel := context.WithTimeout(ctx, ControlTimeout)
	defer cancel()
	s, err := svc.Coord.Control(cctx)
	old := err != nil
	if old {
		if s = svc.Cluster.State(); s == nil {
			return nil, object.WithOp(object.Errorf(object.KindUnavailable,
				"this node has not received the cluster's map yet: %w", err), "cluster", "", "")
		}
	}
	all := svc.Peers.QueryMembers(ctx, s)
	e := newEvidence(all, svc.Faults())
	if !old {
		e.idleSchemes = svc.IdleSchemes(ctx, s)
	}
	o := overviewOf(s, e)
	o.Old, o.Progress.Recount = old, svc.Recount.Status()
	o.addNodeInfo(all)
	if len(all) == 1 {
		o.DiskWarning = types.LoneDisksWarning(o.Disks)
	}
	_, o.PausedJobs = svc.Jobs.Names()
	o.Upgrade = svc.Upgrade.StatusOf(ctx, s, !old, all)
	// A transfer between healthy nodes is brief, and should not show as a leaderless partition.
	for try := 0; o.addLeaders(all, s.AnnouncedPartitions()) > 0 && try < handoverPolls && allResponded(all) && ctx.Err() == nil &&
		svc.Background.Sleep(handoverPoll); try++ {
		all = svc.Peers.QueryMembers(ctx, s)
	}
	return o, nil
}

const (
	handoverPolls = 5
	handoverPoll  = 100 * time.Millisecond
)

func allResponded(all map[string]peers.Response) bool {
	for _, resp := range all {
		if resp.Err != nil {
			return false
		}
	}
	return true
}

// LocalOverview builds an overview without calling other nodes. It assumes that those work unless
// they are gone or faulty.
func LocalOverview(s *control.State, self string, own peers.Info, faults []types.Fault) *Overview {
	assumed := map[string]peers.Response{}
	for _, n := range s.Nodes {
		switch {
		case n.Life == control.NodeRemoved:
		case string(n.ID) == self:
			assumed[self] = peers.Response{Info: own}
		case n.Gone:
			assumed[string(n.ID)] = peers.Response{Err: errors.New("the node is gone")}
		default:
			assumed[string(n.ID)] = peers.Response{Info: peers.Info{Ready: true, Chunks: types.ChunkStatus{Compared: 1}}}
		}
	}
	return overviewOf(s, newEvidence(assumed, faults))
}

// overviewOf compares the control state with what works.
func overviewOf(s *control.State, e *evidence) *Overview {
	o := &Overview{Cluster: object.ClusterID(s.Cluster).String(), Epoch: s.Epoch, Settings: s.Settings}
	o.Progress.Planned, o.Progress.Adding, o.Progress.Suggested = isPlanned(s, e), s.Closed, suggestedPartitions(s)
	o.Tolerance, o.Outage = assess(s, e)
	stalled := stalledReplicas(s, e)
	for i := range s.Nodes {
		o.Nodes = append(o.Nodes, nodeStatus(s, &s.Nodes[i]))
		o.Nodes[i].StalledReplicas = stalled[s.Nodes[i].ID]
	}
	for i := range s.Partitions {
		p := placedPartition(s, object.PartitionID(i), e)
		o.Progress.Partitions++
		if !p.Settled {
			o.Progress.PartitionsLeft++
		}
		if p.Good < p.Wanted && !s.IsForming(p.ID) {
			o.Progress.UnderReplicated++
		}
		o.Partitions = append(o.Partitions, p)
	}
	for _, l := range s.Layouts {
		g := groupsOf(l, e.responds)
		o.Groups = append(o.Groups, g)
		o.Progress.Groups += g.Groups
		o.Progress.GroupsLeft += g.Behind
		o.Progress.ShortGroups += g.Short
	}
	return o
}

// isPlanned reports whether the plan reflects the current nodes and settings. A joining node is in no
// plan until the reconciler admits it, which can be after the node is ready. One that does not respond
// may never be admitted, so nothing waits for it.
func isPlanned(s *control.State, e *evidence) bool {
	return s.Planned >= s.Inputs && !slices.ContainsFunc(s.Nodes, func(n control.Node) bool {
		return n.Life == control.NodeJoining && e.responds(n.ID)
	})
}

// stalledReplicas counts for each responding node the replicas in force that do not work.
func stalledReplicas(s *control.State, e *evidence) map[control.NodeID]int {
	stalled := map[control.NodeID]int{}
	for _, p := range s.Partitions[:s.AnnouncedPartitions()+1] {
		for _, r := range p.Replicas {
			if _, current := e.replica(p.ID, &r); !current && r.State == control.InForce && e.responds(r.ID.Node) {
				stalled[r.ID.Node]++
			}
		}
	}
	return stalled
}

// nodeStatus describes a node from the control state.
func nodeStatus(s *control.State, c *control.Node) NodeStatus {
	out := NodeStatus{ID: string(c.ID), State: c.State().String(), API: c.API, Peer: c.Peer, Zone: c.Zone, Weight: c.Weight,
		Incarnation: object.IncarnationID(c.Incarnation).String(), MinProtocol: c.Versions.Min, MaxProtocol: c.Versions.Max,
		Version: formats.ReleaseOf(c.Versions.Max)}
	for i := range s.Partitions {
		p := &s.Partitions[i]
		for _, r := range p.Replicas {
			if r.ID.Node != c.ID || r.State == control.Removed || p.ID == object.Control && !votes(&r) {
				continue // every node has a control replica; only voters are needed
			}
			out.Replicas++
		}
		if slices.Contains(s.Target.Of(p.ID), c.ID) {
			out.PlannedReplicas++
		}
	}
	shards := 0 // planned groups of widths that only Reed-Solomon schemes use
	for _, l := range s.Layouts {
		for i, g := range l.Groups {
			if g.Includes(c.ID) {
				out.Groups++
			}
			if i < len(l.Target) && slices.Contains(l.Target[i], c.ID) {
				out.PlannedGroups++
				if !slices.Contains(l.Schemes, 0) {
					shards++
				}
			}
		}
	}
	if c.Shed > 0 && c.State() == control.NodeUp {
		out.Note = fmt.Sprintf("its disks were nearly full, so it takes %d %% of the share that its weight gives it; "+
			"the rest returns when a quarter of them is free", c.Share(1<<20)*100>>20)
	}
	leaves := c.Draining || c.Gone || c.Weight == 0
	out.Empty = out.Replicas == 0 && out.Groups == 0
	if planned := s.Planned >= s.Inputs && out.PlannedReplicas+out.PlannedGroups > 0; leaves && planned &&
		c.Life != control.NodeRemoved {
		if out.PlannedReplicas == 0 && shards == out.PlannedGroups {
			out.Note = fmt.Sprintf("keeps %d groups of Reed-Solomon shards that no other node can take: add a node, or "+
				"change the storage of the buckets that use them and delete their old versions and snapshots", shards)
			return out
		}
		out.Note = fmt.Sprintf("keeps %d replicas and %d chunk groups that no other node can take: add a node, "+
			"or keep fewer copies (the replication factor, and the buckets' storage)", out.PlannedReplicas, out.PlannedGroups)
	}
	return out
}

func votes(r *control.Replica) bool {
	switch r.State {
	case control.Promoting, control.InForce, control.Demoting:
		return true
	case control.Leaving:
		return r.Was == control.InForce
	}
	return false
}

// placedPartition describes a partition.
func placedPartition(s *control.State, id object.PartitionID, e *evidence) PlacedPartition {
	want := s.Target.Of(id)
	p := PlacedPartition{ID: id, Since: s.Partitions[id].Since, Wanted: len(want), Settled: true}
	if id != object.Control { // joining and removed nodes are not in the plan
		p.Wanted = max(p.Wanted, min(s.Settings.RF, len(s.Nodes)))
	}
	for _, id := range want {
		p.Planned = append(p.Planned, string(id))
	}
	in := 0
	for _, r := range s.Replicas(id) {
		p.Replicas = append(p.Replicas, ReplicaStatus{ID: r.ID.String(), Node: string(r.ID.Node), State: r.State.String(),
			Lost: r.Lost})
		if _, current := e.replica(id, &r); current && r.State == control.InForce {
			p.Good++
		}
		switch planned := slices.Contains(want, r.ID.Node); {
		case r.Lost:
			p.Settled = false
		case r.State == control.InForce && planned:
			in++
		case id == object.Control && r.State == control.Learner && !planned:
		default:
			p.Settled = false
		}
	}
	p.Settled = p.Settled && in == len(want) && in > 0
	return p
}

// groupsOf counts the groups of a chunk placement.
func groupsOf(l *control.Layout, responds func(control.NodeID) bool) GroupsOfWidth {
	out := GroupsOfWidth{Width: l.Width, Groups: len(l.Groups)}
	for i, g := range l.Groups {
		switch {
		case g.Former != nil:
			out.Copying++
		case g.Next == nil:
			out.Stable++
		case l.Copying[i]:
			out.Copying++
		default:
			out.Joint++
		}
		var want []placement.NodeID
		if i < len(l.Target) {
			want = l.Target[i]
		}
		if g.Next != nil || g.Former != nil || !slices.Equal(g.Holders, want) {
			out.Behind++
		}
		if g.Former != nil || lacksReplicaNode(g.Holders, want, responds) {
			out.Short++
		}
	}
	return out
}

// lacksReplicaNode reports whether a planned slot is empty, or any slot's node is unresponsive.
func lacksReplicaNode(holders, want []placement.NodeID, responds func(control.NodeID) bool) bool {
	for k, id := range holders {
		if id == placement.None {
			if k < len(want) && want[k] != placement.None {
				return true
			}
			continue
		}
		if !responds(id) {
			return true
		}
	}
	return false
}

// maxSecondsLeft keeps an estimate within a time.Duration.
const maxSecondsLeft = 1 << 32

// addNodeInfo adds what the nodes reported.
func (o *Overview) addNodeInfo(all map[string]peers.Response) {
	hasSpace := false // on any node
	for _, resp := range all {
		hasSpace = hasSpace || resp.Err == nil && !resp.NearFull
	}
	for i := range o.Nodes {
		at := &o.Nodes[i]
		resp, queried := all[at.ID]
		switch {
		case !queried:
			continue
		case resp.Err != nil:
			at.Error = resp.Err.Error()
			continue
		}
		at.Reachable, at.Ready, at.Full = true, resp.Ready, resp.Full || resp.DataFull
		at.Metadata, at.Problem = resp.Metadata, cmp.Or(resp.Metadata.Problem, resp.Failure)
		at.Version, at.Started, at.Leads = upgrade.ReleaseOf(at.MaxProtocol, resp), resp.Started, len(resp.Leads)
		at.Usage, at.Stored, at.Chunks = resp.Usage, resp.Stored, resp.Chunks
		at.FailedDisks = types.FailedDisks(resp.Disks)
		at.Certificate = resp.Certificate
		for _, d := range resp.Disks {
			d.Node = at.ID
			o.Disks = append(o.Disks, d)
		}
		// A draining node gets no such note, because a note ends the wait for a drain.
		if up := at.State == control.NodeUp.String(); resp.NearFull && hasSpace && up && at.Note == "" {
			at.Note = "one of its disks is nearly full: it receives no new data while other nodes can take it, " +
				"and gives data to nodes that can store it; free some space, or add a node"
		}
		o.FailingSchedules = append(o.FailingSchedules, resp.FailingSchedules...)
		o.FailingJobs = slices.Compact(slices.Sorted(slices.Values(append(o.FailingJobs, resp.FailingJobs...))))
		o.Progress.BytesToGo += resp.Chunks.BytesToGo
		if c := resp.Chunks; c.Speed > 0 {
			o.Progress.Speed += c.Speed
			o.Progress.TimeLeft = max(o.Progress.TimeLeft, time.Duration(min((c.BytesToGo+c.Speed-1)/c.Speed, maxSecondsLeft))*time.Second)
		}
		o.Progress.ShortChunks += resp.Chunks.UnderReplicated
		o.Progress.LostChunks += resp.Chunks.Lost
		o.Progress.ReportsToGo += int64(resp.Chunks.Waiting)
		if running := resp.Incarnation.String(); running != at.Incarnation {
			at.Incarnation = running // the process is newer than the map
		}
	}
}

// addLeaders adds the reported leaders, and returns how many partitions up to last still have none.
func (o *Overview) addLeaders(all map[string]peers.Response, last int) int {
	for node, resp := range all {
		for _, l := range resp.Leads {
			if int(l.Partition) < len(o.Partitions) {
				if p := &o.Partitions[l.Partition]; p.Leader == "" || p.Term < l.Term {
					p.Leader, p.Term, p.Applied = node, l.Term, l.Applied
				}
			}
		}
	}
	o.Progress.Leaderless = 0
	for i := range last + 1 {
		if o.Partitions[i].Leader == "" {
			o.Progress.Leaderless++
		}
	}
	return o.Progress.Leaderless
}
