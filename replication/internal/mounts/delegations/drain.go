package delegations

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The recall of a whole bucket, for a snapshot or a demotion, outwaits a holder's lease while that is
// still sending its queue. See "Recalling a bucket" in DESIGN.md.

const (
	// drainSilence is how long a holder may send neither a renewal nor a batch.
	drainSilence = 10 * time.Second
	// maxDrain bounds the wait for a holder that never acknowledges. A queue has only a few MiB.
	maxDrain = 5 * time.Minute
	// drainAttempt is the time after which the gate has the entry proposed again. It is less than a
	// proposal's first attempt may take.
	drainAttempt = time.Second
	drainPoll    = 100 * time.Millisecond
)

func errDraining(id object.PartitionID) error {
	return object.Errorf(object.KindBusy, "a mount is still committing the calls that it has queued in partition %d: try again", id)
}

// isDraining reports whether the recall of a bucket must wait for a holder whose lease has ended.
func (svc *Service) isDraining(r access.Replica, cmd *namespace.Command, closes bool) bool {
	draining := svc.table.drainingHolders(r.Group.ID(), closes, time.Now())
	if len(draining) == 0 {
		return false
	}
	claimed := svc.describe(r, cmd).footprint // a queued mkdir may have added to it
	v, err := r.Machine.Local()
	if err != nil {
		return false // the proposal fails too
	}
	defer v.Close()
	for _, dir := range claimed {
		if claim, err := v.Claim(dir); err == nil && draining[claim.Holder] {
			return true
		}
	}
	// Another client may have ended the claims when the lease did.
	return slices.ContainsFunc(svc.table.recalledFromSenders(r.Group.ID(), draining), func(id object.InodeID) bool {
		dir, err := v.Inode(id)
		return err == nil && (cmd.Cut.Wide || dir.IsIn(cmd.Cut.Snapshot.Bucket))
	})
}

// recalledFromSenders returns the directories of a partition that these holders have yet to return, if they
// are still sending their queues.
func (t *table) recalledFromSenders(id object.PartitionID, holders map[namespace.HolderID]bool) (dirs []object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.partition(id).shares {
		if h := s.holder; holders[h.id] && time.Since(h.queuedAt) < drainSilence {
			for _, d := range h.recalls {
				if d.share == s {
					dirs = append(dirs, d.dir)
				}
			}
		}
	}
	return dirs
}

// drainingHolders returns the live holders whose lease in a partition has ended before they acknowledged
// a recall. Unless closes is set, one that has been silent since the recall counts as dead.
func (t *table) drainingHolders(id object.PartitionID, closes bool, now time.Time) map[namespace.HolderID]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	draining := map[namespace.HolderID]bool{}
	for _, s := range t.partition(id).shares {
		h := s.holder
		if len(h.recalls) == 0 || s.until.After(now) || now.Sub(h.recalls[0].recalledAt) >= maxDrain {
			continue
		}
		oldest := h.recalls[0]
		for _, alive := range []time.Time{h.lastSeen, h.proposedAt, oldest.deliveredAt} {
			if now.Sub(alive) < drainSilence && (closes || !alive.Before(oldest.recalledAt)) {
				draining[h.id] = true
			}
		}
	}
	return draining
}

// awaitsLateQueue reports whether an entry is the recall for a demotion, and must wait for a queue that
// is being sent without a delegation, or that a new leader has yet to see. Any bucket's counts, since the
// same queue may go on in this one.
func (svc *Service) awaitsLateQueue(r access.Replica, describe func() change) bool {
	tenure := r.Group.Tenure()
	isNew, sending := time.Since(tenure.Since) < drainSilence, time.Since(svc.table.lastLateBatch(r.Group.ID())) < drainSilence
	return (isNew || sending) && describe().closes && (sending || hadHolders(r, tenure.Index))
}

// hadHolders reports whether a mount may have queued creates in a partition before an entry.
func hadHolders(r access.Replica, index uint64) bool {
	v, err := r.Machine.Local()
	if err != nil {
		return false // the proposal fails too
	}
	defer v.Close()
	reserved, err := v.HasReservedUpTo(index)
	return reserved || err != nil
}

// isClosing reports whether a bucket is becoming read-only, and does not refuse clients yet.
func (svc *Service) isClosing(r access.Replica, bucket object.InodeID) bool {
	if !svc.Cluster.State().IsReadOnly(bucket) {
		return false
	}
	v, err := r.Machine.Local()
	if err != nil {
		return true // the proposal fails too
	}
	defer v.Close()
	fences, _ := v.MirrorFences() // Apply reports a damaged record
	return !slices.ContainsFunc(fences, func(f namespace.MirrorFence) bool { return f.Bucket == bucket && f.ReadOnly })
}

// isQueued reports whether a command is surely a batch of a queue. An ordinary change in a
// versioned bucket is a batch of one step too, and so is a holder's rmdir without a condition.
func isQueued(cmd *namespace.Command) bool {
	b := cmd.Batch
	if cmd.Decide != nil {
		b = cmd.Decide.Batch
	}
	if b == nil || b.Single || cmd.Holder.IsZero() {
		return false
	}
	return len(b.Steps) != 1 || b.Steps[0].Displaced == nil && (b.Steps[0].Rmdir == nil || b.Steps[0].Named != nil)
}

// AnnounceCall shows a partition's gate that a queued call is about to be applied by itself, in entries
// that may look like anybody's. It proposes an empty batch.
func (svc *Service) AnnounceCall(ctx context.Context, id object.PartitionID) error {
	_, err := svc.Coord.Propose(ctx, id, &namespace.Command{Holder: svc.Coord.Holder(ctx), Batch: &namespace.Batch{}})
	return err
}

func (t *table) lastLateBatch(id object.PartitionID) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.partition(id).lateBatchAt
}

// noteBatch records the time of a batch that no delegation of this term covers.
func (t *table) noteBatch(id object.PartitionID, term uint64, c change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.holders[c.holder]; h == nil || h.shares[id] == nil || h.shares[id].term != term || !h.shares[id].accountsFor(c) {
		t.partition(id).lateBatchAt = time.Now()
	}
}

// accountsFor reports whether a batch of a share's holder is no sign of a late queue.
func (s *share) accountsFor(c change) bool {
	switch {
	case c.announces: // isDraining waits for a holder with a recall
		return len(s.holder.recalls) > 0
	case len(c.footprint) == 0: // it only reserves inode IDs, or decides for other partitions
		return true
	}
	return slices.ContainsFunc(c.footprint, func(ino object.InodeID) bool { return len(s.covering(ino)) > 0 })
}
