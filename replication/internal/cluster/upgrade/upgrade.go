// Package upgrade keeps a cluster in the formats of the previous release until the upgrade is
// finished, and finishes it. See DESIGN.md.
package upgrade

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// trialPeriod is how long every member runs this build before the upgrade finishes by itself.
	trialPeriod = 7 * 24 * time.Hour
	// checkInterval is how often a node looks whether it should finish an open upgrade.
	checkInterval = 10 * time.Second
)

// Service is one node's part in an upgrade. It is safe for concurrent use.
type Service struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Peers      *peers.Tracker
	Dir        *datadir.Dir
	Log        *slog.Logger

	// Hold keeps the upgrade from finishing by itself while this node runs.
	Hold bool

	runtime runtime
}

// HandleCalls registers the handlers for calls from other nodes.
func (svc *Service) HandleCalls() { svc.Cluster.Net.HandleCall(member.MethodSeal, svc.serveSeal) }

// Describe returns this node's part, for its info.
func (svc *Service) Describe() peers.UpgradeInfo {
	info := peers.UpgradeInfo{Protocol: svc.Dir.Protocol, Revision: formats.RevisionOf(svc.Dir.Protocol),
		Held: svc.Hold, SealedFor: svc.Dir.SealedFor()}
	if s := svc.Cluster.State(); s != nil {
		info.Floor = s.Floor.Version
	}
	if !svc.finished() {
		info.Ran = svc.runtime.total()
	}
	return info
}

// Task counts this node's running time, and finishes the upgrade when that is due. It records this
// start before it returns, so that even a process that ends at once keeps the count.
func (svc *Service) Task() jobs.Task {
	playsOlder := svc.Dir.Protocol < formats.Protocol
	if !playsOlder && !svc.finished() {
		svc.Log.Info("the upgrade is not finished: the cluster keeps the formats of the previous release, and this node "+
			"can return to it; see 'bucketdb cluster upgrade'", "previous", formats.PreviousRelease)
		_ = svc.countRuntime() // the first run tries again
	}
	return jobs.Task{Every: checkInterval, Run: func(context.Context) error {
		if playsOlder {
			return jobs.ErrDone
		} else if svc.finished() {
			return cmp.Or(svc.removeRuntime(), jobs.ErrDone)
		}
		return errors.Join(svc.countRuntime(), svc.finishIfDue())
	}}
}

// Close records the running time. Call it once the Task has ended.
func (svc *Service) Close() {
	if svc.finished() {
		return
	}
	if err := svc.saveRuntime(); err != nil {
		svc.Log.Warn("cannot record how long this build has run", "err", err)
	}
}

func (svc *Service) finished() bool { return svc.Cluster.Uses(formats.Newest) }

func (svc *Service) period() time.Duration { return cmp.Or(svc.Cluster.Env.UpgradeAfter, trialPeriod) }

// finishIfDue continues an interrupted finish, or at the control leader begins one that is due.
func (svc *Service) finishIfDue() error {
	ctx, cancel := context.WithTimeout(svc.Background.Context(), finishTimeout)
	defer cancel()
	leads := svc.Coord.LeadsControl()
	switch state := svc.LocalState(ctx); {
	case svc.Dir.Sealed(), leads && state == Finishing:
		return svc.complete(ctx, formats.Newest)
	case !leads || state != Pending || svc.runtime.total() < svc.period():
		return nil
	}
	s, members, err := svc.survey(ctx, formats.Newest)
	if object.IsKind(err, object.KindUnavailable) { // it waits for a member, which the status shows
		return nil
	} else if err != nil {
		return err
	}
	if status := svc.StatusOf(ctx, s, true, members); status.State != Pending || status.FinishesIn > 0 {
		return nil
	}
	switch err := svc.createIntent(ctx, txn.Mutation{}, formats.Protocol, intentFinishing); {
	case object.IsKind(err, object.KindExists): // a hold came first
		return nil
	case err != nil:
		return err
	}
	svc.Log.Info("every node has run this build long enough, so the upgrade finishes", "period", svc.period())
	return svc.complete(ctx, formats.Newest)
}
