// Package orphans finds and deletes orphan chunks: files that no log entry refers to, left by a
// crash between writing a chunk and committing it.
//
// The audit skips uploads in progress on any node, but safety does not depend on that: the owner
// partition permanently refuses an upload before any of its chunks is deleted.
package orphans

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	auditInterval = time.Hour
	// auditIdleFactor is the pause before a requested audit, as a multiple of the last one's
	// duration. It keeps a node in a restart loop from saturating the others' disks.
	auditIdleFactor = 20
	// auditBatch is how many files share one view of their owner and one request to each node that
	// may still be uploading them.
	auditBatch = 1024
	// uploadsTimeout bounds that request.
	uploadsTimeout = 5 * time.Second
	// recordsPerChunk bounds the scan for a batch. An owner also has records of other nodes' chunks.
	recordsPerChunk = 4
	// incarnationOffset is where the random part of an upload ID ends. The remaining bytes are
	// those of the uploading process's incarnation.
	incarnationOffset = 10
)

// Auditor audits this node's chunks and tracks its uploads. It is safe for concurrent use.
type Auditor struct {
	Cluster *member.Member
	Coord   *txn.Coordinator
	Cursors *cursors.Store
	Log     *slog.Logger
	Store   *chunk.Store

	// DeleteLocal deletes chunks on this node.
	DeleteLocal func(context.Context, []object.ChunkID) error
	// Wake requests an audit.
	Wake wait.Signal

	active     activeUploads
	unanswered atomic.Int64 // queries for uploads that failed
}

// Interval returns the time between two periodic audits.
func Interval() time.Duration { return simhook.Size(simhook.AuditEvery, auditInterval) }

// PassInterval stretches the usual time between two passes over all of a node's chunks, up to a day,
// so that they take at most a twentieth of the time of a large node.
func PassInterval(usual, took time.Duration) time.Duration {
	return max(usual, min(auditIdleFactor*took, 24*time.Hour))
}

// Task audits at startup, when another node's process has ended along with its uploads, and hourly,
// because an entry with an indeterminate outcome may have left chunks.
func (au *Auditor) Task() jobs.Task {
	return jobs.Task{Every: Interval(), Wake: au.Wake, Blocked: au.Cluster.WhyGCPaused,
		Step: func(ctx context.Context) (time.Duration, error) {
			began := time.Now()
			if err := au.AuditOnce(ctx); err != nil {
				return 0, err
			}
			return PassInterval(Interval(), time.Since(began)), nil
		},
		Rest: func(took time.Duration) time.Duration { return min(max(auditIdleFactor*took, time.Second), Interval()) }}
}

// ProcessEnded reports whether the newer cluster map s shows that another node's process, which may
// have had uploads in progress, has ended.
func ProcessEnded(self control.NodeID, old, s *control.State) bool {
	if old == nil {
		return false
	}
	for i := range old.Nodes {
		before, now := &old.Nodes[i], s.Node(old.Nodes[i].ID)
		if before.ID != self && before.Life != control.NodeRemoved &&
			(now == nil || now.Incarnation != before.Incarnation || now.Life == control.NodeRemoved || now.Gone && !before.Gone) {
			return true
		}
	}
	return false
}

// AuditOnce audits every chunk on this node, unless garbage collection is paused. It first finishes an
// audit that was interrupted, so that the last chunks of a large node have their turn.
func (au *Auditor) AuditOnce(ctx context.Context) error {
	if au.Cluster.GCPaused() {
		return nil
	}
	var stored object.ChunkID
	cursor, err := au.Cursors.Open(ctx, "orphans/"+au.Cluster.NodeID, &stored)
	if err != nil {
		return err
	}
	for _, from := range slices.Compact([]object.ChunkID{stored, {}}) {
		if err := au.audit(ctx, from, func(done object.ChunkID) { cursor.Save(ctx, done) }); err != nil {
			return err
		}
		cursor.Drop(ctx)
	}
	return nil
}

// RefuseEnded is AuditOnce, but succeeds only if no upload that had ended before the call can commit
// an unrecorded chunk that is on this node.
func (au *Auditor) RefuseEnded(ctx context.Context) error {
	if au.Cluster.GCPaused() {
		return object.Errorf(object.KindBusy, "garbage collection is paused")
	}
	before := au.unanswered.Load()
	err := au.audit(ctx, object.ChunkID{}, func(object.ChunkID) {})
	if err == nil && au.unanswered.Load() != before {
		return object.Errorf(object.KindUnavailable, "a node did not report its uploads")
	}
	return err
}

// audit audits the chunks that follow one, and calls reached with the last of each batch.
func (au *Auditor) audit(ctx context.Context, from object.ChunkID, reached func(object.ChunkID)) error {
	owners, err := au.Store.Partitions()
	if err != nil {
		return err
	}
	slices.Sort(owners)
	for _, owner := range owners {
		var after object.ChunkID
		if owner < from.Owner {
			continue
		} else if owner == from.Owner {
			after = from
		}
		if int(owner) >= len(au.Coord.Partitions()) {
			au.Log.Warn("ignoring the chunks of a partition that this store does not have", "partition", owner)
			continue
		}
		for more := true; more; {
			var ids []object.ChunkID
			errBatchFull := errors.New("batch is full")
			err := au.Store.Each(ctx, owner, after, func(id object.ChunkID) error {
				if ids = append(ids, id); len(ids) == auditBatch {
					return errBatchFull
				}
				return nil
			})
			if more = errors.Is(err, errBatchFull); err != nil && !more {
				return err
			}
			suspects, err := au.withoutLive(ctx, owner, after, ids)
			if err != nil {
				return err
			}
			if err := au.auditChunks(ctx, owner, suspects); err != nil {
				return err
			}
			if len(ids) > 0 {
				after = ids[len(ids)-1]
				reached(after)
			}
		}
	}
	return nil
}

// withoutLive leaves out the chunks that one scan of their owner's records finds. The IDs follow after, in
// order. Each of the rest costs two round trips if the owner is remote.
func (au *Auditor) withoutLive(ctx context.Context, owner object.PartitionID, after object.ChunkID, ids []object.ChunkID) ([]object.ChunkID, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	v, err := au.Coord.ScanView(ctx, owner)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	records, err := v.Chunks(after, recordsPerChunk*len(ids))
	live := make(map[object.ChunkID]bool, len(records))
	for _, r := range records {
		live[r.ID] = true
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id object.ChunkID) bool { return live[id] }), err
}

// auditChunks deletes the orphans among chunks of one owner.
func (au *Auditor) auditChunks(ctx context.Context, owner object.PartitionID, ids []object.ChunkID) error {
	unknown, err := au.Unrecorded(ctx, owner, ids)
	if err != nil || len(unknown) == 0 {
		return err
	}
	orphans := map[object.UploadID][]object.ChunkID{}
	for _, id := range unknown {
		orphans[id.Upload] = append(orphans[id.Upload], id)
	}
	uploads := make([]object.UploadID, 0, len(orphans))
	for u := range orphans {
		uploads = append(uploads, u)
	}
	inProgress, err := au.InProgress(ctx, uploads)
	if err != nil {
		return err
	}
	dropped := 0
	for upload, ids := range orphans {
		if inProgress[upload] {
			continue
		}
		if _, err := au.Coord.Apply(ctx, owner, &namespace.Command{Refuse: &namespace.RefuseUpload{Upload: upload}}); err != nil {
			return err
		}
		if err := au.DropUnrecorded(ctx, ids, au.DeleteLocal); err != nil {
			return err
		}
		simhook.Reach(simhook.OrphanRemoved)
		dropped += len(ids)
	}
	if dropped > 0 {
		au.Log.Info("dropped chunks that no file uses: their uploads failed, or this node missed their deletion", "partition", owner, "chunks", dropped)
	}
	return nil
}

// Unrecorded returns the chunks that their owner has no record of.
func (au *Auditor) Unrecorded(
	ctx context.Context, owner object.PartitionID, ids []object.ChunkID,
) (list []object.ChunkID, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	v, err := au.Coord.ScanView(ctx, owner) // a remote view takes two round trips for each chunk
	if err != nil {
		return nil, err
	}
	defer v.Close()
	for _, id := range ids {
		live, releasing, err := v.Knows(id)
		if err != nil {
			return nil, err
		}
		if !live && !releasing {
			list = append(list, id)
		}
	}
	return list, nil
}

// DropUnrecorded passes to drop those chunks of one upload that their owner has no record of. The
// caller must ensure that no entry in flight can refer to them.
func (au *Auditor) DropUnrecorded(
	ctx context.Context, ids []object.ChunkID, drop func(context.Context, []object.ChunkID) error,
) error {
	var unknown []object.ChunkID
	if len(ids) > 0 { // an upload has a single owner
		var err error
		if unknown, err = au.Unrecorded(ctx, ids[0].Owner, ids); err != nil {
			return err
		}
	}
	return drop(ctx, unknown)
}
