package gc

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/diskspace"
	"github.com/skshohagmiah/bucketdb/replication/wal"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// compactEvery is how often the Raft logs are compacted.
const compactEvery = time.Minute

// CompactLogs drops expired pins and compacts the Raft logs, until the node closes.
func (gc *Collector) CompactLogs() {
	gc.Background.Every(compactEvery, func() {
		for _, p := range gc.Coord.Partitions {
			p.Pins.Expire()
			if r := p.Local(); r != nil {
				gc.Background.LogFailure("log compaction", r.Group.Compact())
			}
		}
	})
}

// viewsWait is how long a round waits for the readers of old metadata.
const viewsWait = 5 * time.Second

// metadataReclaimer frees the disk space of deleted metadata, in Badger's tables and in the
// write-ahead log. Both do that by themselves only while new writes push the old data out.
type metadataReclaimer struct {
	db        *meta.DB
	wal       *wal.Log
	groups    func() []*group.Group // the replicas on this node
	freeBytes func() (int64, error) // on the metadata disk
	memTable  int64                 // bytes; the unit of all thresholds
	log       *slog.Logger

	polled    meta.Activity // at the last round
	measured  meta.Activity // at the last measurement
	settled   bool          // that measurement left nothing to do
	atReserve bool          // the disk was at its reserve then
	wanted    int64         // free bytes that a refused step needs; 0: none was refused
}

func (gc *Collector) newMetadataReclaimer() *metadataReclaimer {
	r := &metadataReclaimer{db: gc.Meta, wal: gc.WAL, memTable: gc.MemTable, log: gc.Log}
	if r.memTable == 0 {
		r.memTable = meta.DefaultMemTableBytes
	}
	r.groups = func() (list []*group.Group) {
		for _, p := range gc.Coord.Partitions {
			if here := p.Local(); here != nil {
				list = append(list, here.Group)
			}
		}
		return list
	}
	r.freeBytes = func() (int64, error) {
		u, err := gc.FS.Usage(diskspace.OpRead, gc.MetadataPath)
		return int64(u.FreeBytes), err
	}
	return r
}

// round reclaims space if enough of it is dead. Unless the disk is at its reserve, it waits until
// half of the tables is dead and the node is nearly idle.
func (r *metadataReclaimer) round(ctx context.Context, atReserve bool) error {
	now := r.db.Activity()
	busy := now.WrittenBytes-r.polled.WrittenBytes > r.memTable/2
	r.polled = now
	mayHaveDied := now.WrittenBytes - r.measured.WrittenBytes + (now.DeletedKeys-r.measured.DeletedKeys)*object.MaxInline
	if r.wanted > 0 {
		if free, err := r.freeBytes(); err == nil && free >= r.wanted {
			r.wanted, r.settled = 0, false
		}
	}
	if busy && !atReserve || r.settled && atReserve == r.atReserve && mayHaveDied < r.memTable/4 {
		return nil
	}
	space, err := r.db.Space()
	if err != nil {
		return err
	}
	compact := space.DeadBytes >= max(r.memTable, space.TableBytes/2)
	if atReserve {
		compact = space.DeadBytes >= max(r.memTable/4, space.TableBytes/16)
	}
	if compact {
		wait, cancel := context.WithTimeout(ctx, viewsWait)
		defer cancel()
		if r.db.AwaitViews(wait) != nil {
			return nil // a check or a snapshot transfer still reads the deleted values
		}
	}
	if compact || atReserve && r.wal.Stats().Bytes >= r.memTable/2 {
		err = r.shrinkLog(ctx)
	}
	if compact && err == nil {
		live := space.TableBytes - space.DeadBytes
		err = r.db.Compact(ctx, func(step int64) error { return r.needFree(min(step, 2*live)) })
	}
	r.measured, r.settled, r.atReserve = now, err == nil || object.IsKind(err, object.KindNoSpace) && r.wanted > 0, atReserve
	if object.IsKind(err, object.KindBusy) {
		return nil // the next quiet round goes on
	}
	if compact && err == nil {
		r.log.Info("reclaimed the space of deleted metadata", "bytes", space.DeadBytes)
	}
	return err
}

// shrinkLog flushes the memtable, drops the log entries that this makes redundant, and frees
// their segments.
func (r *metadataReclaimer) shrinkLog(ctx context.Context) error {
	err := r.needFree(0)
	if err == nil {
		err = r.db.Flush(ctx)
	}
	for _, g := range r.groups() {
		if truncated := g.Truncate(); !object.IsKind(truncated, object.KindUnavailable) { // it was closed meanwhile
			err = errors.Join(err, truncated)
		}
	}
	return errors.Join(err, r.wal.Shrink())
}

// needFree fails unless the disk has so many bytes beside room for the memtables. Badger writes
// through mapped files, so a full disk would end the process.
func (r *metadataReclaimer) needFree(bytes int64) error {
	free, err := r.freeBytes()
	if missing := bytes + 3*r.memTable - free; err == nil && missing > 0 {
		r.wanted = free + missing
		return object.Errorf(object.KindNoSpace, "reclaiming the space of deleted metadata needs %d MiB more free space on the metadata disk", missing>>20+1)
	}
	return err
}

// RunMetadataGC frees the disk space of deleted metadata, until the node closes.
func (gc *Collector) RunMetadataGC() {
	r := gc.newMetadataReclaimer()
	gc.Background.Every(gc.ReclaimEvery, func() {
		gc.Background.LogFailure("reclaiming metadata space", r.round(gc.Background.Context(), gc.Disks.AtReserve.Load()))
	})
}

// scrubEvery is how often the tables of the metadata are read in full. What a
// request reads is checked on its way; this finds what nobody reads.
const scrubEvery = 24 * time.Hour

// RunMetadataScrub starts at a random hour, so that the nodes of a cluster that was
// started as one do not scrub as one.
func (gc *Collector) RunMetadataScrub() {
	wait := time.NewTimer(rand.N(scrubEvery))
	defer wait.Stop()
	for {
		select {
		case <-gc.Background.Context().Done():
			return
		case <-wait.C:
		}
		began := time.Now()
		switch err := gc.Meta.Verify(gc.Background.Context()); {
		case gc.Background.Context().Err() != nil: // the node closes, and waits for this
			return
		case err != nil:
			gc.Log.Error("the metadata's scrub found damage", "err", err)
		default:
			gc.Log.Debug("the metadata's scrub found nothing", "took", time.Since(began))
		}
		wait.Reset(scrubEvery)
	}
}
