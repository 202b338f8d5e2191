package upgrade

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// State says how far an upgrade is.
type State string

// The states of an upgrade. Where several apply, the last counts.
const (
	Pending   State = "pending"   // every member runs this build, and the upgrade will finish by itself
	Mixed     State = "mixed"     // a member runs an older build
	Held      State = "held"      // it does not finish by itself
	Finishing State = "finishing" // it finishes once every member responds
	Finished  State = "finished"  // the cluster uses the formats of this release
)

// States returns all states, in the order in which an upgrade passes them.
func States() []State { return []State{Mixed, Pending, Held, Finishing, Finished} }

// Status describes the cluster's upgrade to this release.
type Status struct {
	State    State
	Release  string // of the node that reports
	Protocol uint64 // the cluster's floor
	// ReturnTo is the release to which every node can still return, or "".
	ReturnTo string
	// FinishesIn is the running time that a pending upgrade still needs. It is 0 if the upgrade is
	// due, or a member does not respond.
	FinishesIn time.Duration
	Nodes      []Node // the members, sorted by ID
}

// Node describes one member's part in an upgrade.
type Node struct {
	ID, Release string
	Protocol    uint64 // the newest that it speaks
	Reachable   bool
	Error       string        // why it did not respond
	Ran         time.Duration // for how long it has run this build while the upgrade is open
	Held        bool          // its configuration holds the upgrade
	CanReturn   bool          // to the previous release
}

// protocolOf returns a node's newest protocol, given the one in its record. A response is more recent.
func protocolOf(registered uint64, resp peers.Response) uint64 {
	if resp.Err != nil {
		return registered
	}
	return resp.Upgrade.Protocol
}

// ReleaseOf returns the version number of a node, given the newest protocol in its record.
func ReleaseOf(registered uint64, resp peers.Response) string {
	if resp.Err != nil {
		return formats.ReleaseOf(registered)
	}
	return resp.Version
}

// intentTimeout bounds the wait for the control group, after which the local replica is read.
const intentTimeout = 2 * time.Second

// StatusOf describes the upgrade from a control state and its members' responses. current says that
// the control group has just responded.
func (svc *Service) StatusOf(ctx context.Context, s *control.State, current bool, members map[string]peers.Response) Status {
	status := Status{Release: formats.Release, Protocol: s.Floor.Version}
	seen := observed{finished: s.Floor.Has(formats.Newest)}
	if !seen.finished {
		seen.intent = svc.bestIntent(ctx, current)
	}
	for _, resp := range members {
		seen.finished = seen.finished || formats.Newest.In(resp.Upgrade.Floor) // this node may be cut off
		status.Protocol = max(status.Protocol, resp.Upgrade.Floor)
		seen.sealed, seen.held = seen.sealed || formats.Newest.In(resp.Upgrade.SealedFor), seen.held || resp.Upgrade.Held
	}
	allRespond, left := true, time.Duration(0)
	for i := range s.Nodes {
		id, registered := string(s.Nodes[i].ID), s.Nodes[i].Versions.Max
		resp, isMember := members[id]
		if !isMember {
			continue
		}
		node := Node{ID: id, Release: ReleaseOf(registered, resp), Protocol: protocolOf(registered, resp),
			Reachable: resp.Err == nil, Ran: resp.Upgrade.Ran, Held: resp.Upgrade.Held, CanReturn: seen.state() != Finished && seen.state() != Finishing}
		if resp.Err != nil {
			node.Error, allRespond = resp.Err.Error(), false
		}
		seen.mixed = seen.mixed || node.Protocol < formats.Protocol
		left = max(left, svc.period()-node.Ran)
		status.Nodes = append(status.Nodes, node)
	}
	if status.State = seen.state(); status.State != Finished && status.State != Finishing {
		status.ReturnTo = formats.PreviousRelease
	}
	switch {
	case status.ReturnTo != "" && !formats.Baseline.In(status.Protocol):
		status.ReturnTo = formats.ReleaseOf(max(status.Protocol, formats.Drafts.Protocol())) // the first release may have left no floor
		if svc.Dir.SealedFor() >= formats.PreviousProtocol {
			status.ReturnTo = formats.PreviousRelease
		}
	case status.State == Pending && allRespond:
		status.FinishesIn = left
	}
	return status
}

// bestIntent reads the intent linearizably if it can, and else from the local replica.
func (svc *Service) bestIntent(ctx context.Context, linearizable bool) intent {
	if linearizable {
		ctx, cancel := context.WithTimeout(ctx, intentTimeout)
		defer cancel()
		if root, err := svc.Coord.GetAttr(ctx, object.RootInode); err == nil {
			return intentOf(root)
		}
	}
	return svc.localIntent(ctx)
}

// LocalState returns the state as far as this node knows it without calling another.
func (svc *Service) LocalState(ctx context.Context) State {
	if svc.finished() {
		return Finished
	}
	s := svc.Cluster.State()
	return observed{intent: svc.localIntent(ctx), sealed: svc.Dir.Sealed(), held: svc.Hold,
		mixed: s == nil || !s.AllSpeak(formats.Protocol)}.state()
}

// observed is what decides the state. sealed and held are true if they are of any member.
type observed struct {
	intent                        intent
	finished, sealed, held, mixed bool
}

func (o observed) state() State {
	switch {
	case o.finished:
		return Finished
	case o.sealed || o.intent == intentFinishing:
		return Finishing
	case o.held || o.intent != intentNone:
		return Held
	case o.mixed:
		return Mixed
	}
	return Pending
}
