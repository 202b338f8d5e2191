// Package rewrite rewrites stored data in the background: into a bucket's new storage scheme, and
// out of chunks that are mostly dead.
package rewrite

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Rewriter re-encodes files and cleans chunks. It is safe for concurrent use.
type Rewriter struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Peers      *peers.Tracker
	Content    *content.Store
	Listing    *listing.Service
	Log        *slog.Logger

	ReclaimInterval time.Duration

	// DeadBytes estimates the unused bytes of live chunks in the partitions that this node leads.
	DeadBytes atomic.Int64
	// vacated estimates the dead bytes that the cleaner's current round frees.
	vacated     atomic.Int64
	lastSurveys map[object.PartitionID]chunkSurvey // used only by the cleaner
}

// A new scheme reaches existing files in two stages. Each is recorded in a partition and driven by
// its leader, so it resumes after a crash or a change of leader. A walk sets the scheme of every
// inode in the bucket, which queues the files that have chunks. Re-encoding then rewrites the
// queued files as compaction does: it replaces only unchanged extents and blocks no write. See
// ../content/DESIGN.md, "Changing a bucket's scheme".

const (
	// pollInterval is how often leaders look for walks and queued files.
	pollInterval = 2 * time.Second
	// walkPage is the number of names per step of a walk, and walkPause the pause between steps.
	walkPage  = 500
	walkPause = 50 * time.Millisecond
	// maxWalkPasses ends a walk even if two buckets keep changing a file with names in both.
	maxWalkPasses = 16
	// queueBatch is how many queued files are listed at a time.
	queueBatch = 64
	// MaxCounted bounds the queued files that are counted in one partition.
	MaxCounted = 1000
	// More than longQueue queued files are recounted only every recountInterval.
	longQueue       = 100
	recountInterval = 10 * time.Second
	// retryDelay is the wait before retrying a file that could not be re-encoded.
	retryDelay = time.Minute
)

// CountPending estimates how many files in the cluster await re-encoding.
func (rw *Rewriter) CountPending(ctx context.Context) (sum uint64, err error) {
	for id := range rw.Coord.PartitionIDs(object.Control) {
		err := rw.Coord.InView(ctx, id, func(v *namespace.View) error {
			list, err := v.Strays(0, MaxCounted)
			sum += uint64(len(list))
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	return sum, nil
}

// RunReencoding re-encodes, one at a time, the queued files of the partitions that this node leads.
func (rw *Rewriter) RunReencoding() {
	retryAt := map[object.InodeID]time.Time{}
	rw.Background.Every(pollInterval, func() {
		for id, until := range retryAt {
			if time.Now().After(until) {
				delete(retryAt, id)
			}
		}
		for _, p := range rw.Coord.Partitions() {
			if r := p.LeaderReplica(); r != nil && p.FilesToReencode.Swap(false) {
				remaining, err := rw.ReencodePartition(p, r, retryAt)
				rw.Background.LogFailure("re-encoding files", err)
				if remaining || err != nil {
					p.FilesToReencode.Store(true)
				}
			}
		}
	})
}

// ReencodePartition makes one pass over a partition's queue, and reports whether it had any files.
// It skips the files in retryAt and adds those that fail.
func (rw *Rewriter) ReencodePartition(
	p *coord.Partition, r *coord.Replica, retryAt map[object.InodeID]time.Time,
) (remaining bool, err error) {
	for after := object.InodeID(0); p.LeaderReplica() == r && rw.Background.Context().Err() == nil; {
		v, err := r.Machine.Local()
		if err != nil {
			return true, err
		}
		list, err := v.Strays(after, queueBatch)
		v.Close()
		if err != nil || len(list) == 0 {
			return remaining, err
		}
		remaining = true
		for _, s := range list {
			if after = s.Inode; !retryAt[s.Inode].IsZero() {
				continue
			}
			err := rw.Reencode(rw.Background.Context(), s)
			switch {
			case object.IsKind(err, object.KindPrecondition): // changed concurrently; retry in the next round
			case err != nil:
				retryAt[s.Inode] = time.Now().Add(retryDelay)
				rw.Background.LogFailure("re-encoding file "+s.Inode.String(), err)
			}
		}
	}
	return true, nil
}

// Reencode rewrites a file's chunks of other schemes in the file's own scheme. It returns
// KindPrecondition if the file is being written or compacted.
func (rw *Rewriter) Reencode(ctx context.Context, s namespace.Stray) error {
	if !rw.Content.TryLockFile(s.Inode) {
		return object.Errorf(object.KindPrecondition, "the file is being compacted")
	}
	defer rw.Content.UnlockFile(s.Inode)
	usable := map[object.Scheme]object.Scheme{}
	for off := int64(0); off >= 0; {
		var err, unplaced error
		off, err = rw.Content.RewriteFrom(ctx, s.Inode, off, func(file *object.Inode, e object.Extent) int64 {
			if _, known := usable[file.Scheme]; !known && unplaced == nil && e.Scheme != file.Scheme {
				usable[file.Scheme], unplaced = rw.Content.UsableScheme(ctx, file.Scheme)
			}
			if e.Scheme == file.Scheme || unplaced != nil || e.Scheme == usable[file.Scheme] {
				return 0
			}
			return e.Length
		})
		err = cmp.Or(err, unplaced)
		if object.IsKind(err, object.KindStale) {
			break // the file was deleted
		}
		if err != nil {
			return err
		}
	}
	_, err := rw.Coord.Apply(ctx, s.Inode.Partition(), &namespace.Command{Unstray: &namespace.Unstray{
		Inode: s.Inode, Marked: s.Marked,
	}})
	return err
}
