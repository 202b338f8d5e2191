// Package growth does what the control state cannot do by itself when the cluster changes its shape:
// it prepares new partitions, and proves that a width has no chunks. See "Adding partitions" and
// "Retiring a width" in replication/DESIGN.md.
package growth

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/labels"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// parallel bounds the partitions or nodes that are called at a time, and the entries in flight to each.
	parallel = 16
	// sessionBatch is how many sessions one entry ends.
	sessionBatch = 256
)

// Service is safe for concurrent use.
type Service struct {
	Cluster *member.Member
	Coord   *txn.Coordinator
	Cursors *cursors.Store
	Labels  *labels.Service
	Orphans *orphans.Auditor

	idle idleSchemes
}

// Inherit prepares the partitions that are about to enter a stage (steward.Config.Inherit).
func (svc *Service) Inherit(ctx context.Context, to control.Grow) error {
	s, err := svc.Coord.Control(ctx)
	if err != nil {
		return err
	}
	if err := svc.Cluster.AwaitEpoch(ctx, s.Epoch); err != nil {
		return err
	}
	inNew := func(fn func(context.Context, object.PartitionID) error) error {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(parallel)
		for id := s.OpenPartitions() + 1; id <= to.Partitions; id++ {
			g.Go(func() error { return fn(ctx, object.PartitionID(id)) })
		}
		return g.Wait()
	}
	err = inNew(func(ctx context.Context, id object.PartitionID) error {
		unmarked, err := svc.Labels.StartEmpty(ctx, id)
		if err == nil && !unmarked && to.To == control.StageOpen {
			return object.Errorf(object.KindBusy, "the new partitions wait until the bucket labels are verified")
		}
		return err
	})
	if err != nil || to.To != control.StageOpen {
		return err
	}
	entries, err := svc.heritage(ctx)
	if err == nil {
		err = inNew(func(ctx context.Context, id object.PartitionID) error { return svc.proposeAll(ctx, id, entries) })
	}
	if err == nil {
		err = svc.Coord.AnnounceSettings(ctx)
	}
	if err == nil && slices.ContainsFunc(s.Nodes, func(n control.Node) bool { return n.Life == control.NodeRemoved }) {
		err = wait.Sleep(ctx, types.SettingsLease) // such a node may run, and has not adopted the announcement
	}
	return err
}

// heritage returns the entries with which a new partition refuses what the control group refuses.
// They take effect in any order.
func (svc *Service) heritage(ctx context.Context) (entries []namespace.Command, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		epoch, err := v.Epoch()
		if err != nil {
			return err
		}
		entries = []namespace.Command{{RaiseEpoch: &namespace.RaiseEpoch{Epoch: epoch}}}
		mirrors, err := v.MirrorFences()
		if err != nil {
			return err
		}
		for i := range mirrors {
			entries = append(entries, namespace.Command{Mirror: &namespace.MirrorOp{Fence: &mirrors[i]}})
		}
		fences, ended, err := v.Refusals()
		for i := range fences {
			entries = append(entries, namespace.Command{Token: &fences[i], Fence: &namespace.Fence{}})
		}
		for some := range slices.Chunk(ended, sessionBatch) {
			entries = append(entries, namespace.Command{EndSessions: &namespace.EndSessions{Sessions: some}})
		}
		return err
	})
	return entries, err
}

func (svc *Service) proposeAll(ctx context.Context, id object.PartitionID, entries []namespace.Command) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, c := range entries {
		g.Go(func() error {
			r, err := svc.Coord.Propose(ctx, id, &c)
			if err != nil || c.Fence != nil { // a fence is refused only where a stronger one stands
				return err
			}
			return r.Err()
		})
	}
	return g.Wait()
}
