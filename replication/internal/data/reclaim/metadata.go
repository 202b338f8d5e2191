package reclaim

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CompactLogs drops expired pins and compacts the Raft logs.
func (gc *Collector) CompactLogs(context.Context) (failed error) {
	for _, p := range gc.Coord.Partitions() {
		p.Pins.Expire()
		if r := p.Local(); r != nil {
			failed = cmp.Or(failed, r.Group.Compact())
		}
	}
	return failed
}

// MetadataTask frees the disk space of deleted metadata.
func (gc *Collector) MetadataTask() jobs.Task {
	r := gc.newMetadataReclaimer()
	return jobs.Task{First: gc.ReclaimInterval, Every: gc.ReclaimInterval, Backlog: r.deadBytes.Load, Run: func(ctx context.Context) error {
		if gc.Meta.Current().Damage() != nil {
			return jobs.ErrSkipped
		}
		if db := gc.Meta.Current(); db != r.db { // the store was rebuilt
			r.db, r.polled, r.measured, r.upToDate = db, meta.Activity{}, meta.Activity{}, false
		}
		due, tight := gc.dropsDue.Load(), gc.Disks.AtReserve.Load() || gc.Disks.MetadataNearlyFull.Load()
		dropped := tight && due != gc.dropsDone.Load()
		r.upToDate = r.upToDate && !dropped && !jobs.Requested(ctx)
		err := r.round(ctx, tight || jobs.Requested(ctx))
		if dropped && (r.upToDate || err != nil && err != jobs.ErrSkipped) {
			gc.reclaimed.Store(int64(gc.Cluster.Uptime()))
			gc.dropsDone.Store(due)
		}
		return err
	}}
}

// NoteDrop notes that a replica's keys have been deleted, which frees no space by itself.
func (gc *Collector) NoteDrop() { gc.dropsDue.Add(1) }

// Steady reports false while a nearly full metadata disk does not show the dropped replicas yet.
func (gc *Collector) Steady() bool {
	return !gc.Disks.MetadataNearlyFull.Load() ||
		gc.dropsDone.Load() == gc.dropsDue.Load() && gc.Cluster.Uptime()-time.Duration(gc.reclaimed.Load()) >= 2*disks.Interval
}

// viewsTimeout is how long a round waits for the readers of old metadata.
const viewsTimeout = 5 * time.Second

// metadataReclaimer frees the disk space of deleted metadata, in Badger's tables and in the
// write-ahead log. Both do that by themselves only while new writes push the old data out.
type metadataReclaimer struct {
	db        *meta.DB
	wal       *wal.Log
	groups    func() []*group.Group // the replicas on this node
	freeBytes func() (int64, error) // on the metadata disk
	memTable  int64                 // bytes; the unit of all thresholds
	log       *slog.Logger

	polled     meta.Activity // at the last round
	measured   meta.Activity // at the last measurement
	upToDate   bool          // that measurement left nothing to do
	tight      bool          // the disk was nearly full then
	freeNeeded int64         // the free bytes that a refused step needs; 0 if none was refused
	refusal    error         // why, while upToDate
	deadBytes  atomic.Int64
}

func (gc *Collector) newMetadataReclaimer() *metadataReclaimer {
	r := &metadataReclaimer{db: gc.Meta.Current(), wal: gc.WAL, memTable: gc.MemTable, log: gc.Log}
	if r.memTable == 0 {
		r.memTable = meta.DefaultMemTableBytes
	}
	r.groups = func() (list []*group.Group) {
		for _, p := range gc.Coord.Partitions() {
			if replica := p.Local(); replica != nil {
				list = append(list, replica.Group)
			}
		}
		return list
	}
	r.freeBytes = func() (int64, error) {
		u, err := gc.FS.Usage(disks.OpRead, gc.MetadataPath)
		return int64(u.FreeBytes), err
	}
	return r
}

// round reclaims space if enough of it is dead. Unless the disk is nearly full, it waits until
// half of the tables is dead and the node is nearly idle.
func (r *metadataReclaimer) round(ctx context.Context, tight bool) error {
	now := r.db.Activity()
	busy := now.WrittenBytes-r.polled.WrittenBytes > r.memTable/2
	r.polled = now
	maybeDead := now.WrittenBytes - r.measured.WrittenBytes + (now.DeletedKeys-r.measured.DeletedKeys)*object.MaxInline
	if r.freeNeeded > 0 {
		if free, err := r.freeBytes(); err == nil && free >= r.freeNeeded {
			r.freeNeeded, r.upToDate = 0, false
		}
	}
	if busy && !tight {
		return jobs.ErrSkipped
	} else if r.upToDate && tight == r.tight && maybeDead < r.memTable/4 {
		return r.refusal
	}
	space, err := r.db.Space()
	if err != nil {
		return err
	}
	r.deadBytes.Store(space.DeadBytes)
	compact := space.DeadBytes >= max(r.memTable, space.TableBytes/2)
	if tight {
		compact = space.DeadBytes >= max(r.memTable/4, space.TableBytes/16)
	}
	if compact {
		waitCtx, cancel := context.WithTimeout(ctx, viewsTimeout)
		defer cancel()
		if r.db.AwaitViews(waitCtx) != nil {
			return jobs.ErrSkipped // a check or a snapshot transfer still reads the deleted values
		}
	}
	if compact || tight && r.wal.Stats().Bytes >= r.memTable/2 {
		err = r.shrinkLog(ctx)
	}
	if compact && err == nil {
		live := space.TableBytes - space.DeadBytes
		err = r.db.Compact(ctx, func(step int64) error { return r.requireFree(min(step, 2*live)) })
	}
	r.measured, r.upToDate, r.tight = now, err == nil || object.IsKind(err, object.KindNoSpace) && r.freeNeeded > 0, tight
	if r.refusal = err; object.IsKind(err, object.KindBusy) {
		return jobs.ErrSkipped // the next idle round continues
	}
	if compact && err == nil {
		r.deadBytes.Store(0)
		r.log.Info("reclaimed the space of deleted metadata", "bytes", space.DeadBytes)
	}
	return err
}

// shrinkLog flushes the memtable, drops the log entries that this makes redundant, and frees
// their segments.
func (r *metadataReclaimer) shrinkLog(ctx context.Context) error {
	err := r.requireFree(0)
	if err == nil {
		err = r.db.Flush(ctx)
	}
	for _, g := range r.groups() {
		if truncErr := g.Truncate(); !object.IsKind(truncErr, object.KindUnavailable) { // it was closed meanwhile
			err = errors.Join(err, truncErr)
		}
	}
	return errors.Join(err, r.wal.Shrink())
}

// requireFree returns KindNoSpace unless the disk has bytes free in addition to space for the
// memtables. Badger writes through mapped files, so a full disk would kill the process.
func (r *metadataReclaimer) requireFree(bytes int64) error {
	free, err := r.freeBytes()
	if missing := bytes + 3*r.memTable - free; err == nil && missing > 0 {
		r.freeNeeded = free + missing
		return object.Errorf(object.KindNoSpace,
			"reclaiming the space of deleted metadata needs %d MiB more free space on the metadata disk", missing>>20+1)
	}
	return err
}
