package namespace

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The store has no index of claims. So each replica remembers those that entries have lately made or used,
// in case it becomes the leader. No result of an entry depends on that.

// maxRecentClaims bounds one generation of them.
const maxRecentClaims = 1 << 14

// recentClaims is safe for concurrent use.
type recentClaims struct {
	mu           sync.Mutex
	newer, older map[object.InodeID]struct{}
	missed       bool      // the store has entries that this process has not applied
	since        time.Time // when it applied the first one after those
}

// noteClaimOver records the claim that may cover an inode which a holder's entry reads or stores.
func (s *state) noteClaimOver(r *inodeRec) {
	id := r.MarkedIn
	if r.Claim.Index != 0 {
		id = r.I.ID
	}
	if id != 0 && !s.holder.IsZero() && (len(s.claims) == 0 || s.claims[len(s.claims)-1] != id) {
		s.claims = append(s.claims, id)
	}
}

// note takes in a committed batch.
func (c *recentClaims) note(ids []object.InodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.since.IsZero() {
		c.since = time.Now()
	}
	for _, id := range ids {
		if c.newer == nil || len(c.newer) == maxRecentClaims {
			c.newer, c.older = map[object.InodeID]struct{}{}, c.newer
		}
		c.newer[id] = struct{}{}
	}
}

// skip records that the store has got entries in another way.
func (c *recentClaims) skip() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.missed, c.since = true, time.Time{}
}

// RecentClaims returns the inodes whose claims entries have lately made or used. Most have ended since.
// complete reports whether this process has seen every entry that was applied after a time.
func (m *Machine) RecentClaims(after time.Time) (ids []object.InodeID, complete bool) {
	c := &m.recent
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(c.newer)), maps.Keys(c.older)), !c.missed || !c.since.IsZero() && c.since.Before(after)
}
