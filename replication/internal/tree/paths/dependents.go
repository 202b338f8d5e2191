package paths

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// DependentAge is how long a dependent usually stays. It stays for about twice as long at most,
	// if both partitions have leaders.
	DependentAge = time.Minute
	// maxExpiring bounds the dependents that are expired at a time.
	maxExpiring = 4096
)

// ExpiryTask drops the old dependents in the partitions that this node leads.
func (res *Resolver) ExpiryTask() jobs.Task {
	applied := map[object.PartitionID]uint64{} // a round ago
	return jobs.Task{First: DependentAge, Every: DependentAge, Run: func(ctx context.Context) error {
		var g errgroup.Group
		g.SetLimit(8)
		for _, p := range res.Coord.Partitions() {
			r := p.Local()
			if r == nil {
				continue
			}
			if through := applied[p.ID]; through != 0 && r.Group.IsLeader() {
				g.Go(func() error { return res.expireIn(ctx, p.ID, r, through) })
			}
			applied[p.ID] = r.Machine.Applied()
		}
		return g.Wait()
	}}
}

// expireIn drops the dependents that were recorded up to a log index, each once its period has ended.
func (res *Resolver) expireIn(ctx context.Context, id object.PartitionID, r *txn.Replica, through uint64) error {
	for {
		var list []namespace.Dependent
		err := txn.InLocalView(ctx, r, func(v *namespace.View) (err error) {
			list, err = v.Dependents(through, maxExpiring)
			return err
		})
		if err != nil || len(list) == 0 {
			return err
		}
		open, failed := res.endPeriods(ctx, list)
		ended := slices.DeleteFunc(list, func(d namespace.Dependent) bool { return open[d.Partition] })
		if len(ended) > 0 {
			_, err = res.Coord.Apply(ctx, id, &namespace.Command{Paths: &namespace.PathOp{Forget: ended}})
		}
		if err != nil || len(ended) == 0 || len(list) < maxExpiring {
			return cmp.Or(err, failed)
		}
	}
}

// endPeriods ends the periods of dependents, and returns the partitions in which it could not.
func (res *Resolver) endPeriods(ctx context.Context, list []namespace.Dependent) (open map[object.PartitionID]bool, _ error) {
	periods := map[object.PartitionID]uint64{}
	for _, d := range list {
		periods[d.Partition] = max(periods[d.Partition], d.Period)
	}
	open = map[object.PartitionID]bool{}
	var mu sync.Mutex // guards open
	var g errgroup.Group
	g.SetLimit(64)
	for id, period := range periods {
		g.Go(func() error {
			epoch, err := res.somePathEpoch(ctx, id)
			if err == nil && namespace.PeriodOf(epoch) <= period {
				_, err = res.Coord.Apply(ctx, id, &namespace.Command{Paths: &namespace.PathOp{EndPeriod: &period}})
			}
			mu.Lock()
			defer mu.Unlock()
			open[id] = err != nil
			return err
		})
	}
	return open, g.Wait()
}
