package replication

import (
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/gc"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// startLoops starts the background work of all subsystems, except for that of startServing.
func (n *Node) startLoops() {
	n.recount.Start()
	n.adopting.Lock()
	n.startPartitionLoops()
	n.adopting.Unlock()
	n.background.Go(n.gc.RunSweeper)
	n.background.Go(n.gc.CompactLogs)
	n.background.Go(n.runJanitor)
	n.background.Go(n.watchDisks)
	n.background.Go(n.disks.WatchReserve)
	n.background.Go(n.disks.WatchNearlyFull)
	n.background.Go(n.disks.WatchStored)
	n.background.Go(n.peers.Run)
	n.background.Go(n.users.KeepFresh)
	n.background.Go(n.watchControlLeader)
	n.background.Go(n.admin.RunLeadershipShedding)
	n.background.Go(n.orphans.Run)
	n.background.Go(n.vacuum.Run)
	n.background.Go(n.gc.RunMetadataScrub)
	n.background.Go(n.repair.RunRepair)
	n.background.Go(n.repair.RunScrub)
	n.background.Go(n.repair.RunCompare)
	n.background.Go(n.repair.RunDrop)
	n.background.Go(n.repair.RunPacing)
	n.background.Go(n.growth.RunRetirement)
	n.background.Go(n.compactPacks)
	n.background.Go(n.labels.Run)
	n.background.Go(n.rename.WatchRecord)
	n.background.Go(n.paths.ExpireDependents)
	n.background.Go(n.splitter.Run)
	n.background.Go(n.rewriter.RunWalks)
	n.background.Go(n.rewriter.RunReencoding)
	n.background.Go(n.rewriter.RunCleaner)
	n.background.Go(n.snapshots.RunSurveys)
	n.background.Go(n.snapshots.RunReconciler)
	n.background.Go(n.gc.RunMetadataGC)
	n.background.Go(n.events.RunFeeds)
	n.background.Go(n.delegations.RunSweeper)
	n.background.Go(n.quota.RunSweeper)
	n.background.Go(n.secrets.Watch)
	n.background.Go(n.locks.ExpireLeases)
	n.background.Go(n.locks.DetectDeadlocks)
	n.background.Go(func() { n.copies.Run(n.background.Context()) })
	n.background.Go(func() { n.pins.Run(n.background.Context()) })
	n.upgrade.Start()
}

// startServing starts the time in which clients must renew their leases, and the work that copies trees
// as clients see them.
func (n *Node) startServing() {
	n.cluster.Awake.Start()
	n.background.Go(func() { n.background.Every(n.cluster.Awake.Tick, func() { n.cluster.Awake.Now() }) })
	n.background.Go(n.snapshots.RunSchedules)
	n.background.Go(n.mirrors.Run)
	n.ready.Store(true)
}

// startPartitionLoops starts the background work of the partitions that have none yet. The caller
// holds n.adopting.
func (n *Node) startPartitionLoops() {
	for _, p := range n.coord.Partitions()[n.looping:] {
		n.background.Go(func() { n.gc.Collect(p) })
		n.background.Go(func() { n.outbox.Deliver(p) })
		n.background.Go(func() { n.outbox.Debounce(p) })
		n.looping++
	}
}

// resumeReclaiming wakes the work that has waited for the recount.
func (n *Node) resumeReclaiming() {
	for _, p := range n.coord.Partitions() {
		p.WakeGC()
	}
	n.snapshots.Wake(0)
	n.orphans.Wake.Notify()
	n.repair.Reconsider()
}

// watchLog fails every local replica when the WAL can no longer be written.
func (n *Node) watchLog() {
	select {
	case <-n.background.Context().Done():
	case <-n.wal.Failed():
		n.log.Error("the write-ahead log failed: this node has stopped serving; check the disk and restart it", "err", n.wal.Err())
		_ = n.host.AbortStart(object.Errorf(object.KindUnavailable, "the write-ahead log failed: check the disk, then restart: %w", n.wal.Err()))
		for _, p := range n.coord.Partitions() {
			if r := p.Local(); r != nil {
				r.Group.Fail(n.wal.Err())
			}
		}
	}
}

const (
	// compactEvery is how often the packs are checked for dead space, which reads no pack.
	compactEvery = time.Second
	compactRetry = 10 * time.Second
)

// compactPacks rewrites packs with much dead space, at the rate that all rewriting shares.
func (n *Node) compactPacks() {
	n.background.Every(compactEvery, func() {
		if n.cluster.GCPaused() { // somebody may be copying the packs
			return
		}
		ctx := n.background.Context()
		if err := n.chunks.Compact(ctx, n.content.RewritePacer.Wait); err != nil {
			n.background.LogFailure("compacting packs", err)
			_ = wait.Sleep(ctx, compactRetry) // it fails only when the node closes
		}
	})
}

// janitorEvery is how often abandoned sessions, webhooks, quotas and multipart uploads are removed.
const janitorEvery = time.Minute

// runJanitor removes what no client will come back for. That may take long, so it is apart from the
// sweeper, for which requests may be waiting.
func (n *Node) runJanitor() {
	n.background.LogFailure("aborting abandoned multipart uploads", n.multipart.AbortAbandoned())
	n.background.Every(janitorEvery, func() {
		n.gc.ExpireSessions(gc.SessionGrace())
		n.buckets.DropEndedWebhooks(n.cluster.Now())
		n.background.LogFailure("aborting abandoned multipart uploads", n.multipart.AbortAbandoned())
		n.background.LogFailure("removing the quotas of deleted buckets", n.buckets.ReleaseQuotas())
	})
}
