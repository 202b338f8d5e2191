// Package admin administers the cluster: its overview, settings, membership and leaderships.
package admin

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/admission"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/diskspace"
	"github.com/skshohagmiah/bucketdb/replication/internal/peers"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Disks      *diskspace.Monitor
	Peers      *peers.Tracker
	Admission  *admission.Control
	Log        *slog.Logger

	// KeepLead tells the reconciler to leave a partition's leadership at this node for a time.
	KeepLead func(object.PartitionID, time.Duration)
}

// Settings are the cluster's: how many replicas, when a node is given up, how much
// moves at once.
type Settings = control.Settings

// MaxWeight, of a node, keeps sums of weights far from their bounds; MaxZone is in bytes.
const (
	MaxZone = control.MaxZone
)

// Drain begins to move everything that a node has to others; the node goes on serving
// meanwhile, and as a coordinator after it. undo takes that back. It returns when the
// cluster has noted it, not when the node is empty: View shows that. What no other
// node can take stays. KindNotFound: no such node. KindPermission: it was removed.
// KindInvalid: it is the last node that takes data.
func (svc *Service) Drain(ctx context.Context, mut coord.Mutation, node string, undo bool) error {
	if !undo {
		s, err := svc.Coord.Control(ctx)
		if err != nil {
			return object.WithOp(err, "drain", "", "")
		}
		if !takers(s, control.NodeID(node)) && s.Node(control.NodeID(node)) != nil {
			return object.WithOp(object.Errorf(object.KindInvalid, "node %s is the last one that takes data, and nothing could go anywhere: start another node with -join first, or give one its weight back", node), "drain", "", "")
		}
	}
	return svc.Coord.Administer(ctx, mut, "drain", &control.Command{Drain: &control.Drain{Node: control.NodeID(node), Undo: undo}})
}

// takers reports whether a node besides one takes data.
func takers(s *control.State, without control.NodeID) bool {
	for i := range s.Nodes {
		if c := &s.Nodes[i]; c.ID != without && c.State() == control.NodeUp && c.Weight > 0 {
			return true
		}
	}
	return false
}

// Remove ends a node's membership for ever: its store never comes back, its id may, with an empty
// one. A node that answers must be drained first. One that does not answer is removed at once if
// the others have all of its data. KindBusy: the cluster still needs it; the message says why.
func (svc *Service) Remove(ctx context.Context, mut coord.Mutation, node string) error {
	remove := &control.Command{Remove: &control.Remove{Node: control.NodeID(node)}}
	err := svc.Coord.Administer(ctx, mut, "remove", remove)
	if !object.IsKind(err, object.KindBusy) {
		return err
	}
	mark, why := svc.silentMember(ctx, control.NodeID(node))
	if why != nil || mark == nil {
		return cmp.Or(object.WithOp(why, "remove", "", ""), err)
	}
	mut = mut.SideStep() // the refusal is kept under the client's token
	if err := svc.Coord.Administer(ctx, mut, "remove", &control.Command{MarkGone: mark}); err != nil {
		return err
	}
	return svc.Coord.Administer(ctx, mut, "remove", remove)
}

// silentPoll is the pause between two questions to a node that may be dead.
const silentPoll = 500 * time.Millisecond

// silentMember returns the mark for a member that does not answer and is not yet marked as gone;
// otherwise nil. It keeps asking for as long as the control leader would trust an earlier answer.
// It refuses while another member is silent too: the control group would count on its copies.
func (svc *Service) silentMember(ctx context.Context, id control.NodeID) (*control.Mark, error) {
	s, err := svc.Coord.Control(ctx)
	if err != nil {
		return nil, err
	}
	member := s.Node(id)
	if member == nil || member.Gone || member.Life == control.NodeRemoved {
		return nil, nil
	}
	for deadline := time.Now().Add(steward.DefaultUpFor); ; {
		last := time.Now().After(deadline)
		if _, err := svc.Peers.InfoOf(ctx, string(id)); err == nil || ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if last {
			break
		}
		if !svc.Background.Sleep(silentPoll) {
			return nil, object.Errorf(object.KindUnavailable, "this node is shutting down: ask another")
		}
	}
	answers := svc.Peers.QueryMembers(ctx, s)
	for _, other := range s.Nodes {
		if other.ID != id && !other.Gone && answers[string(other.ID)].Err != nil {
			return nil, object.Errorf(object.KindBusy, "node %s does not answer either, so node %s may have the last copy of some data: "+
				"bring one of them back, or wait until both count as gone (the setting gone-after)", other.ID, id)
		}
	}
	return &control.Mark{Node: id, Incarnation: member.Incarnation}, nil
}

// SetWeight changes a node's share of the data, in proportion to the other nodes'
// weights; 100 is what a node begins with, 0 gives everything away.
func (svc *Service) SetWeight(ctx context.Context, mut coord.Mutation, node string, weight uint32) error {
	if weight > MaxWeight {
		return object.WithOp(object.Errorf(object.KindInvalid, "a weight of %d is too much: give 0 to %d", weight, MaxWeight), "weight", "", "")
	}
	return svc.Coord.Administer(ctx, mut, "weight", &control.Command{SetWeight: &control.SetWeight{Node: control.NodeID(node), Weight: weight}})
}

// SetZone names what fails together with a node; replicas of one partition keep to
// different zones where they can. "" is no zone.
func (svc *Service) SetZone(ctx context.Context, mut coord.Mutation, node, zone string) error {
	return svc.Coord.Administer(ctx, mut, "zone", &control.Command{SetZone: &control.SetZone{Node: control.NodeID(node), Zone: zone}})
}

// Settings are the cluster's, linearizable.
func (svc *Service) Settings(ctx context.Context) (Settings, error) {
	s, err := svc.Coord.Control(ctx)
	if err != nil {
		return Settings{}, object.WithOp(err, "settings", "", "")
	}
	return s.Settings, nil
}

// configureTries bounds the attempts of Configure among others that change settings.
const configureTries = 8

// Configure changes the cluster's settings and returns them as they are then. change
// gets the present ones, perhaps several times: two who change different settings
// at once both succeed. KindInvalid: the result is not possible.
func (svc *Service) Configure(ctx context.Context, mut coord.Mutation, change func(*Settings)) (Settings, error) {
	for try := 0; ; try++ {
		old, err := svc.Settings(ctx)
		if err != nil {
			return Settings{}, err
		}
		if try == 1 { // what the first entry came to is kept under the client's token
			mut = mut.SideStep()
		}
		now := old
		change(&now)
		err = svc.Coord.Administer(ctx, mut, "settings", &control.Command{Configure: &now, Was: &old})
		if err == nil {
			return now, nil
		}
		if !object.IsKind(err, object.KindConflict) || try >= configureTries {
			return Settings{}, err
		}
		if err := background.Backoff(ctx, try); err != nil {
			return Settings{}, object.WithOp(err, "settings", "", "")
		}
	}
}

// MaxWeight keeps sums of weights far from their bounds.
const MaxWeight = 1_000_000
