package replication

import (
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// newMachine returns the state machine of a replica that is about to be opened. Its callbacks wake
// the subsystems that act on applied entries.
func (n *Node) newMachine(p *txn.Partition) *access.Machine {
	keys, bytes := n.meta.MaxTxn()
	store := n.meta.Partition(p.ID)
	n.events.Start(p.ID, store.Applied())
	o := namespace.Options{Partition: p.ID, Store: store, MaxKeys: keys, MaxBytes: bytes, Logger: n.log,
		OnApply: func(events []namespace.Event, garbage bool) {
			n.events.Publish(p.ID, events)
			n.splitter.Observe(p.ID, events)
			if garbage {
				p.WakeGC()
			}
			if n.cfg.hooks.Applied != nil {
				n.cfg.hooks.Applied(p.ID)
			}
		},
		OnStray: p.WakeRewriter, OnUnlock: n.locks.OnUnlock, OnNotice: p.NoticeAdded.Notify}
	p.WakeRewriter() // work may be left from the last run
	if p.ID == object.Control {
		o.OnControl, o.OnCatalog = n.cluster.NotifyChanged, n.snapshots.Wake
		o.OnMirror = func(replaced []object.InodeID) {
			n.mirrors.Wake()
			for _, bucket := range replaced {
				n.events.GapIn(bucket, p.ID, store.Applied())
			}
		}
	}
	return access.NewMachine(o)
}

// onLeader runs when this node gains or loses a partition's leadership. A new leader reclaims
// nothing for a while, because only its predecessor may know what other nodes have pinned.
func (n *Node) onLeader(p *txn.Partition, leads bool, term uint64) {
	if leads {
		p.Pins.Lead(term)
		n.snapshots.Wake(0)
	}
	p.WakeGC()
	p.NoticeAdded.Notify()
	n.mirrors.Wake()
	n.locks.OnLeaderChange(p.ID)
	n.steward.Wake()
}

// onRestore runs when a replica's state was replaced by a snapshot from its leader.
func (n *Node) onRestore(p *txn.Partition, applied uint64) {
	n.events.Gap(p.ID, applied)
	p.WakeGC()
	p.NoticeAdded.Notify()
	p.WakeRewriter()
	if p.ID == object.Control {
		n.cluster.NotifyChanged()
		n.mirrors.Wake()
	}
}

// usesLeases reports whether reads may rely on leader leases.
func (n *Node) usesLeases() bool {
	return !n.cfg.NoLeaderLeases && n.cluster.Uses(formats.Baseline)
}
