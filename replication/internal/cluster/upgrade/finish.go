package upgrade

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// finishTimeout bounds one attempt to finish.
	finishTimeout = time.Minute
	// surveyAttempts is how often a silent member is asked, since a busy one may miss a deadline.
	surveyAttempts = 3
	// adoptionPoll is the pause between two questions whether the members have adopted the floor.
	adoptionPoll = 50 * time.Millisecond
)

// Finish starts the formats of this release, even under a hold, and returns when every member that
// responds uses them. It may be repeated. It changes nothing and fails with KindVersion if a member
// runs another build, and with KindUnavailable if one does not respond.
func (svc *Service) Finish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, finishTimeout)
	defer cancel()
	return object.WithOp(svc.finish(ctx), "upgrade finish", "", "")
}

func (svc *Service) finish(ctx context.Context) error {
	s, _, err := svc.survey(ctx, formats.Newest)
	if err != nil {
		return err
	}
	if !s.Floor.Has(formats.Newest) {
		if err := svc.changeIntent(ctx, txn.Mutation{}, formats.Protocol, namespace.SetXattr{Value: []byte(intentFinishing)}, nil); err != nil {
			return err
		}
		if err := svc.complete(ctx, formats.Newest); err != nil {
			return object.Errorf(object.KindOf(err), "the upgrade has begun to finish, and continues by itself when it can: %w", err)
		}
	}
	return svc.awaitAdoption(ctx, s)
}

// survey reads the control state. Unless the cluster has the goal, it queries the members, and fails
// unless all of them run this build.
func (svc *Service) survey(ctx context.Context, goal formats.Feature) (s *control.State, members map[string]peers.Response, err error) {
	for range surveyAttempts {
		if s, err = svc.Coord.Control(ctx); err != nil || s.Floor.Has(goal) {
			return s, nil, err
		}
		members = svc.Peers.QueryMembers(ctx, s)
		if err = checkMembers(s, members); !object.IsKind(err, object.KindUnavailable) {
			break
		}
	}
	return s, members, err
}

func checkMembers(s *control.State, members map[string]peers.Response) error {
	for _, id := range slices.Sorted(maps.Keys(members)) {
		resp, registered := members[id], s.Node(control.NodeID(id)).Versions.Max
		switch {
		case resp.Err != nil && registered < formats.Protocol && !s.Floor.Has(formats.Baseline):
			return object.Errorf(object.KindVersion, "node %s last ran %s: start it with %s, or remove it from the cluster if it is dead",
				id, formats.ReleaseOf(registered), formats.Release)
		case protocolOf(registered, resp) < formats.Protocol:
			return object.Errorf(object.KindVersion, "node %s runs %s: upgrade it to %s first", id, ReleaseOf(registered, resp), formats.Release)
		case resp.Err != nil:
			return object.Errorf(object.KindUnavailable, "node %s does not respond, and may have returned to an earlier release: "+
				"start it, or remove it from the cluster (%v)", id, resp.Err)
		case registered < formats.Protocol:
			return object.Errorf(object.KindUnavailable, "node %s is still starting: try again when it is ready", id)
		case resp.Upgrade.Protocol == formats.Protocol && resp.Upgrade.Revision != formats.Revision:
			return object.Errorf(object.KindVersion, "node %s has revision %d of the formats, not %d: run the same build on all nodes",
				id, resp.Upgrade.Revision, formats.Revision)
		}
	}
	return nil
}

// complete seals every member for the protocol of goal, and then raises the floor to that.
func (svc *Service) complete(ctx context.Context, goal formats.Feature) error {
	for {
		s, members, err := svc.survey(ctx, goal)
		if err != nil {
			return err
		}
		if s.Floor.Has(goal) {
			return svc.Cluster.AwaitEpoch(ctx, s.Epoch)
		}
		maps.DeleteFunc(members, func(_ string, resp peers.Response) bool { return goal.In(resp.Upgrade.SealedFor) })
		if len(members) == 0 {
			break
		}
		for _, id := range slices.Sorted(maps.Keys(members)) {
			if err := svc.seal(ctx, id, goal.Protocol()); err != nil {
				return object.Errorf(object.KindOf(err), "node %s cannot record the new format: %w", id, err)
			}
		}
	}
	if err := svc.Coord.RaiseFloor(ctx, goal.Protocol()); err != nil {
		return err
	}
	simhook.Reach(simhook.UpgradeFinished)
	svc.Log.Info("an upgrade is finished: the cluster uses the formats of this release", "release", goal.Release())
	return nil
}

// sealRequest is the request of MethodSeal.
type sealRequest struct {
	Protocol uint64 `cbor:"1,keyasint"`
	Revision uint64 `cbor:"2,keyasint"`
}

func (svc *Service) seal(ctx context.Context, node string, protocol uint64) error {
	if node == svc.Cluster.NodeID {
		return svc.Dir.Seal(protocol)
	}
	_, err := member.Call[struct{}](ctx, svc.Cluster, node, member.MethodSeal, sealRequest{protocol, formats.RevisionOf(protocol)})
	return err
}

// serveSeal serves MethodSeal.
func (svc *Service) serveSeal(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var req sealRequest
	if err := cbor.Unmarshal(request, &req); err != nil {
		return nil, object.Errorf(object.KindInvalid, "cannot decode a request to seal: %w", err)
	}
	if req.Protocol < formats.PreviousProtocol || req.Protocol > svc.Dir.Protocol || req.Revision != formats.RevisionOf(req.Protocol) {
		return nil, object.Errorf(object.KindVersion, "it lacks revision %d of protocol version %d: run the same build on all nodes", req.Revision, req.Protocol)
	}
	if err := svc.Dir.Seal(req.Protocol); err != nil {
		return nil, err
	}
	return cbor.Marshal(struct{}{})
}

// awaitAdoption waits until every member of s that responds has adopted the floor. The others do so
// before they serve again.
func (svc *Service) awaitAdoption(ctx context.Context, s *control.State) error {
	for {
		behind := ""
		for id, resp := range svc.Peers.QueryMembers(ctx, s) {
			if resp.Err == nil && resp.Ready && !formats.Newest.In(resp.Upgrade.Floor) {
				behind = id
			}
		}
		if behind == "" {
			return nil
		}
		if wait.Sleep(ctx, adoptionPoll) != nil {
			return object.Errorf(object.KindUnavailable, "the upgrade is finished, but node %s has not learned of that yet", behind)
		}
	}
}
