package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A leadership transfer has three steps, each of which may be repeated. The coordinator checks the
// target against the control state and calls the leader. The leader tells the target to keep the
// leadership, and has Raft transfer it. It then waits until the target reports that it leads.

const (
	// DefaultKeepLead is how long a transferred leadership stays before it returns to the preferred
	// replica. MaxKeepLead is the longest that can be requested.
	DefaultKeepLead = 10 * time.Minute
	MaxKeepLead     = 24 * time.Hour
	// transferTimeout bounds one attempt, and keepLeadTimeout one call to the target.
	transferTimeout = 5 * time.Second
	keepLeadTimeout = time.Second
	// maxLag is how many entries the target may lack. Writes stall during a transfer until it has
	// caught up.
	maxLag = 1024
)

// Transfer asks a partition's leader to transfer its leadership.
type Transfer struct {
	Partition object.PartitionID `cbor:"1,keyasint"`
	To        string             `cbor:"2,keyasint,omitempty"` // a node ID, or "" for any other node
	Keep      time.Duration      `cbor:"3,keyasint"`
}

// keepLeadRequest asks a node to keep a partition's leadership once it has it. keepLeadResponse
// says whether it has.
type (
	keepLeadRequest struct {
		Partition object.PartitionID `cbor:"1,keyasint"`
		Keep      time.Duration      `cbor:"2,keyasint"` // 0 withdraws the request
	}
	keepLeadResponse struct {
		Leads bool `cbor:"1,keyasint"`
	}
)

// TransferLeadership moves a partition's leadership to the node to, and returns the new leader. If
// to is "", it picks the most up-to-date other replica; only then does a repeated call move it
// again. Partition 0 is the control group. The leadership stays for keep (0 means DefaultKeepLead),
// unless that node restarts or loses it, and then returns to the preferred replica.
//
// Errors: KindNotFound (no such partition or node), KindInvalid (no replica there can lead),
// KindBusy (the node is draining, gone, unresponsive or far behind), and KindUnavailable (it did
// not complete in time; View shows whether it does later).
func (svc *Service) TransferLeadership(
	ctx context.Context, partition object.PartitionID, to string, keep time.Duration,
) (leader string, err error) {
	if keep == 0 {
		keep = DefaultKeepLead
	}
	if leader, err = svc.transferLeadership(ctx, Transfer{partition, to, keep}); err != nil {
		return "", object.WithOp(err, "transfer leadership", "", "")
	}
	return leader, nil
}

func (svc *Service) transferLeadership(ctx context.Context, t Transfer) (leader string, err error) {
	if t.Keep < 0 || t.Keep > MaxKeepLead {
		return "", object.Errorf(object.KindInvalid, "cannot pin leadership for %s: give a duration of up to %s", t.Keep,
			MaxKeepLead)
	}
	s, err := svc.Coord.Control(ctx)
	if err != nil {
		return "", err
	}
	if err := checkTransferTarget(s, t.Partition, t.To); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, svc.Coord.Timeout())
	defer cancel()
	firstLeader := "" // the leader at the first attempt
	for round := 0; ; round++ {
		if leader, err = svc.TryTransfer(ctx, t, &firstLeader); !types.IsTransient(err) {
			return leader, err
		}
		if waitErr := background.Backoff(ctx, round); waitErr != nil {
			return "", err
		}
	}
}

// checkTransferTarget rejects a target that the control state rules out.
func checkTransferTarget(s *control.State, p object.PartitionID, to string) error {
	if int(p) >= len(s.Partitions) {
		return object.Errorf(object.KindNotFound, "there is no partition %d: the range is 0 (the control group) to %d", p,
			len(s.Partitions)-1)
	}
	var at []string
	for _, r := range s.Partitions[p].Replicas {
		if c := s.Node(r.ID.Node); r.State == control.InForce && !r.Lost && c != nil && c.State() == control.NodeUp {
			at = append(at, string(r.ID.Node))
		}
	}
	switch c := s.Node(control.NodeID(to)); {
	case to == "" && len(at) < 2:
		return object.Errorf(object.KindInvalid,
			"partition %d has no other replica that could lead it: see \"bucketdb cluster partitions\"", p)
	case to == "" || slices.Contains(at, to):
		return nil
	case c == nil || c.Life == control.NodeRemoved:
		return object.Errorf(object.KindNotFound, "the cluster has no node %q: see \"bucketdb cluster nodes\"", to)
	case c.State() != control.NodeUp:
		return object.Errorf(object.KindBusy, "node %s is %s and cannot lead: choose one of %s", to, c.State(),
			formatCandidates(at))
	default:
		return object.Errorf(object.KindInvalid, "node %s has no replica of partition %d that is in force: choose one of %s",
			to, p, formatCandidates(at))
	}
}

func formatCandidates(nodes []string) string {
	if len(nodes) == 0 {
		return "the nodes that come back up"
	}
	return strings.Join(nodes, ", ")
}

// TryTransfer makes one attempt at the current leader. It records the leader of the first attempt
// in firstLeader. If t names no target and the leader has changed since, the transfer is complete,
// and is not reversed.
func (svc *Service) TryTransfer(ctx context.Context, t Transfer, firstLeader *string) (leader string, err error) {
	if err := svc.Coord.Access.FindLeader(ctx, t.Partition); err != nil {
		return "", err
	}
	at, ok := svc.Coord.Access.Leader(t.Partition)
	if !ok {
		return "", object.Errorf(object.KindUnavailable, "partition %d has no leader now: try again", t.Partition)
	}
	if *firstLeader == "" {
		*firstLeader = at
	} else if t.To == "" && at != *firstLeader {
		t.To = at
	}
	ctx, cancel := context.WithTimeout(ctx, 2*transferTimeout)
	defer cancel()
	if at == svc.Cluster.NodeID {
		return svc.transferAsLeader(ctx, t)
	}
	b, err := cbor.Marshal(t)
	if err != nil {
		return "", err
	}
	if b, err = svc.Cluster.Net.Call(ctx, at, member.MethodTransfer, b); err != nil {
		return "", err
	}
	return string(b), nil
}

// serveTransfer serves MethodTransfer.
func (svc *Service) serveTransfer(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var t Transfer
	if err := cbor.Unmarshal(request, &t); err != nil || t.Keep < 0 || t.Keep > MaxKeepLead {
		return nil, object.Errorf(object.KindInvalid, "invalid leadership transfer request: %v", err)
	}
	leader, err := svc.transferAsLeader(ctx, t)
	return []byte(leader), err
}

// transferAsLeader transfers a leadership that this node holds, and returns the new leader.
func (svc *Service) transferAsLeader(ctx context.Context, t Transfer) (leader string, err error) {
	p, err := svc.Coord.Partition(t.Partition)
	if err != nil {
		return "", err
	}
	r := p.LeaderReplica()
	switch {
	case r == nil:
		return "", object.Errorf(object.KindUnavailable, "node %s no longer leads partition %d: try again",
			svc.Cluster.NodeID, t.Partition)
	case t.To == svc.Cluster.NodeID:
		svc.KeepLead(t.Partition, t.Keep)
		return t.To, nil
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	to, err := svc.awaitSuccessor(ctx, r, t.To)
	if err != nil {
		return "", err
	}
	node := string(to.Node)
	keepLead := func(keep time.Duration) (leads bool, err error) {
		return svc.requestKeepLead(ctx, node, keepLeadRequest{t.Partition, keep})
	}
	if _, err := keepLead(t.Keep); err != nil {
		return "", object.Errorf(object.KindBusy, "node %s does not respond, so partition %d stays at %s: "+
			"see \"bucketdb cluster nodes\", or choose another node: %w", node, t.Partition, svc.Cluster.NodeID, err)
	}
	if err := r.Group.TransferLeadership(ctx, to.String()); err != nil {
		_, _ = keepLead(0) // best effort: the request expires anyway
		return "", err
	}
	svc.KeepLead(t.Partition, 0)
	for round := 0; ; round++ {
		leads, err := keepLead(t.Keep)
		if leads {
			return node, nil
		}
		if waitErr := background.Backoff(ctx, round); waitErr != nil {
			return "", object.Errorf(object.KindUnavailable, "partition %d was transferred to node %s, "+
				"which has not confirmed that it leads: see \"bucketdb cluster partitions\", then try again: %w",
				t.Partition, node, cmp.Or(err, waitErr))
		}
	}
}

// awaitSuccessor retries bestSuccessor briefly, because a new leader has yet to hear from its
// followers.
func (svc *Service) awaitSuccessor(ctx context.Context, r *txn.Replica, node string) (id control.ReplicaID, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*keepLeadTimeout)
	defer cancel()
	for round := 0; ; round++ {
		if id, err = svc.bestSuccessor(r, node); err == nil || background.Backoff(ctx, round) != nil {
			return id, err
		}
	}
}

// bestSuccessor returns the replica on node, or the most up-to-date other one if node is "",
// provided that it can take over at once.
func (svc *Service) bestSuccessor(r *txn.Replica, node string) (best control.ReplicaID, err error) {
	found, least := false, uint64(0)
	for _, m := range r.Group.Members() {
		id, err := control.ParseReplicaID(m.ID)
		if err != nil || !m.Voter || id == r.ID || node != "" && string(id.Node) != node ||
			node == "" && svc.Peers.IsFull(string(id.Node)) {
			continue
		}
		if lag, ok := r.Group.Behind(m.ID); ok && (!found || lag < least) {
			best, least, found = id, lag, true
		}
	}
	switch {
	case !found && node != "":
		return best, object.Errorf(object.KindBusy, "node %s has not responded to the leader of partition %d recently, "+
			"or is not a voter there: see \"bucketdb cluster nodes\", or choose another node", node, r.Group.ID())
	case !found:
		return best, object.Errorf(object.KindBusy,
			"no other replica of partition %d has responded to its leader recently: see \"bucketdb cluster nodes\"", r.Group.ID())
	case least > maxLag:
		return best, object.Errorf(object.KindBusy, "node %s lacks %d entries of partition %d, "+
			"and writes would stall until it had them: try again when it has caught up", best.Node, least, r.Group.ID())
	}
	return best, nil
}

// requestKeepLead asks a node to pin leadership, and reports whether it holds it.
func (svc *Service) requestKeepLead(ctx context.Context, node string, req keepLeadRequest) (leads bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, keepLeadTimeout)
	defer cancel()
	b, err := cbor.Marshal(req)
	if err != nil {
		return false, err
	}
	if b, err = svc.Cluster.Net.Call(ctx, node, member.MethodKeepLead, b); err != nil {
		return false, err
	}
	var a keepLeadResponse
	err = cbor.Unmarshal(b, &a)
	return a.Leads && err == nil, err
}

// serveKeepLead serves MethodKeepLead.
func (svc *Service) serveKeepLead(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var req keepLeadRequest
	if err := cbor.Unmarshal(request, &req); err != nil || req.Keep < 0 || req.Keep > MaxKeepLead {
		return nil, object.Errorf(object.KindInvalid, "invalid request to pin leadership: %v", err)
	}
	p, err := svc.Coord.Partition(req.Partition)
	if err != nil {
		return nil, err
	}
	svc.KeepLead(req.Partition, req.Keep)
	return cbor.Marshal(keepLeadResponse{Leads: p.LeaderReplica() != nil})
}

// HandleCalls registers the handlers for calls from other nodes.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(member.MethodTransfer, svc.serveTransfer)
	svc.Cluster.Net.HandleCall(member.MethodKeepLead, svc.serveKeepLead)
	svc.Cluster.Net.HandleCall(member.MethodJobs, svc.serveJobs)
}

// RunLeadershipShedding transfers this node's leaderships whenever its metadata disk is full, until
// the node closes.
func (svc *Service) RunLeadershipShedding() {
	svc.Background.Every(disks.Interval, func() {
		if svc.Disks.AtReserve.Load() {
			svc.shedLeadership()
		}
	})
}

// shedLeadership transfers the partitions that could grow under another leader.
func (svc *Service) shedLeadership() {
	for _, p := range svc.Coord.Partitions() {
		if !svc.Disks.AtReserve.Load() || svc.Background.Context().Err() != nil {
			return
		}
		if p.LeaderReplica() == nil || !object.IsKind(svc.Admission.CheckGrowth(p.ID), object.KindUnavailable) {
			continue
		}
		if _, err := svc.transferAsLeader(svc.Background.Context(), Transfer{Partition: p.ID, Keep: peers.FullTTL}); err != nil {
			svc.Log.Debug("cannot transfer leadership away from a full node", "partition", p.ID, "err", err)
		}
	}
}
