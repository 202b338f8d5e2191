package openfiles

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The bounds on the parked references of one partition.
const maxParkedPerUser, maxParked = 1 << 13, 1 << 15

// sweeper removes parked references in the partitions that this node leads.
type sweeper struct {
	*Service
	// watched has the time of Cluster.Awake at which the previous runs first saw each reference.
	watched map[namespace.Parked]time.Duration
}

// SweepTask removes the parked references whose day is over, or that lie beyond the bounds.
func (svc *Service) SweepTask() jobs.Task {
	sw, every := &sweeper{Service: svc}, max(2*svc.LeasePeriod, time.Second)
	return jobs.Task{First: every, Every: every, OnSuspend: func() { sw.watched = nil }, Run: sw.run}
}

func (sw *sweeper) run(ctx context.Context) error {
	earlier, now := sw.watched, absence.Now(sw.Cluster, sw.LeasePeriod)
	sw.watched = map[namespace.Parked]time.Duration{}
	return sw.Coord.EachLed(object.Control, func(ctx context.Context, p *txn.Partition, r *txn.Replica) error {
		all, err := txn.ReadLocal(r, (*namespace.View).AllParked)
		if err != nil {
			return err
		}
		var over, kept []namespace.Parked
		for _, parked := range all {
			since, ok := earlier[parked]
			if !ok {
				since = now.Awake
			}
			sw.watched[parked] = since
			if now.IsOver(since, parked.Since) {
				over = append(over, parked)
			} else {
				kept = append(kept, parked)
			}
		}
		excess := absence.Excess(absence.Bound{PerUser: maxParkedPerUser, Total: maxParked}, kept,
			func(p namespace.Parked) (string, int64) { return p.User, p.Since })
		return sw.unpark(ctx, p.ID, append(over, excess...))
	})(ctx)
}
