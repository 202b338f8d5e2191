package delegations

import (
	"maps"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/access"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// From a snapshot's recall to its thaw, the bucket is quiesced: no holder can begin to queue calls in it.
// See "Recalling a bucket" in DESIGN.md.

// quiescence is that state of one bucket in one partition.
type quiescence struct {
	snapshot uint64
	wide     bool      // it extends to all buckets
	until    time.Time // in case no thaw comes
}

// noteCut begins, extends or ends the quiescence of a snapshot's bucket.
func (t *table) noteCut(id object.PartitionID, op *namespace.CutOp, limit time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, now, ref := t.partition(id), time.Now(), op.Snapshot
	maps.DeleteFunc(p.quiesced, func(_ object.InodeID, q quiescence) bool { return !q.until.After(now) })
	switch {
	case ref.ID < p.quiesced[ref.Bucket].snapshot: // a later attempt has superseded it
	case op.Quiesces():
		p.quiesced[ref.Bucket] = quiescence{snapshot: ref.ID, wide: op.Wide, until: now.Add(limit)}
	case op.Thaw != nil:
		delete(p.quiesced, ref.Bucket)
	}
}

func (p *partition) isQuiesced(dir *object.Inode) bool {
	for bucket, q := range p.quiesced {
		if (q.wide || dir.IsIn(bucket)) && q.until.After(time.Now()) {
			return true
		}
	}
	return false
}

// newClaims returns the existing directories that a command claims, and that its holder has no claim on.
func newClaims(r access.Replica, cmd *namespace.Command) (dirs []*object.Inode) {
	claimed := cmd.ClaimedDirs()
	if len(claimed) == 0 {
		return nil
	}
	v, err := r.Machine.Local()
	if err != nil {
		return nil // the proposal fails too
	}
	defer v.Close()
	for _, id := range claimed {
		if claim, err := v.Claim(id); err == nil && claim.Holder != cmd.Holder {
			if dir, err := v.Inode(id); err == nil {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// admitClaims returns the quiesced directories that c claims. Its holder must return them first, so that it
// cannot use the claims. The other claims are recorded as in flight.
func (p *partition) admitClaims(c *change) (quiesced []object.InodeID) {
	for _, dir := range c.claims {
		if p.isQuiesced(dir) {
			quiesced = append(quiesced, dir.ID)
		} else {
			p.claiming[c] = append(p.claiming[c], dir)
		}
	}
	return quiesced
}

// claimsInFlight returns the quiesced directories whose claims had passed the gate before, and may not be
// applied yet.
func (t *table) claimsInFlight(id object.PartitionID) map[object.InodeID]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, dirs := t.partition(id), map[object.InodeID]bool{}
	for _, claims := range p.claiming {
		for _, dir := range claims {
			dirs[dir.ID] = p.isQuiesced(dir)
		}
	}
	return dirs
}
