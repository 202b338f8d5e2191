// Package admin administers the cluster: its overview, settings, membership and leaderships. Its
// commands carry an idempotency token, so that a late duplicate cannot undo a newer command.
package admin

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/upgrade"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/admission"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/recount"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service serves administrative requests. It is safe for concurrent use.
type Service struct {
	Background *background.Runner
	Jobs       *jobs.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Disks      *disks.Monitor
	Peers      *peers.Tracker
	Admission  *admission.Control
	Upgrade    *upgrade.Service
	Recount    *recount.Service
	Log        *slog.Logger

	// Faults returns the faulty nodes and links.
	Faults func() []types.Fault
	// KeepLead tells the reconciler to leave a partition's leadership at this node for a time.
	KeepLead func(object.PartitionID, time.Duration)
	// UnusedWidths returns the retiring widths that no bucket and no chunk has.
	UnusedWidths func(context.Context) ([]int, error)
	// IdleSchemes returns schemes of the map that no bucket has.
	IdleSchemes func(context.Context, *control.State) []object.Scheme
	// CheckScheme returns why a bucket cannot have a scheme now.
	CheckScheme func(context.Context, object.Scheme) error
}

// MaxWeight is the largest weight of a node. It keeps sums of weights far from overflow.
const MaxWeight = 1_000_000

// MaxZone is the longest zone name, in bytes.
const MaxZone = control.MaxZone

// Drain starts moving a node's data to other nodes, or cancels that if undo is set. The node keeps
// serving, and remains a coordinator afterwards. Drain returns once the request is recorded; View
// shows the progress. Data that no other node can take stays, and the node's note says why.
//
// Errors: KindNotFound (no such node), KindPermission (it was removed) and KindInvalid (it is the
// last node that accepts data; concurrent drains can race past this check, and then nothing moves).
func (svc *Service) Drain(ctx context.Context, mut txn.Mutation, node string, undo bool) error {
	if !undo {
		s, err := svc.Coord.Control(ctx)
		if err != nil {
			return object.WithOp(err, "drain", "", "")
		}
		if !hasOtherDataNode(s, control.NodeID(node)) && s.Node(control.NodeID(node)) != nil {
			return object.WithOp(object.Errorf(object.KindInvalid, "node %s is the last one that accepts data, "+
				"so its data has nowhere to go: start another node with --join first, or give one a weight above 0",
				node), "drain", "", "")
		}
	}
	return svc.Coord.Administer(ctx, mut, "drain", &control.Command{Drain: &control.Drain{Node: control.NodeID(node), Undo: undo}})
}

// hasOtherDataNode reports whether any node but the given one accepts data.
func hasOtherDataNode(s *control.State, without control.NodeID) bool {
	for i := range s.Nodes {
		if c := &s.Nodes[i]; c.ID != without && c.State() == control.NodeUp && c.Weight > 0 {
			return true
		}
	}
	return false
}

// Remove ends a node's membership permanently. Its store can never return, but its ID can, with an
// empty store. A responding node must be drained first. An unresponsive one is removed at once if
// the others have all its data. KindBusy means that the cluster still needs it; the message says
// why.
func (svc *Service) Remove(ctx context.Context, mut txn.Mutation, node string) error {
	err := svc.remove(ctx, mut, node)
	if !object.IsKind(err, object.KindBusy) {
		return err
	}
	s := svc.Cluster.State()
	present := len(slices.DeleteFunc(s.Plannable(), func(n placement.Node) bool { return n.Weight == 0 }))
	switch n := s.Node(control.NodeID(node)); {
	case n == nil || !n.Gone:
		return err
	case !s.Floor.Has(formats.Baseline):
		return fmt.Errorf("%w. If that lasts and the node is lost for good, stop the others, and use 'bucketdb cluster recover --lost %s'", err, node)
	case slices.ContainsFunc(s.Layouts, func(l *control.Layout) bool { return l.Width > present }):
		return fmt.Errorf("%w. Only %d nodes are left, which are too few to rebuild all data: "+
			"add nodes under new names, or give the buckets a narrower scheme", err, present)
	}
	return fmt.Errorf("%w. If 'bucketdb cluster status' shows that other nodes are taking its place, try again when they have", err)
}

func (svc *Service) remove(ctx context.Context, mut txn.Mutation, node string) error {
	remove := &control.Command{Remove: &control.Remove{Node: control.NodeID(node)}}
	if svc.Cluster.Uses(formats.Baseline) {
		if unused, err := svc.UnusedWidths(ctx); err == nil && len(unused) > 0 { // else all widths count
			remove = &control.Command{RemoveGone: &control.RemoveGone{Node: control.NodeID(node), Unused: unused}}
		}
	}
	err := svc.Coord.Administer(ctx, mut, "remove", remove)
	if !object.IsKind(err, object.KindBusy) {
		return err
	}
	mark, probeErr := svc.markIfUnresponsive(ctx, control.NodeID(node))
	if probeErr != nil || mark == nil {
		return cmp.Or(object.WithOp(probeErr, "remove", "", ""), err)
	}
	mut = mut.Auxiliary() // the client's token has stored the refusal
	if err := svc.Coord.Administer(ctx, mut, "remove", &control.Command{MarkGone: mark}); err != nil {
		return err
	}
	return svc.Coord.Administer(ctx, mut, "remove", remove)
}

// probeInterval is the pause between probes of a node that may be dead.
const probeInterval = 500 * time.Millisecond

// markIfUnresponsive returns the command that marks a member gone, or nil if it responds or is
// already marked. It probes for as long as the control leader would trust an earlier response. It
// fails while another member is unresponsive too, because the control group would count on that
// member's copies.
func (svc *Service) markIfUnresponsive(ctx context.Context, id control.NodeID) (*control.Mark, error) {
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
		if !svc.Background.Sleep(probeInterval) {
			return nil, object.Errorf(object.KindUnavailable, "this node is shutting down: try another node")
		}
	}
	responses := svc.Peers.QueryMembers(ctx, s)
	for _, other := range s.Nodes {
		if other.ID != id && !other.Gone && responses[string(other.ID)].Err != nil {
			return nil, object.Errorf(object.KindBusy,
				"node %s does not respond either, so node %s may have the last copy of some data: "+
					"bring one of them back, or wait until both count as gone (the setting gone-after)", other.ID, id)
		}
	}
	return &control.Mark{Node: id, Incarnation: member.Incarnation}, nil
}

// SetWeight sets a node's share of the data, relative to the other nodes' weights. The default is
// 100, and 0 moves everything away.
func (svc *Service) SetWeight(ctx context.Context, mut txn.Mutation, node string, weight uint32) error {
	if weight > MaxWeight {
		return object.WithOp(object.Errorf(object.KindInvalid, "a weight of %d is too large: give 0 to %d", weight,
			MaxWeight), "weight", "", "")
	}
	return svc.Coord.Administer(ctx, mut, "weight",
		&control.Command{SetWeight: &control.SetWeight{Node: control.NodeID(node), Weight: weight}})
}

// SetZone sets a node's failure domain; "" means none. A partition's replicas are placed in
// different zones where possible.
func (svc *Service) SetZone(ctx context.Context, mut txn.Mutation, node, zone string) error {
	return svc.Coord.Administer(ctx, mut, "zone",
		&control.Command{SetZone: &control.SetZone{Node: control.NodeID(node), Zone: zone}})
}
