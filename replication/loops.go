package replication

import (
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// startMembership starts what a cluster needs to report its state and to replace a dead node. It works in
// the formats of every release.
func (n *Node) startMembership() {
	n.background.Go(n.peers.Run)
	n.background.Go(n.users.KeepFresh)
	n.background.Go(n.watchControlLeader)
	n.background.Go(n.watchReplicas)
	n.background.Go(n.admin.RunLeadershipShedding)
	n.background.Go(n.repair.RunPacing)
	n.background.Go(func() { n.copies.Run(n.background.Context()) })
	n.jobs.Start(n.background.Context(), n.membershipJobs()...)
}

// startLoops starts the other jobs, except for the tasks of startServing, and the loops of leases and recalls.
func (n *Node) startLoops() {
	n.background.Go(n.events.RunFeeds)
	n.background.Go(n.delegations.RunSweeper)
	n.background.Go(n.locks.ExpireLeases)
	n.background.Go(n.locks.ContestForWaiters)
	n.background.Go(n.locks.DetectDeadlocks)
	n.background.Go(n.openFiles.Run)
	n.background.Go(func() { n.pins.Run(n.background.Context()) })
	n.jobs.Start(n.background.Context(), n.jobTable()...)
	n.adopting.Lock()
	defer n.adopting.Unlock()
	n.startPartitionTasks()
}

// startServing starts the time in which clients must renew their leases, and the work that copies trees
// as clients see them.
func (n *Node) startServing() {
	n.cluster.Awake.Start()
	n.background.Go(func() { n.background.Every(n.cluster.Awake.Tick, func() { n.cluster.Awake.Now() }) })
	n.startTask(jobs.Check, n.checker.Task())
	n.startTask(jobs.Schedules, n.snapshots.ScheduleTask())
	n.startTask(jobs.MirrorRoles, n.mirrors.Task())
	n.ready.Store(true)
}

// startPartitionTasks starts the tasks of the partitions that have none yet. The caller holds n.adopting.
func (n *Node) startPartitionTasks() {
	for _, p := range n.coord.Partitions()[n.looping:] {
		n.startTask(jobs.Garbage, n.gc.Task(p))
		n.startTask(jobs.Webhooks, n.outbox.DeliverTask(p))
		n.startTask(jobs.WebhookQueues, n.outbox.DebounceTask(p))
		n.startTask(jobs.WebhookQueues, n.outbox.TrimTask(p))
		n.looping++
	}
}

func (n *Node) startTask(job string, t jobs.Task) {
	n.background.Go(func() { n.jobs.Work(n.background.Context(), job, t) })
}

// resumeReclaiming wakes the work that has waited for the recount, or for this node to rejoin its
// cluster after a recovery.
func (n *Node) resumeReclaiming(rejoined bool) {
	for _, p := range n.coord.Partitions() {
		p.WakeGC()
	}
	n.snapshots.Wake(0)
	n.orphans.Wake.Notify()
	n.repair.Reconsider(rejoined)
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
