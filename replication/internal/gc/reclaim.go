// Package gc reclaims garbage in the partitions that this node leads: replaced extents, inodes
// without names, released chunks, abandoned staging and idle sessions. It also frees the disk
// space of deleted metadata.
//
// Nothing is reclaimed that a reader or an open file has pinned (package pins).
package gc

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/diskspace"
	"github.com/skshohagmiah/bucketdb/replication/internal/peers"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/pins"
	"github.com/skshohagmiah/bucketdb/replication/wal"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Collector is safe for concurrent use.
type Collector struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Disks      *diskspace.Monitor
	Peers      *peers.Tracker
	Copies     *copies.Store
	Log        *slog.Logger
	Meta       *meta.DB
	WAL        *wal.Log

	FS           vfs.FS
	LeasePeriod  time.Duration
	MemTable     int64
	MetadataPath string
	ReclaimEvery time.Duration
}

// What a leader does on its own: it settles transactions that nobody drives,
// reclaims garbage that no lease needs, has released chunks dropped, ends idle
// sessions, compacts its log, and audits chunks that no entry names.

const (
	sweepEvery   = 10 * time.Second
	reclaimBatch = 128
	SessionIdle  = 24 * time.Hour

	// Garbage is left for a fifteenth of a lease, within these bounds: a mount tells of an open file half a second late, and
	// it may have lost its name by then. What came together meanwhile shares an entry, too: each costs an fsync.
	reclaimSoonest = 64 * time.Millisecond
	reclaimGrace   = 2 * time.Second
)

// progress is what the collector remembers of one partition.
type progress struct {
	*coord.Partition
	garbage uint64 // no garbage lies below this index
	drafts  drafts
}

// Collect works on a partition's garbage whenever there may be some.
func (gc *Collector) Collect(part *coord.Partition) {
	p := &progress{Partition: part, drafts: drafts{}}
	p.WakeGC() // what was there before the start
	retry := time.NewTimer(time.Hour)
	defer retry.Stop()
	for {
		select {
		case <-gc.Background.Context().Done():
			return
		case <-p.GarbageAdded:
		case <-retry.C:
		}
		r := p.Led()
		if r == nil {
			clear(p.drafts)
			continue // who leads does it
		}
		if wait := p.Pins.Wait(); wait > 0 {
			retry.Reset(wait)
			continue
		}
		upTo := r.Machine.Applied()
		if !gc.Background.Sleep(min(max(gc.LeasePeriod/15, reclaimSoonest), reclaimGrace)) {
			return
		}
		if p.Led() != r || p.Pins.Wait() > 0 {
			p.WakeGC()
			continue
		}
		left, err := gc.reclaim(p, r, upTo)
		if err == nil {
			err = gc.release(part, r)
		}
		gc.Background.LogFailure("reclaiming", err)
		left = left || gc.Cluster.GCPaused()
		if left || err != nil {
			retry.Reset(gc.LeasePeriod) // a hold that ran out says nothing
		}
	}
}

// reclaim proposes what nobody needs of the garbage up to an index; left: something had to stay.
func (gc *Collector) reclaim(p *progress, here *coord.Replica, upTo uint64) (left bool, err error) {
	at, ord, low := p.garbage, uint8(0), uint64(0)
	for {
		seen := here.Machine.Applied() // the view shows at least this
		v, err := here.Machine.Local()
		if err != nil {
			return left, err
		}
		list, err := v.Garbage(at, ord, reclaimBatch)
		v.Close()
		list = slices.DeleteFunc(list, func(g namespace.Garbage) bool { return g.At > upTo })
		if err == nil && len(list) == 0 {
			p.garbage = at
			if left {
				p.garbage = low
			}
		}
		if err != nil || len(list) == 0 {
			return left, err
		}
		last := list[len(list)-1]
		at, ord = last.At, last.Ord
		if ord++; ord == 0 {
			at++
		}
		first, some, err := gc.reclaimList(p, list, seen)
		if some && !left {
			left, low = true, first
		}
		if err != nil {
			return left, err
		}
	}
}

// reclaimList proposes what nobody needs of a list that was found in the state
// at seen. some: a piece had to stay, the oldest maybe since first.
func (gc *Collector) reclaimList(p *progress, list []namespace.Garbage, seen uint64) (first uint64, some bool, err error) {
	items := make([]pins.Item, len(list))
	for i, g := range list {
		items[i] = pins.Item{Inode: g.Inode, At: g.At, Whole: g.Whole}
	}
	free, err := p.Pins.Free(gc.Background.Context(), items)
	if err != nil {
		return list[0].At, true, err
	}
	cmd := &namespace.Reclaim{Seen: seen}
	for i, g := range list {
		if free[i] && !p.drafts.spares(g, DraftLeases*gc.LeasePeriod) {
			cmd.Items = append(cmd.Items, g)
		} else if !some {
			first, some = g.At, true
		}
	}
	spared, err := gc.ReclaimItems(p.Partition, cmd)
	if spared {
		first, some = list[0].At, true
	}
	return first, some, err
}

// ReclaimItems proposes until nothing is left of the items; spared: but inodes
// that were kept meanwhile.
func (gc *Collector) ReclaimItems(p *coord.Partition, cmd *namespace.Reclaim) (spared bool, err error) {
	for done := len(cmd.Items) == 0; !done; {
		r, err := gc.Coord.Apply(gc.Background.Context(), p.ID, &namespace.Command{Reclaim: cmd})
		if err != nil {
			return spared, err
		}
		done, spared = r.Done, spared || r.Partial
	}
	return spared, nil
}

// release has the files of released chunks dropped, then forgets them.
func (gc *Collector) release(p *coord.Partition, here *coord.Replica) error {
	for !gc.Cluster.GCPaused() {
		v, err := here.Machine.Local()
		if err != nil {
			return err
		}
		refs, err := v.Released(reclaimBatch)
		v.Close()
		if err != nil || len(refs) == 0 {
			return err
		}
		if err := gc.deleteReleased(gc.Background.Context(), refs); err != nil {
			return err
		}
		ids := make([]object.ChunkID, len(refs))
		for i, r := range refs {
			ids[i] = r.ID
		}
		if _, err := gc.Coord.Apply(gc.Background.Context(), p.ID, &namespace.Command{Released: &namespace.Released{Chunks: ids}}); err != nil {
			return err
		}
	}
	return nil
}

// deleteReleased has the holders of chunks drop them; of refs, ids and schemes count.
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

// DraftLeases is for how many lease periods a draft is kept that nobody writes: an hour by default.
const DraftLeases = 120

// drafts is since when a leader has seen each draft of a partition as it is: by its own clock, which no other has to agree with.
type drafts map[object.InodeID]draftSeen

type draftSeen struct {
	version uint64
	since   time.Time
}

// spares reports whether a piece of garbage is a draft that was written within its life.
func (d drafts) spares(g namespace.Garbage, life time.Duration) bool {
	if !g.Whole {
		return false
	}
	if g.Draft == 0 {
		delete(d, g.Inode)
		return false
	}
	if d[g.Inode].version != g.Draft {
		d[g.Inode] = draftSeen{g.Draft, time.Now()}
	}
	if time.Since(d[g.Inode].since) < life {
		return true
	}
	delete(d, g.Inode)
	return false
}
