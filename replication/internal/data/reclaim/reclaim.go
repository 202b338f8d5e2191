// Package reclaim frees the garbage in the partitions that this node leads. A Collector takes
// replaced extents, inodes without names, released chunks, abandoned staging, idle sessions and the
// disk space of deleted metadata. A Vacuum takes empty implicit directories, and what a partition
// remembers of deleted buckets; see DESIGN.md.
//
// Nothing is reclaimed that a reader or an open file has pinned (package pins), and nothing at all
// while a recovery may have left counts too low (package recount).
package reclaim

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/pins"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Collector runs a node's garbage collection. It is safe for concurrent use.
type Collector struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Disks      *disks.Monitor
	Peers      *peers.Tracker
	Copies     *copies.Store
	Log        *slog.Logger
	Meta       *meta.Stores
	WAL        *wal.Log

	FS              vfs.FS
	LeasePeriod     time.Duration
	MemTable        int64
	MetadataPath    string
	ReclaimInterval time.Duration

	// dropsDue counts the dropped replicas, and dropsDone those whose space has been reclaimed.
	dropsDue, dropsDone atomic.Int64
	reclaimed           atomic.Int64 // Cluster.Uptime at which dropsDone last rose
	// idleSince has the time of Cluster.Awake at which ExpireSessions first found each session idle.
	idleSince map[idleSession]time.Duration
}

const (
	sweepInterval = 10 * time.Second
	reclaimBatch  = 128
	// SessionIdle is how long the tokens of an unused session last. Clients rely on them for half of that.
	SessionIdle = 48 * time.Hour

	// Garbage waits for a fifteenth of a lease period, within these bounds. A mount reports an open
	// file half a second late, and the file may be unlinked by then. The wait also batches garbage
	// into fewer entries, each of which costs an fsync.
	minGrace = 64 * time.Millisecond
	maxGrace = 2 * time.Second
)

// progress is the collector's state for one partition.
type progress struct {
	*txn.Partition
	garbage atomic.Uint64 // no garbage lies below this index
	drafts  draftTracker
}

// Task reclaims a partition's garbage.
func (gc *Collector) Task(part *txn.Partition) jobs.Task {
	p := &progress{Partition: part, drafts: draftTracker{}}
	return jobs.Task{Every: time.Hour, MaxRetry: gc.LeasePeriod, Wake: p.GarbageAdded, Leads: p.IsLed, Blocked: gc.Cluster.WhyNotRecounted,
		OnSuspend: func() { clear(p.drafts) }, Backlog: p.backlog,
		Step: func(ctx context.Context) (time.Duration, error) { return gc.collect(ctx, p) }}
}

func (p *progress) backlog() int64 {
	count, _ := txn.ReadLocal(p.Local(), func(v *namespace.View) (int, error) { // collect reports the errors
		garbage, _ := v.Garbage(p.garbage.Load(), 0, txn.MaxCounted)
		released, err := v.Released(txn.MaxCounted)
		return len(garbage) + len(released), err
	})
	return int64(count)
}

func (gc *Collector) collect(ctx context.Context, p *progress) (next time.Duration, _ error) {
	r := p.IntactLeader()
	if pause := p.Pins.Wait(); pause > 0 || r == nil {
		return max(pause, jobs.Now), jobs.ErrSkipped
	}
	upTo := r.Machine.Applied()
	if wait.Sleep(ctx, min(max(gc.LeasePeriod/15, minGrace), maxGrace)) != nil || p.IntactLeader() != r || p.Pins.Wait() > 0 {
		return jobs.Now, jobs.ErrSkipped
	}
	remaining, err := gc.reclaim(ctx, p, r, upTo)
	if err == nil {
		err = gc.releaseChunks(ctx, p.Partition, r)
	}
	if remaining || gc.Cluster.GCPaused() {
		next = gc.LeasePeriod // nothing signals the end of a pin's lease, or of a GC pause
	}
	return next, err
}

// reclaim reclaims the unpinned garbage up to log index upTo, and reports whether any had to stay.
func (gc *Collector) reclaim(ctx context.Context, p *progress, replica *txn.Replica, upTo uint64) (remaining bool, err error) {
	at, ord, oldest := p.garbage.Load(), uint8(0), uint64(0)
	for {
		seen := replica.Machine.Applied() // the view is at least this recent
		list, err := txn.ReadLocal(replica, func(v *namespace.View) ([]namespace.Garbage, error) { return v.Garbage(at, ord, reclaimBatch) })
		list = slices.DeleteFunc(list, func(g namespace.Garbage) bool { return g.At > upTo })
		if err == nil && len(list) == 0 {
			if remaining {
				at = oldest
			}
			p.garbage.Store(at)
		}
		if err != nil || len(list) == 0 {
			return remaining, err
		}
		last := list[len(list)-1]
		at, ord = last.At, last.Ord
		if ord++; ord == 0 {
			at++
		}
		first, skipped, err := gc.reclaimList(ctx, p, replica, list, seen)
		if skipped && !remaining {
			remaining, oldest = true, first
		}
		if err != nil {
			return remaining, err
		}
	}
}

// reclaimList reclaims the unpinned items of a list that was read at index seen. If it skips any,
// first is a lower bound on their indexes.
func (gc *Collector) reclaimList(ctx context.Context, p *progress, replica *txn.Replica, list []namespace.Garbage, seen uint64) (first uint64, skipped bool, err error) {
	items, inos := make([]pins.Item, len(list)), make([]object.InodeID, len(list))
	for i, g := range list {
		items[i], inos[i] = pins.Item{Inode: g.Inode, At: g.At, Whole: g.Whole}, g.Inode
	}
	free, err := p.Pins.Free(ctx, items)
	if err != nil {
		return list[0].At, true, err
	}
	// The entry would spare them too, but be repeated in vain for a day.
	parked, err := txn.ReadLocal(replica, func(v *namespace.View) (map[object.InodeID][]namespace.Parked, error) { return v.ParkedOf(inos) })
	if err != nil {
		return list[0].At, true, err
	}
	cmd, now := &namespace.Reclaim{Seen: seen}, absence.Now(gc.Cluster, gc.LeasePeriod)
	if !absence.IsAllowed(gc.Cluster) { // a draft lasts for an hour of this leader's time
		now.Limit, now.Date = now.Grace(), time.Time{}
	}
	for i, g := range list {
		if isParked := g.Whole && parked[g.Inode] != nil; free[i] && !isParked && !p.drafts.isActive(g, now) {
			cmd.Items = append(cmd.Items, g)
		} else if !skipped {
			first, skipped = g.At, true
		}
	}
	simhook.Stall(ctx, simhook.StallBeforeReclaim, time.Second)
	partial, err := gc.ReclaimItems(ctx, p.Partition, cmd)
	if partial {
		first, skipped = list[0].At, true
	}
	return first, skipped, err
}

// ReclaimItems proposes cmd until all its items are processed. skipped reports that some inodes
// were referenced again meanwhile and had to stay.
func (gc *Collector) ReclaimItems(ctx context.Context, p *txn.Partition, cmd *namespace.Reclaim) (skipped bool, err error) {
	for done := len(cmd.Items) == 0; !done; {
		r, err := gc.Coord.Apply(ctx, p.ID, &namespace.Command{Reclaim: cmd})
		if err != nil {
			return skipped, err
		}
		done, skipped = r.Done, skipped || r.Partial
	}
	return skipped, nil
}

// releaseChunks deletes the files of released chunks, and then their records.
func (gc *Collector) releaseChunks(ctx context.Context, p *txn.Partition, replica *txn.Replica) error {
	for !gc.Cluster.GCPaused() {
		refs, err := txn.ReadLocal(replica, func(v *namespace.View) ([]namespace.ChunkRef, error) { return v.Released(reclaimBatch) })
		if err != nil || len(refs) == 0 {
			return err
		}
		if err := replica.Machine.Damage(); err != nil { // a damaged store decides nothing for others
			return err
		}
		if err := gc.deleteReleased(ctx, refs); err != nil {
			return err
		}
		ids := make([]object.ChunkID, len(refs))
		for i, r := range refs {
			ids[i] = r.ID
		}
		if _, err := gc.Coord.Apply(ctx, p.ID,
			&namespace.Command{Released: &namespace.Released{Chunks: ids}}); err != nil {
			return err
		}
	}
	return nil
}

// deleteReleased deletes chunks on their replica nodes. It uses only the IDs and schemes of refs.
func (gc *Collector) deleteReleased(ctx context.Context, refs []namespace.ChunkRef) error {
	byScheme := map[object.Scheme][]object.ChunkID{}
	for _, r := range refs {
		byScheme[r.Scheme] = append(byScheme[r.Scheme], r.ID)
	}
	for scheme, ids := range byScheme {
		if err := gc.Copies.DeleteAll(ctx, copies.SchemeOf(scheme), ids); err != nil {
			return err
		}
	}
	return nil
}

// draftTracker records when the leader first saw each draft's current version, by its AwakeClock.
type draftTracker map[object.InodeID]draftState

type draftState struct {
	version uint64
	since   time.Duration
}

// isActive reports whether g is a draft whose writer may yet return.
func (d draftTracker) isActive(g namespace.Garbage, now absence.Timer) bool {
	if !g.Whole {
		return false
	}
	if g.Draft == 0 {
		delete(d, g.Inode)
		return false
	}
	if d[g.Inode].version != g.Draft {
		d[g.Inode] = draftState{g.Draft, now.Awake}
	}
	if !now.IsOver(d[g.Inode].since, g.Written) {
		return true
	}
	delete(d, g.Inode)
	return false
}
