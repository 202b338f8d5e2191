package delegations

import (
	"maps"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// From a snapshot's recall to its thaw, the bucket is quiesced: no holder can begin to queue calls in it.
// See "Recalling a bucket" in DESIGN.md.

// quiescence is that state of one bucket in one partition.
type quiescence struct {
	snapshot uint64
	wide     bool      // it extends to all buckets
	thawed   bool      // it has ended, and is remembered because a recall may come late
	until    time.Time // in case no thaw comes
}

// noteCut begins, extends or ends the quiescence of a snapshot's bucket.
func (t *table) noteCut(id object.PartitionID, op *namespace.CutOp, limit time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, now, ref := t.partition(id), time.Now(), op.Snapshot
	maps.DeleteFunc(p.quiesced, func(_ object.InodeID, q quiescence) bool { return !q.until.After(now) })
	switch q := p.quiesced[ref.Bucket]; {
	case ref.ID < q.snapshot, ref.ID == q.snapshot && q.thawed:
	case op.Quiesces(), op.Thaw != nil:
		p.quiesced[ref.Bucket] = quiescence{snapshot: ref.ID, wide: op.Wide, thawed: op.Thaw != nil, until: now.Add(limit)}
	}
}

func (p *partition) isQuiesced(dir *object.Inode) bool {
	for bucket, q := range p.quiesced {
		if (q.wide || dir.IsIn(bucket)) && !q.thawed && q.until.After(time.Now()) {
			return true
		}
	}
	return false
}

// claimedDir is an existing directory that an entry claims.
type claimedDir struct {
	*object.Inode
	renewed bool // the holder has a claim on it, so the entry may be part of its queue
}

func claimsOf(r access.Replica, cmd *namespace.Command) (dirs []claimedDir) {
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
		if claim, err := v.Claim(id); err == nil {
			if dir, err := v.Inode(id); err == nil {
				dirs = append(dirs, claimedDir{dir, claim.Holder == cmd.Holder && cmd.TakeClaims == nil})
			}
		}
	}
	return dirs
}

// admitClaims returns the quiesced directories that c newly claims. Its holder must return them first, so that
// it cannot use the claims. The other claims are recorded as in flight.
func (p *partition) admitClaims(c *change) (quiesced []object.InodeID) {
	for _, dir := range c.claims {
		if !dir.renewed && p.isQuiesced(dir.Inode) {
			quiesced = append(quiesced, dir.ID)
		} else {
			p.claiming[c] = append(p.claiming[c], dir.Inode)
		}
	}
	return quiesced
}

// claimsInFlight returns the quiesced directories whose claims admitClaims has recorded.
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
