package delegations

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// bucketSettings are the settings of a bucket that a holder acts on.
type bucketSettings struct {
	quota                                        control.Quota
	everVersioned, versioned, encrypted, webhook bool
}

func settingsOf(s *control.State, bucket object.InodeID) (b bucketSettings) {
	if s != nil {
		v := s.Versioning(bucket)
		b = bucketSettings{everVersioned: v != nil, versioned: v != nil && v.Enabled(), encrypted: s.Encrypts(bucket),
			webhook: s.Webhook(bucket) != nil}
		b.quota, _ = s.Quota(bucket)
	}
	return b
}

// grantedSettings has the settings under which a holder was granted directories, by bucket.
type grantedSettings struct {
	buckets map[object.InodeID]bucketSettings
	heldIn  *control.State // the last state that had them all
}

// add records a bucket's settings in a state, unless it has earlier ones.
func (g *grantedSettings) add(s *control.State, bucket object.InodeID) {
	if _, ok := g.buckets[bucket]; !ok {
		if g.buckets == nil {
			g.buckets = map[object.InodeID]bucketSettings{}
		}
		g.buckets[bucket], g.heldIn = settingsOf(s, bucket), nil
	}
}

// holdIn reports whether a state has the same settings for these buckets.
func (g *grantedSettings) holdIn(s *control.State) bool {
	if s == g.heldIn {
		return true
	}
	for bucket, granted := range g.buckets {
		if settingsOf(s, bucket) != granted {
			return false
		}
	}
	g.heldIn = s
	return true
}

// HasOutdatedHolders reports whether a holder has a lease under other settings than this node has adopted. No
// renewal extends such a lease.
func (svc *Service) HasOutdatedHolders() bool {
	t := svc.table
	t.mu.Lock()
	defer t.mu.Unlock()
	state, now := svc.Cluster.State(), time.Now()
	for _, h := range t.holders {
		if h.hasLease(now) && !h.settings.holdIn(state) {
			return true
		}
	}
	return false
}

func (svc *Service) noteAnnounced(epoch uint64) {
	for known := svc.announced.Load(); known < epoch && !svc.announced.CompareAndSwap(known, epoch); {
		known = svc.announced.Load()
	}
}

// lacksSettings reports whether this node has yet to adopt an announced change, and so cannot tell which
// holders are outdated.
func (svc *Service) lacksSettings() bool {
	s := svc.Cluster.State()
	return s != nil && s.Epoch < svc.announced.Load()
}
