// Package rewrite rewrites stored data in the background: into a bucket's new storage scheme, and
// out of chunks that are mostly dead.
package rewrite

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Rewriter re-encodes files and cleans chunks. It is safe for concurrent use.
type Rewriter struct {
	Cluster *member.Member
	Coord   *txn.Coordinator
	Cursors *cursors.Store
	Peers   *peers.Tracker
	Content *content.Store
	Listing *listing.Service
	Log     *slog.Logger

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
			list, err := v.Strays(0, txn.MaxCounted)
			sum += uint64(len(list))
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	return sum, nil
}

// ReencodeTask re-encodes, one at a time, the queued files of the partitions that this node leads.
func (rw *Rewriter) ReencodeTask() jobs.Task {
	failures := Failures{}
	t := rw.poll(func(p *txn.Partition) *atomic.Bool { return &p.FilesToReencode },
		func(ctx context.Context, p *txn.Partition, r *txn.Replica) (bool, error) {
			maps.DeleteFunc(failures, func(_ object.InodeID, f failure) bool { return time.Since(f.at) > retryDelay || jobs.Requested(ctx) })
			return rw.ReencodePartition(ctx, p, r, failures)
		})
	t.Backlog = txn.Backlog(rw.Coord, func(v *namespace.View) ([]namespace.Stray, error) { return v.Strays(0, txn.MaxCounted) })
	return t
}

// Failures has the files that could not be re-encoded lately.
type Failures map[object.InodeID]failure

type failure struct {
	at  time.Time
	err error
}

// ReencodePartition makes one pass over a partition's queue, and reports whether it had any files.
// It skips the files in failures, adds those that fail, and returns the error of the first of them.
func (rw *Rewriter) ReencodePartition(
	ctx context.Context, p *txn.Partition, r *txn.Replica, failures Failures,
) (remaining bool, failed error) {
	for after := object.InodeID(0); p.LeaderReplica() == r; {
		list, err := txn.ReadLocal(r, func(v *namespace.View) ([]namespace.Stray, error) { return v.Strays(after, queueBatch) })
		if err != nil || len(list) == 0 {
			return remaining, cmp.Or(err, failed)
		}
		remaining = true
		for _, s := range list {
			if after = s.Inode; failures[s.Inode].err == nil {
				switch err := rw.Reencode(ctx, s); {
				case ctx.Err() != nil:
					return true, ctx.Err()
				case err != nil && !object.IsKind(err, object.KindPrecondition): // the next round retries a file that has changed
					failures[s.Inode] = failure{time.Now(), fmt.Errorf("cannot re-encode inode %s, which is tried once a minute: %w", s.Inode, err)}
				}
			}
			failed = cmp.Or(failed, failures[s.Inode].err)
		}
	}
	return true, failed
}

// Reencode rewrites a file's chunks of other schemes in the file's own scheme, and encrypts it if it
// is queued for that. It returns KindPrecondition if the file is being written or compacted.
func (rw *Rewriter) Reencode(ctx context.Context, s namespace.Stray) error {
	if !rw.Content.TryLockFile(s.Inode) {
		return object.Errorf(object.KindPrecondition, "the file is being compacted")
	}
	defer rw.Content.UnlockFile(s.Inode)
	if s.Plaintext {
		if err := rw.encryptQueued(ctx, s.Inode); err != nil {
			return err
		}
	}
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
