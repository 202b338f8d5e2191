package delegations

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/access"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The recall of a whole bucket, for a snapshot or a demotion, outwaits a holder's lease while that is
// still sending its queue. See "Recalling a bucket" in DESIGN.md.

const (
	// drainSilence is how long a holder may send neither a renewal nor a batch.
	drainSilence = 10 * time.Second
	// maxDrain bounds the wait for a holder that never acknowledges. A queue has at most 4 MiB.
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
func (svc *Service) isDraining(r access.Replica, entry []byte, closes bool) bool {
	draining := svc.table.drainingHolders(r.Group.ID(), closes, time.Now())
	if len(draining) == 0 {
		return false
	}
	claimed := svc.describe(r, entry).footprint // a queued mkdir may have added to it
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
	return false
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

// lateQueue is a series of batches in a bucket that no delegation covers, and so no recall reaches. Their
// holder queued them under an earlier leader, or before it was evicted.
type lateQueue struct{ first, last time.Time }

func (q lateQueue) isSending(now time.Time) bool { return now.Sub(q.last) < drainSilence }

// awaitsLateQueue reports whether an entry is the recall for a demotion, and must wait for a queue that
// is being sent without a delegation, or that a new leader has yet to see.
func (svc *Service) awaitsLateQueue(r access.Replica, describe func() change) bool {
	tenure, sending := r.Group.Tenure(), svc.table.lateBuckets(r.Group.ID(), time.Now())
	isNew := time.Since(tenure.Since) < drainSilence
	if !isNew && len(sending) == 0 {
		return false
	}
	c := describe()
	return c.closes != 0 && (slices.Contains(sending, c.closes) || isNew && hadHolders(r, tenure.Index))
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

// noteBatch records a batch if it belongs to a late queue.
func (svc *Service) noteBatch(r access.Replica, c change) {
	if svc.table.covers(r.Group.ID(), r.Group.Tenure().Term, &c) {
		return
	}
	v, err := r.Machine.Local()
	if err != nil {
		return // the proposal fails too
	}
	defer v.Close()
	for _, ino := range c.footprint {
		n, err := v.Inode(ino)
		if err != nil || !n.IsDir() { // the batch may be creating it
			continue
		}
		if !isFenced(v, n.Home()) {
			svc.table.noteLate(r.Group.ID(), n.Home(), time.Now())
		}
		return
	}
}

// isFenced reports whether a bucket refuses clients already, so that waiting for them is of no use.
func isFenced(v *namespace.View, bucket object.InodeID) bool {
	fences, _ := v.MirrorFences() // Apply reports a damaged record
	return slices.ContainsFunc(fences, func(f namespace.MirrorFence) bool { return f.Bucket == bucket && f.ReadOnly })
}

// covers reports whether a delegation of a term covers a part of a holder's entry.
func (t *table) covers(id object.PartitionID, term uint64, c *change) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.holders[c.holder]
	if h == nil {
		return false
	}
	s := h.shares[id]
	return s != nil && s.term == term && slices.ContainsFunc(c.footprint, func(ino object.InodeID) bool { return s.byInode[ino] != nil })
}

func (t *table) noteLate(id object.PartitionID, bucket object.InodeID, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	late := t.partition(id).late
	maps.DeleteFunc(late, func(_ object.InodeID, q lateQueue) bool { return !q.isSending(now) })
	late[bucket] = lateQueue{first: cmp.Or(late[bucket].first, now), last: now}
}

// lateBuckets returns the buckets with a late queue that a demotion waits for.
func (t *table) lateBuckets(id object.PartitionID, now time.Time) (buckets []object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for bucket, q := range t.partition(id).late {
		if q.isSending(now) && now.Sub(q.first) < maxDrain {
			buckets = append(buckets, bucket)
		}
	}
	return buckets
}
