package txn

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// "Bucket settings" in replication/DESIGN.md describes the protocol in this file.

// settingsLease records until when the adopted bucket settings count as current.
type settingsLease struct {
	end atomic.Int64 // by Cluster.Uptime
}

// ConfirmSettings is ConfirmSettingsIn for a change by key, which needs the control group anyway.
func (co *Coordinator) ConfirmSettings(ctx context.Context) error {
	return co.ConfirmSettingsIn(ctx, object.Control)
}

// ConfirmSettingsIn returns once this node has adopted every change of bucket settings that was
// acknowledged before the call. id is a partition that the caller needs, and unless the node lags,
// no other is asked. That happens at most once per types.SettingsLease, which such a change waits
// out for nodes that do not respond.
func (co *Coordinator) ConfirmSettingsIn(ctx context.Context, id object.PartitionID) error {
	lease, called := &co.settings, int64(co.Cluster.Uptime())
	if called < lease.end.Load() || co.Cluster.Alone() {
		return nil
	}
	p, err := co.Partition(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, co.Timeout())
	defer cancel()
	select {
	case p.confirming <- struct{}{}:
		defer func() { <-p.confirming }()
	case <-ctx.Done():
		return errStaleSettings(ctx.Err())
	}
	for pauses := wait.Doubling(time.Millisecond, member.MapPoll, 0); called >= lease.end.Load(); {
		began := co.Cluster.Uptime()
		current, err := co.hasSettings(ctx, p.ID)
		if err != nil {
			return err
		}
		if current {
			lease.extend(int64(began + types.SettingsLease))
		} else if err := wait.Sleep(ctx, pauses.NextBackOff()); err != nil {
			return errStaleSettings(err)
		}
	}
	return nil
}

func (l *settingsLease) extend(until int64) {
	for end := l.end.Load(); end < until && !l.end.CompareAndSwap(end, until); end = l.end.Load() {
	}
}

// hasSettings reports whether the adopted state has the changes that a partition knows of.
func (co *Coordinator) hasSettings(ctx context.Context, id object.PartitionID) (bool, error) {
	if id != object.Control {
		var epoch uint64
		err := co.InView(ctx, id, func(v *namespace.View) (err error) {
			epoch, err = v.SettingsEpoch()
			return err
		})
		if err != nil || epoch <= co.Cluster.State().Epoch {
			return err == nil, err
		}
		// The control group decides: after a recovery, its epoch may be below the partition's.
	}
	current, err := co.Control(ctx)
	if err != nil && id != object.Control {
		return false, errStaleSettings(err)
	}
	return err == nil && member.SettingsDigest(current) == co.Cluster.SettingsDigest(), err
}

func errStaleSettings(cause error) error {
	return object.Errorf(object.KindUnavailable, "this node cannot confirm the bucket settings: try again: %w", cause)
}

// AnnounceSettings records in every data partition that bucket settings have changed. It must follow
// the change's commit, and precede the wait for other nodes.
func (co *Coordinator) AnnounceSettings(ctx context.Context) error {
	state, err := co.Control(ctx)
	if err != nil {
		return err
	}
	var g errgroup.Group
	g.SetLimit(64)
	for id := range co.PartitionIDs(FirstData) {
		g.Go(func() error {
			_, err := co.Apply(ctx, id, &namespace.Command{RaiseSettings: &namespace.RaiseSettings{Epoch: state.Epoch}})
			if err != nil {
				return object.Errorf(object.KindUnavailable,
					"the setting is stored, but partition %d has not recorded it: set it again before you rely on it: %w", id, err)
			}
			return nil
		})
	}
	return g.Wait()
}
