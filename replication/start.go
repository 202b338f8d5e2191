package replication

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// startLoops starts the background work of all subsystems.
func (n *Node) startLoops() {
	for _, p := range n.coord.Partitions {
		n.background.Go(func() { n.gc.Collect(p) })
		n.background.Go(func() { n.outbox.Deliver(p) })
		n.background.Go(func() { n.outbox.Debounce(p) })
	}
	n.background.Go(n.gc.RunSweeper)
	n.background.Go(n.gc.CompactLogs)
	n.background.Go(n.runJanitor)
	n.background.Go(n.disks.WatchReserve)
	n.background.Go(n.disks.WatchNearlyFull)
	n.background.Go(n.peers.Run)
	n.background.Go(n.watchControlLeader)
	n.background.Go(n.admin.RunLeadershipShedding)
	n.background.Go(n.orphans.Run)
	n.background.Go(n.gc.RunMetadataScrub)
	n.background.Go(n.repair.RunRepair)
	n.background.Go(n.repair.RunScrub)
	n.background.Go(n.repair.RunCompare)
	n.background.Go(n.repair.RunDrop)
	n.background.Go(n.rewriter.RunWalks)
	n.background.Go(n.rewriter.RunReencoding)
	n.background.Go(n.rewriter.RunCleaner)
	n.background.Go(n.gc.RunMetadataGC)
	n.background.Go(n.events.RunFeeds)
	n.background.Go(n.secrets.Watch)
	n.background.Go(n.locks.ExpireLeases)
	n.background.Go(n.locks.DetectDeadlocks)
	n.background.Go(func() { n.copies.Run(n.background.Context()) })
	n.background.Go(func() { n.pins.Run(n.background.Context()) })
}

// watchLog fails every partition when the log cannot be written any more.
func (n *Node) watchLog() {
	select {
	case <-n.background.Context().Done():
	case <-n.wal.Failed():
		n.log.Error("the write-ahead log failed: this node serves no longer; check the disk and restart it", "err", n.wal.Err())
		_ = n.host.AbortStart(object.Errorf(object.KindUnavailable, "the write-ahead log failed: check the disk, then restart: %w", n.wal.Err()))
		for _, p := range n.coord.Partitions {
			if r := p.Local(); r != nil {
				r.Group.Fail(n.wal.Err())
			}
		}
	}
}

// newMachine makes the state machine of a replica that is about to be opened.
func (n *Node) newMachine(p *coord.Partition) *access.Machine {
	keys, bytes := n.meta.MaxTxn()
	store := n.meta.Partition(p.ID)
	n.events.Start(p.ID, store.Applied())
	o := namespace.Options{Partition: p.ID, Store: store, MaxKeys: keys, MaxBytes: bytes, Logger: n.log,
		OnApply: func(events []namespace.Event, garbage bool) {
			n.events.Publish(p.ID, events)
			if garbage {
				p.WakeGC()
			}
		},
		OnStray: p.WakeRewriter, OnUnlock: n.locks.OnUnlock, OnNotice: func() { p.NoticeAdded.Notify() }}
	p.WakeRewriter() // what was there before
	if p.ID == object.Control {
		o.OnControl = n.cluster.NotifyChanged
	}
	return access.NewMachine(o)
}

// onLeader hears that this node leads a partition, or no more. What others need may be
// known to who led before alone, so nothing is reclaimed for a while.
func (n *Node) onLeader(p *coord.Partition, leads bool, term uint64) {
	if leads {
		p.Pins.Lead(term)
	}
	p.WakeGC()
	p.NoticeAdded.Notify()
	n.locks.OnLeaderChange(p.ID)
	n.steward.Wake()
}

// onRestore hears that a replica's state was replaced by its leader's.
func (n *Node) onRestore(p *coord.Partition, applied uint64) {
	n.events.Gap(p.ID, applied)
	p.WakeGC()
	p.NoticeAdded.Notify()
	p.WakeRewriter()
	if p.ID == object.Control {
		n.cluster.NotifyChanged()
	}
}

// janitorEvery is how often abandoned sessions, webhooks and multipart uploads are removed.
const janitorEvery = time.Minute

// runJanitor removes what no client will come back for. That may take long, so it is apart from the
// sweeper, for which requests may be waiting.
func (n *Node) runJanitor() {
	n.background.LogFailure("aborting abandoned multipart uploads", n.multipart.AbortAbandoned())
	n.background.Every(janitorEvery, func() {
		n.gc.ExpireSessions()
		n.buckets.DropEndedWebhooks(n.cluster.Now())
		n.background.LogFailure("aborting abandoned multipart uploads", n.multipart.AbortAbandoned())
	})
}
