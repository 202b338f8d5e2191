package chunks

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
)

// See "Rates" in replication/internal/copies/DESIGN.md.

const (
	// pacingInterval is how often a node that has work looks at the clients' load.
	pacingInterval = time.Second
	// speedMemory is the time over which the speed is averaged.
	speedMemory = 20 * time.Second
	// disksPerShare is the number of disks that one share of fetchers keeps busy.
	disksPerShare = 4
)

// boostFor returns the factor on the base rate for a mean number of requests in flight at a node.
// Repairs that slow the clients down raise that number, and so lower their own rate.
func boostFor(busy float64) int64 {
	switch {
	case busy >= 1.0/4:
		return 1
	case busy >= 1.0/8:
		return 2
	case busy >= 1.0/16:
		return 4
	case busy >= 1.0/64:
		return 8
	}
	return 16
}

// pacing chooses the rate of repairs and moves, and measures their speed.
type pacing struct {
	working atomic.Int64 // chunks that are being fetched or dropped, or wait for a pacer
	fetched atomic.Int64 // bytes stored here since the last interval
	speed   atomic.Int64 // bytes per second; 0 without work
	wanted  atomic.Int64 // the intervals for which Boost keeps the survey going

	mu    sync.Mutex // guards what follows
	fixed int64      // the cluster's rate, or 0
	boost int64      // the factor that the clients' load allows, or 0 without work
	// scrubNeeds is the rate at which the running scrub ends within its period, or 0 if none runs.
	scrubNeeds int64
	repairing  bool // this node or the cluster has chunks to fetch, which the scrub must not slow down
}

// Boost returns the factor on the base rate of other background work (jobs.Runner.Boost). It is 1
// until the clients' load has been surveyed.
func (mgr *Manager) Boost() int64 {
	mgr.pacing.wanted.Store(2)
	mgr.pacing.mu.Lock()
	defer mgr.pacing.mu.Unlock()
	return max(mgr.pacing.boost, 1)
}

// factor returns the boost that is in force. The caller holds pacing.mu.
func (mgr *Manager) factor() int64 {
	if mgr.pacing.fixed != 0 || !mgr.Adaptive {
		return 1
	}
	return max(mgr.pacing.boost, 1)
}

// fetchers returns how many chunks to work on at a time. Small chunks are bound by that, not by the rate.
func (mgr *Manager) fetchers() int {
	shares := max(len(mgr.Store.DiskSizes())/disksPerShare, 1)
	mgr.pacing.mu.Lock()
	defer mgr.pacing.mu.Unlock()
	return Fetchers * int(min(mgr.factor(), 4)) * shares
}

// SetRates applies the cluster's repair rate, or this node's own if none is set. Raft snapshots
// follow only the cluster's setting, down to minSnapshotRate: they are small compared with the
// chunks, and needed first.
func (mgr *Manager) SetRates(s *control.State) {
	mgr.changePacing(func(p *pacing) { p.fixed = s.Settings.RepairRate })
	snapshots := s.Settings.RepairRate // 0 selects the transport's default
	if snapshots > 0 {
		snapshots = max(snapshots, minSnapshotRate)
	}
	mgr.Cluster.Net.SetSnapshotRate(snapshots)
}

func (mgr *Manager) changePacing(change func(*pacing)) {
	mgr.pacing.mu.Lock()
	defer mgr.pacing.mu.Unlock()
	change(&mgr.pacing)
	m, base := &mgr.Moves, cmp.Or(mgr.pacing.fixed, mgr.RepairRate)
	rate := base * mgr.factor()
	m.Fetch.SetRate(rate)
	m.Repair.SetRate(rate)
	m.Read.SetRate(ReadFactor * rate)
	scrub := max(base/ScrubRateDivisor, mgr.pacing.scrubNeeds)
	if mgr.pacing.scrubNeeds > 0 && !mgr.pacing.repairing {
		scrub *= mgr.factor()
	}
	m.Scrub.SetRate(scrub)
	mgr.Copies.SetRepairRate(rate)
}

// RunPacing follows the clients' load while this node has work that adapts to it, until it closes.
func (mgr *Manager) RunPacing() {
	p := &mgr.pacing
	var bytes, seconds float64 // of the recent intervals with work, fading
	last, repaired := time.Now(), int64(0)
	mgr.Background.Every(pacingInterval, func() {
		fetched, passed, before := p.fetched.Swap(0), time.Since(last), repaired
		last, repaired = time.Now(), mgr.Copies.Stats().Repaired
		wanted := p.wanted.Add(-1) >= 0 || mgr.Moves.counts.scrubbing.Load() > 0
		idle := fetched == 0 && repaired == before && p.working.Load() == 0 && !mgr.awaitsGroups()
		if idle {
			bytes, seconds = 0, 0
			p.speed.Store(0)
			if !wanted {
				mgr.changePacing(func(p *pacing) { p.boost = 0 })
				return
			}
		}
		if fade := max(1-passed.Seconds()/speedMemory.Seconds(), 0); bytes > 0 || fetched > 0 {
			bytes, seconds = bytes*fade+float64(fetched), seconds*fade+passed.Seconds()
			p.speed.Store(int64(bytes / seconds))
		}
		busy, groupBytes := mgr.Survey()
		mgr.Moves.counts.backlog.meanGroup.Store(groupBytes)
		repairing := !idle || mgr.Status().MovingGroups > 0
		mgr.changePacing(func(p *pacing) { p.boost, p.repairing = boostFor(busy), repairing })
	})
}

// awaitsGroups reports whether the plan moves a chunk group to this node.
func (mgr *Manager) awaitsGroups() bool {
	s, self := mgr.Cluster.State(), control.NodeID(mgr.Cluster.NodeID)
	for i := 0; s != nil && i < len(s.Layouts); i++ {
		for j, planned := range s.Layouts[i].Target {
			for k, id := range planned {
				if id == self && s.Layouts[i].Groups[j].Holders[k] != self {
					return true
				}
			}
		}
	}
	return false
}
