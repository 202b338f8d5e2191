package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NodeStatus is one node: what the control group has on record of it, how much is on
// it, and, in an Overview, what it tells of itself.
type NodeStatus struct {
	ID          string
	State       string // "joining", "up", "draining", "gone", "removed"
	API         string // where clients reach it, host:port; "" nowhere
	Peer        string // where other nodes reach it, host:port
	Zone        string
	Weight      uint32
	Incarnation string // of its process
	// It speaks these versions of the protocol between nodes.
	MinProtocol, MaxProtocol uint64

	Replicas        int // of partitions; of the control group only one with a vote counts
	PlannedReplicas int // that it shall have
	Groups          int // chunk groups that name it
	PlannedGroups   int
	Empty           bool   // it has nothing that others need: it can be removed
	Note            string // what stands in the way of what was asked for, and what to do; "" nothing

	Reachable bool   // it answered just now; what follows is of then
	Error     string // why it did not
	Ready     bool
	Full      bool // it takes nothing that grows: its disk is down to the reserve
	Version   string
	Started   time.Time
	Usage     types.Usage
	Leads     int // partitions
	Chunks    types.ChunkStatus
}

// Overview is the whole cluster: what the control group has on record, and what the
// nodes tell of themselves.
type Overview struct {
	Cluster  string // its id
	Epoch    uint64 // of the map
	Old      bool   // the control group did not answer: this is what the node that was asked last heard
	Settings Settings
	Nodes    []NodeStatus // by id, removed ones among them
	// Partitions are by number, the control group first.
	Partitions []PlacedPartition
	Groups     []GroupsOfWidth
	Progress   Progress
}

// PlacedPartition is where a partition's replicas are, and shall be.
type PlacedPartition struct {
	ID       object.PartitionID
	Leader   string // as the nodes that answered say; "" nobody does
	Term     uint64
	Applied  uint64 // at the leader
	Since    uint64 // epoch of the map at which its replicas last changed
	Replicas []ReplicaStatus
	Planned  []string // nodes that shall have a voter, the preferred leader first
	Good     int      // replicas in force and whole, on nodes that answer
	Wanted   int      // that there shall be
	Settled  bool     // everything is as planned
}

// ReplicaStatus is one replica.
type ReplicaStatus struct {
	ID    string // in raft
	Node  string
	State string // "joining", "created", "learner", "promoting", "in force", "demoting", "leaving", "removed"
	Lost  bool   // its log or vote is gone
}

// GroupsOfWidth counts the chunk groups that keep a chunk at so many holders.
type GroupsOfWidth struct {
	Width   int
	Groups  int
	Stable  int // where they were planned, or about to leave there
	Joint   int // written at old and new holders
	Copying int // joint, and the new holders are being filled
	Behind  int // not as planned, joint ones among them
	Short   int // have a holder that does not answer, or lack one that is planned
}

// Progress is what is left to do until everything is where it shall be.
type Progress struct {
	Planned         bool // the plan is for the nodes and settings as they are
	Partitions      int
	PartitionsLeft  int // not as planned
	UnderReplicated int // partitions with fewer good replicas than there shall be
	Leaderless      int // partitions that nobody leads, of those whose nodes answered
	Groups          int // chunk groups, of all widths
	GroupsLeft      int // not as planned
	ShortGroups     int // chunk groups with fewer holders than there shall be

	// Of the nodes that answered; zero in a Status.
	BytesToGo   int64 // of chunks that nodes lack, and about those that are to move
	ShortChunks int64 // live chunks that a node lacks which shall hold them
	LostChunks  int64 // live chunks of which no holder has a good copy, once for each holder
	ReportsToGo int64 // of missing or bad copies, not dealt with yet
}

// Done reports whether nothing is left to move.
func (p Progress) Done() bool { return p.Planned && p.PartitionsLeft == 0 && p.GroupsLeft == 0 }

// ControlTimeout is how long an overview waits for the control group before it shows what
// this node has.
const ControlTimeout = 2 * time.Second

// View is a picture of the cluster. It asks every node, and waits a second for those
// that do not answer; where the control group does not, it shows the newest map
// that this node has. KindUnavailable: it has none yet.
func (svc *Service) View(ctx context.Context) (*Overview, error) {
	cctx, cancel := context.WithTimeout(ctx, ControlTimeout)
	defer cancel()
	s, err := svc.Coord.Control(cctx)
	old := err != nil
	if old {
		if s = svc.Cluster.State(); s == nil {
			return nil, object.WithOp(object.Errorf(object.KindUnavailable, "this node has not received the cluster's map yet: %w", err), "cluster", "", "")
		}
	}
	all := svc.Peers.QueryMembers(ctx, s)
	o := OverviewOf(s, func(id control.NodeID) bool { h, asked := all[string(id)]; return asked && h.Err == nil })
	o.Old = old
	o.addFacts(all)
	// A handover between nodes that are all up takes moments, and is no reason for an alarm.
	for try := 0; o.addLeaders(all) > 0 && try < handoverPolls && allAnswered(all) && ctx.Err() == nil && svc.Background.Sleep(handoverPoll); try++ {
		all = svc.Peers.QueryMembers(ctx, s)
	}
	return o, nil
}

const (
	handoverPolls = 5
	handoverPoll  = 100 * time.Millisecond
)

func allAnswered(all map[string]peers.Response) bool {
	for _, h := range all {
		if h.Err != nil {
			return false
		}
	}
	return true
}

// OverviewOf is what the control state tells alone; answers says which nodes do.
func OverviewOf(s *control.State, answers func(control.NodeID) bool) *Overview {
	o := &Overview{Cluster: object.ClusterID(s.Cluster).String(), Epoch: s.Epoch, Settings: s.Settings}
	o.Progress.Planned = s.Planned >= s.Inputs
	for i := range s.Nodes {
		o.Nodes = append(o.Nodes, nodeStatus(s, &s.Nodes[i]))
	}
	for i := range s.Partitions {
		p := placedPartition(s, object.PartitionID(i), answers)
		o.Progress.Partitions++
		if !p.Settled {
			o.Progress.PartitionsLeft++
		}
		if p.Good < p.Wanted {
			o.Progress.UnderReplicated++
		}
		o.Partitions = append(o.Partitions, p)
	}
	for _, l := range s.Layouts {
		g := groupsOf(l, answers)
		o.Groups = append(o.Groups, g)
		o.Progress.Groups += g.Groups
		o.Progress.GroupsLeft += g.Behind
		o.Progress.ShortGroups += g.Short
	}
	return o
}

// nodeStatus is a node as the control state has it.
func nodeStatus(s *control.State, c *control.Node) NodeStatus {
	out := NodeStatus{ID: string(c.ID), State: c.State().String(), API: c.API, Peer: c.Peer, Zone: c.Zone, Weight: c.Weight,
		Incarnation: object.IncarnationID(c.Incarnation).String(), MinProtocol: c.Versions.Min, MaxProtocol: c.Versions.Max}
	for i := range s.Partitions {
		p := &s.Partitions[i]
		for _, r := range p.Replicas {
			if r.ID.Node != c.ID || r.State == control.Removed || p.ID == object.Control && !votes(&r) {
				continue // everybody has the control group; only a vote there keeps a node
			}
			out.Replicas++
		}
		if slices.Contains(s.Target.Of(p.ID), c.ID) {
			out.PlannedReplicas++
		}
	}
	shards := 0 // planned groups of widths that Reed-Solomon alone has used
	for _, l := range s.Layouts {
		for i, g := range l.Groups {
			if slices.Contains(g.Holders, c.ID) || slices.Contains(g.Next, c.ID) {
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
	leaves := c.Draining || c.Gone || c.Weight == 0
	out.Empty = out.Replicas == 0 && out.Groups == 0
	if planned := s.Planned >= s.Inputs && out.PlannedReplicas+out.PlannedGroups > 0; leaves && planned && c.Life != control.NodeRemoved {
		if out.PlannedReplicas == 0 && shards == out.PlannedGroups {
			out.Note = fmt.Sprintf("keeps %d groups of Reed-Solomon's shards that no other node can take: add a node; or, where no bucket is kept so any more, stop this one, then remove it", shards)
			return out
		}
		out.Note = fmt.Sprintf("keeps %d replicas and %d chunk groups that no other node can take: add a node, or keep fewer copies (the replication factor, and the buckets' storage)", out.PlannedReplicas, out.PlannedGroups)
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

// placedPartition is one partition as the control state has it.
func placedPartition(s *control.State, id object.PartitionID, answers func(control.NodeID) bool) PlacedPartition {
	want := s.Target.Of(id)
	p := PlacedPartition{ID: id, Since: s.Partitions[id].Since, Wanted: len(want), Settled: true}
	if id != object.Control { // nodes that are joining or were removed have no part in the plan
		p.Wanted = max(p.Wanted, min(s.Settings.RF, len(s.Nodes)))
	}
	for _, id := range want {
		p.Planned = append(p.Planned, string(id))
	}
	in := 0
	for _, r := range s.Replicas(id) {
		p.Replicas = append(p.Replicas, ReplicaStatus{ID: r.ID.String(), Node: string(r.ID.Node), State: r.State.String(), Lost: r.Lost})
		if r.State == control.InForce && !r.Lost && answers(r.ID.Node) {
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
	p.Settled = p.Settled && in == len(want)
	return p
}

// groupsOf counts a layout's groups.
func groupsOf(l *control.Layout, answers func(control.NodeID) bool) GroupsOfWidth {
	out := GroupsOfWidth{Width: l.Width, Groups: len(l.Groups)}
	for i, g := range l.Groups {
		switch {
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
		if g.Next != nil || !slices.Equal(g.Holders, want) {
			out.Behind++
		}
		if short(g.Holders, want, answers) {
			out.Short++
		}
	}
	return out
}

// short reports whether a slot that shall have a holder has none, or one that does not answer.
func short(holders, want []placement.NodeID, answers func(control.NodeID) bool) bool {
	for k, id := range holders {
		if id == placement.None {
			if k < len(want) && want[k] != placement.None {
				return true
			}
			continue
		}
		if !answers(id) {
			return true
		}
	}
	return false
}

// addFacts adds what the nodes told.
func (o *Overview) addFacts(all map[string]peers.Response) {
	room := false // somewhere
	for _, h := range all {
		room = room || h.Err == nil && !h.NearFull
	}
	for i := range o.Nodes {
		at := &o.Nodes[i]
		h, asked := all[at.ID]
		switch {
		case !asked:
			continue
		case h.Err != nil:
			at.Error = h.Err.Error()
			continue
		}
		at.Reachable, at.Ready, at.Full, at.Version, at.Started, at.Leads = true, h.Ready, h.Full, h.Version, h.Started, len(h.Leads)
		at.Usage, at.Chunks = h.Usage, h.Chunks
		if up := at.State == control.NodeUp.String(); h.NearFull && room && up && at.Note == "" { // a drain ends at a note
			at.Note = "a disk of it is nearly full: it is given nothing new while others can take it, and what was to move there waits; free some space, or give it less weight"
		}
		o.Progress.BytesToGo += h.Chunks.BytesToGo
		o.Progress.ShortChunks += h.Chunks.UnderReplicated
		o.Progress.LostChunks += h.Chunks.Lost
		o.Progress.ReportsToGo += int64(h.Chunks.Waiting)
		if running := h.Incarnation.String(); running != at.Incarnation {
			at.Incarnation = running // a newer process than the map we read knows of
		}
	}
}

// addLeaders adds who says that it leads, and returns how many partitions still have no leader.
func (o *Overview) addLeaders(all map[string]peers.Response) int {
	for node, h := range all {
		for _, l := range h.Leads {
			if int(l.Partition) < len(o.Partitions) {
				if p := &o.Partitions[l.Partition]; p.Leader == "" || p.Term < l.Term {
					p.Leader, p.Term, p.Applied = node, l.Term, l.Applied
				}
			}
		}
	}
	o.Progress.Leaderless = 0
	for i := range o.Partitions {
		if o.Partitions[i].Leader == "" {
			o.Progress.Leaderless++
		}
	}
	return o.Progress.Leaderless
}
