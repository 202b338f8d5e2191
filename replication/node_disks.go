package replication

import (
	"context"
	"path/filepath"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

type (
	// Disk describes one data disk of a node.
	Disk = types.Disk
	// DiskChange adds, drains, removes or replaces a disk.
	DiskChange = disks.Change
)

// FailedDisks counts this node's data disks that have failed or are missing. It does not block.
func (n *Node) FailedDisks() int { return types.FailedDisks(n.diskSet.List()) }

// warnOfLoneDisks logs the risk of several disks without other nodes. A node that has just founded
// a cluster for others to join has had no time to get any.
func (n *Node) warnOfLoneDisks() {
	expectsOthers := n.dir.Unused && !n.cluster.Standalone
	if warning := types.LoneDisksWarning(n.diskSet.List()); warning != "" && n.cluster.Alone() && !expectsOthers {
		n.log.Warn(warning)
	}
}

// RecordedDisks lists the disks that the node with cfg.MetadataPath last saw. It may be running.
func RecordedDisks(cfg Config) ([]Disk, error) { return disks.Recorded(cfg.dir()) }

// ChangeDisks has the node with cfg.MetadataPath change its disks, and waits for that. If the node
// is stopped, pending is true and its next start makes the change.
func ChangeDisks(ctx context.Context, cfg Config, change DiskChange) (pending bool, err error) {
	cfg.StoragePaths = nil
	return disks.Apply(ctx, cfg.dir(), change)
}

// onDisksChanged has what a change cost or brought back repaired, dropped and audited.
func (n *Node) onDisksChanged(lost bool) {
	if lost {
		n.repair.OnLoss()
	}
	n.repair.Reconsider(true)
	n.orphans.Wake.Notify()
	n.disks.Remeasure.Notify()
}

// balanceTask stops during a GC pause, because an operator may be copying one disk after the other.
func (n *Node) balanceTask() jobs.Task {
	every := simhook.Size(simhook.BalanceEvery, time.Minute)
	return jobs.Task{First: every, Every: every, Blocked: n.cluster.WhyGCPaused, Backlog: n.chunks.Imbalance,
		Run: func(ctx context.Context) error {
			metadata, err := n.cfg.FS.Usage(disks.OpRead, n.cfg.MetadataPath)
			if err == nil && jobs.Requested(ctx) { // a disk that was just added has not been measured
				err = n.chunks.Measure(ctx)
			}
			if err != nil {
				return err
			}
			n.chunks.KeepFree(metadata.Device, n.metadataHeadroom()+int64(metadata.TotalBytes/disks.NearlyFullDivisor))
			return n.chunks.Balance(ctx, func(ctx context.Context, bytes int64) error {
				if n.cluster.GCPaused() {
					return jobs.ErrSkipped
				}
				return n.content.RewritePacer.Wait(ctx, bytes)
			})
		}}
}

// chunkCacheName is the directory in the metadata path from which the chunk store serves its lookups.
const chunkCacheName = "chunk-index"

// metadataHeadroom is the free space of the metadata disk that caches and moves leave alone. It is
// twice the reserve, so that they yield before the node refuses data.
func (n *Node) metadataHeadroom() int64 { return 2 * max(n.cfg.MetadataReserve, disks.MinFree) }

func (n *Node) enableChunkCache() {
	n.chunks.EnableCache(filepath.Join(n.cfg.MetadataPath, chunkCacheName), n.metadataHeadroom())
}

// diskID returns the ID of the disk in one of the chunk store's directories, or "".
func (n *Node) diskID(dir string) string {
	path, _ := filepath.Abs(dir) // or else no disk matches
	for _, d := range n.diskSet.List() {
		if d.Path == path {
			return d.ID
		}
	}
	return ""
}
