package delegations

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// When a node fails or a mount's worker restarts, a holder may lose its lease with calls still queued.
// Its claims then keep other clients out for a grace period. See "Grace period" in DESIGN.md.

const (
	// claimGrace exceeds the time in which a client gives a silent node up, and is less than a
	// proposal may wait.
	claimGrace = 7 * time.Second
	// gracePoll is how often a waiting entry checks whether the claim was returned.
	gracePoll = 20 * time.Millisecond
	// readyWait bounds the wait for a new leader at its own gate.
	readyWait = time.Second
	// claimSilence exceeds the time for which a holder keeps a claim that no entry uses.
	claimSilence = 15 * time.Second
)

// awaitClaims returns once a new leader has applied the claims of earlier terms. It fails if the
// replica does not lead, so that the entry goes to one that does.
func awaitClaims(ctx context.Context, r access.Replica) error {
	if r.Group.IsLeader() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readyWait)
	defer cancel()
	if r.Group.WaitReady(ctx) != nil || !r.Group.IsLeader() {
		return object.Errorf(object.KindUnavailable, "partition %d is changing its leader: try again", r.Group.ID())
	}
	return nil
}

// inGrace reports whether an entry, which no lease holds back, must wait for a claim.
func (svc *Service) inGrace(r access.Replica, describe func() change) bool {
	id, tenure, now := r.Group.ID(), r.Group.Tenure(), time.Now()
	isNew, lapsed := now.Sub(tenure.Since) < claimGrace, svc.table.lapsedHolders(id, now)
	if !isNew && len(lapsed) == 0 {
		return false
	}
	c := describe()
	if c.returns || len(c.footprint) == 0 {
		return false
	}
	v, err := r.Machine.Local()
	if err != nil {
		return false // the proposal fails too
	}
	defer v.Close()
	for _, ino := range c.footprint {
		claim, err := v.ClaimOver(ino) // Apply reports a damaged record
		if err != nil || claim.Index == 0 {
			continue
		}
		own := claim.Holder == c.holder
		inherited := isNew && svc.table.isInherited(id, tenure, claim, own)
		if !own && (inherited || lapsed[claim.Holder]) {
			simhook.Reach(simhook.ClaimInGrace)
			return true
		}
	}
	return false
}

// bucketInGrace is inGrace for the recall of a bucket, whose footprint lacks the claims that a new leader has
// inherited: no delegation leads to those.
func (svc *Service) bucketInGrace(r access.Replica, op *namespace.CutOp) bool {
	tenure := r.Group.Tenure()
	if op == nil || !op.Recall || time.Since(tenure.Since) >= claimGrace {
		return false
	}
	v, err := r.Machine.Local()
	if err != nil {
		return false // the proposal fails too
	}
	defer v.Close()
	recent, complete := r.Machine.RecentClaims(tenure.Since.Add(-claimSilence))
	if !complete {
		if claimed, err := v.HasClaimedUpTo(tenure.Index); claimed || err != nil {
			return true
		}
	}
	return slices.ContainsFunc(recent, func(ino object.InodeID) bool {
		claim, err := v.ClaimOver(ino) // Apply reports a damaged record
		if err != nil || claim.Index == 0 || !svc.table.isInherited(r.Group.ID(), tenure, claim, false) {
			return false
		}
		inBucket, _ := v.ClaimedFor(op, ino)
		return inBucket
	})
}

// isInherited reports whether a claim may cover calls that were queued in an earlier term. Such
// calls renew claims and make new ones, so all of a holder's count once it has used an old one.
func (t *table) isInherited(id object.PartitionID, tenure group.Tenure, claim namespace.Claim, used bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, old := t.partition(id), claim.Index <= tenure.Index
	if old && used && p.carried[claim.Holder] != tenure.Term {
		maps.DeleteFunc(p.carried, func(_ namespace.HolderID, term uint64) bool { return term != tenure.Term })
		p.carried[claim.Holder] = tenure.Term
	}
	return old || p.carried[claim.Holder] == tenure.Term
}

// lapsedHolders returns the holders whose lease in a partition has just run out.
func (t *table) lapsedHolders(id object.PartitionID, now time.Time) (lapsed map[namespace.HolderID]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.partition(id).shares {
		if since := now.Sub(s.until); since >= 0 && since < s.grace() {
			if lapsed == nil {
				lapsed = map[namespace.HolderID]bool{}
			}
			lapsed[s.holder.id] = true
		}
	}
	return lapsed
}

// grace returns for how long after the lease the holder's claims keep other clients out.
func (s *share) grace() time.Duration {
	// It is alive, but its queue is stuck, as it is behind a batch for a partition without a leader. Its lease
	// has gone on for recallGrace.
	if h := s.holder; len(h.recalls) > 0 && !h.recalls[0].deliveredAt.IsZero() && h.lastSeen.Sub(h.recalls[0].deliveredAt) >= recallGrace {
		return claimGrace - recallGrace
	}
	return claimGrace
}
