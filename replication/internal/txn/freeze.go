package txn

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// sendFunc proposes an encoded command.
type sendFunc func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error)

// sendThawed proposes an entry, and again after each freeze that refuses it.
func (co *Coordinator) sendThawed(ctx context.Context, send sendFunc, id object.PartitionID, entry []byte) (*namespace.Result, error) {
	for doubtful := false; ; {
		r, err := send(ctx, id, entry)
		if err == nil {
			doubtful = doubtful || r.Doubtful
			if r.Doubtful = doubtful; r.Frozen == nil {
				return r, nil
			}
			if err = co.awaitThaw(ctx, id, *r.Frozen); err == nil {
				continue
			}
			err = object.Errorf(object.KindUnavailable, "nothing was changed, because a snapshot is being created: try again: %w", err)
		}
		if doubtful {
			err = object.Errorf(object.KindTimeout, "the outcome of the change is unknown; check it, or retry with the same token: %w", err)
		}
		return nil, err
	}
}

// awaitThaw waits for a freeze to end. After the freeze's timeout it ends it, which fails the
// snapshot's attempt.
func (co *Coordinator) awaitThaw(ctx context.Context, id object.PartitionID, f namespace.Frozen) error {
	simhook.Reach(simhook.WriterFrozen)
	for until, attempt := time.Now().Add(f.Timeout), 0; time.Now().Before(until); attempt++ {
		if err := background.Backoff(ctx, min(attempt+1, 4)); err != nil {
			return err
		}
		var now namespace.Frozen
		err := co.InView(ctx, id, func(v *namespace.View) (err error) {
			now, err = v.Frozen(f.Snapshot.Bucket)
			return err
		})
		if err == nil && now != f {
			return nil
		}
	}
	simhook.Reach(simhook.ThawedByTimeout)
	_, err := co.Propose(ctx, id, &namespace.Command{Cut: &namespace.CutOp{Snapshot: f.Snapshot, Thaw: &namespace.Thaw{Index: f.Index}}})
	return err
}
