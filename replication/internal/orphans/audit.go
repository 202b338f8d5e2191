// Package orphans finds and drops chunk files that no entry names, which a crash between writing a
// chunk and committing it leaves behind. It also tracks the uploads in progress, whose chunks it
// spares.
package orphans

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Auditor is safe for concurrent use.
type Auditor struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Log        *slog.Logger
	Store      *chunk.Store

	// DeleteLocal drops chunk files of this node.
	DeleteLocal func(context.Context, []object.ChunkID) error
	// Wake requests an audit.
	Wake wait.Signal

	active activeUploads
}

// The orphan audit: chunks on this node's disks that no entry names, since a crash came
// between the chunk and its commit. Uploads that are under way are spared, wherever; that
// is a courtesy: the owner refuses an upload for ever before anything of it is dropped.

const (
	auditEvery = time.Hour
	// auditShare bounds audits that others' restarts ask for: one lasts at most this part of the
	// time between two.
	auditShare = 20
	// auditBatch is how many files are looked at together: one view of their owner,
	// one question to each node that may still upload some of them.
	auditBatch = 1024
	// uploadsWait bounds that question.
	uploadsWait = 5 * time.Second
	// uploadTag is the part of an upload's id that names the process it belongs to: the
	// same bytes of its incarnation. The rest of the id is random.
	uploadTag = 10
)

// Run audits after the start, when the process of another node has ended (its uploads are over
// then), and now and then: an entry whose outcome was not known may have left chunks since.
func (au *Auditor) Run() {
	tick := time.NewTicker(auditEvery)
	defer tick.Stop()
	for {
		began := time.Now()
		au.Background.LogFailure("orphan audit", au.AuditOnce(au.Background.Context()))
		rest := time.NewTimer(max(auditShare*time.Since(began), time.Second)) // who restarts for ever shall not keep disks busy
		select {
		case <-au.Background.Context().Done():
			rest.Stop()
			return
		case <-tick.C: // the hourly one waits for no rest
			rest.Stop()
			continue
		case <-rest.C:
		}
		select {
		case <-au.Background.Context().Done():
			return
		case <-au.Wake:
		case <-tick.C:
		}
	}
}

// ProcessEnded reports whether, by a newer map, the process of another node has ended that
// may have had uploads under way.
func ProcessEnded(self control.NodeID, old, s *control.State) bool {
	if old == nil {
		return false
	}
	for i := range old.Nodes {
		was, is := &old.Nodes[i], s.Node(old.Nodes[i].ID)
		if was.ID != self && was.Life != control.NodeRemoved && (is == nil || is.Incarnation != was.Incarnation || is.Life == control.NodeRemoved || is.Gone && !was.Gone) {
			return true
		}
	}
	return false
}

// AuditOnce looks at every chunk file of this node.
func (au *Auditor) AuditOnce(ctx context.Context) error {
	if au.Cluster.GCPaused() {
		return nil
	}
	owners, err := au.Store.Partitions()
	if err != nil {
		return err
	}
	for _, owner := range owners {
		if int(owner) >= len(au.Coord.Partitions) {
			au.Log.Warn("chunks of a partition that this store does not have are left alone", "partition", owner)
			continue
		}
		for after, more := (object.ChunkID{}), true; more; {
			var ids []object.ChunkID
			full := errors.New("enough")
			err := au.Store.Each(ctx, owner, after, func(id object.ChunkID) error {
				if ids = append(ids, id); len(ids) == auditBatch {
					return full
				}
				return nil
			})
			if more = errors.Is(err, full); err != nil && !more {
				return err
			}
			if err := au.auditBatch(ctx, owner, ids); err != nil {
				return err
			}
			if more {
				after = ids[len(ids)-1]
			}
		}
	}
	return nil
}

// auditBatch judges files of one owner.
func (au *Auditor) auditBatch(ctx context.Context, owner object.PartitionID, ids []object.ChunkID) error {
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
	spared, err := au.InProgress(ctx, uploads)
	if err != nil {
		return err
	}
	for upload, ids := range orphans {
		if spared[upload] {
			continue
		}
		if _, err := au.Coord.Apply(ctx, owner, &namespace.Command{Refuse: &namespace.RefuseUpload{Upload: upload}}); err != nil {
			return err
		}
		if err := au.DropUnrecorded(ctx, ids, au.DeleteLocal); err != nil {
			return err
		}
		au.Log.Info("dropped chunks of an upload that was never committed", "upload", upload, "chunks", len(ids))
	}
	return nil
}

// Unrecorded are those of an owner's chunks that it has no record of.
func (au *Auditor) Unrecorded(ctx context.Context, owner object.PartitionID, ids []object.ChunkID) (list []object.ChunkID, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	err = au.Coord.InView(ctx, owner, func(v *namespace.View) error {
		for _, id := range ids {
			live, releasing, err := v.Knows(id)
			if err != nil {
				return err
			}
			if !live && !releasing {
				list = append(list, id)
			}
		}
		return nil
	})
	return list, err
}

// DropUnrecorded drops those of one upload's chunks that the owner has no record
// of. No entry that could name them is under way.
func (au *Auditor) DropUnrecorded(ctx context.Context, ids []object.ChunkID, drop func(context.Context, []object.ChunkID) error) error {
	var unknown []object.ChunkID
	if len(ids) > 0 { // all of one owner
		var err error
		if unknown, err = au.Unrecorded(ctx, ids[0].Owner, ids); err != nil {
			return err
		}
	}
	return drop(ctx, unknown)
}
