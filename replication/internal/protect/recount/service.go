// Package recount completes the directory renames that a recovery has torn, raises the link counts and
// chunk references that it has left too low, and keeps reclaiming paused until then. See DESIGN.md.
package recount

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service follows the recount on one node, and runs it while that leads the control group. It is safe
// for concurrent use.
type Service struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Log        *slog.Logger
	Labels     Labels
	Renames    Renames

	// Responds reports whether another node is running.
	Responds func(node string) bool
	// OnEnd is called when reclaiming resumes, unless that is during Tasks.
	OnEnd func()
	// Rows replaces defaultRows in tests.
	Rows int

	startEra     atomic.Uint64 // of the entry with which this process started
	failingSince time.Time     // see admitIfOverdue; only follow uses it
}

// Labels corrects the bucket labels of inodes.
type Labels interface {
	// QueueAll queues every name for verification.
	QueueAll(ctx context.Context) error
	// Drain works on the queues as long as proceed reports true, and reports whether they are done.
	Drain(ctx context.Context, proceed func() bool) (done bool, _ error)
}

const (
	pollInterval = 100 * time.Millisecond
	// After a failure the leader waits between these bounds, twice as long each time.
	minRetry, maxRetry = 100 * time.Millisecond, 10 * time.Second
)

// Tasks lets the node reclaim if no recount is due. Otherwise it returns the task that follows the
// recount to its end.
func (svc *Service) Tasks() []jobs.Task {
	if s, known := svc.localState(); known && !s.due {
		svc.Cluster.SetRecounted()
		return nil
	}
	return []jobs.Task{{First: pollInterval, Every: pollInterval, Retry: minRetry, MaxRetry: maxRetry, Run: svc.follow}}
}

func (svc *Service) follow(ctx context.Context) error {
	switch s, known := svc.localState(); {
	case !known:
	case !s.due:
		svc.Cluster.SetRecounted()
		svc.OnEnd()
		return jobs.ErrDone
	case !svc.Coord.LeadsControl():
		svc.failingSince = time.Time{}
	default:
		if err := svc.run(ctx, s.Era); err != nil {
			svc.admitIfOverdue(ctx, err)
			return err
		}
	}
	return nil
}

// Status describes a recount that has not ended.
type Status struct {
	Raised int64 // counts so far
	// DirectoriesUnchecked means that the nodes serve although a directory may still have two names.
	DirectoriesUnchecked bool
}

// Status returns nil unless this node's replica of the control group shows a recount.
func (svc *Service) Status() *Status {
	if svc.Cluster.Recounted() {
		return nil
	}
	s, known := svc.localState()
	if !known || !s.due {
		return nil
	}
	return &Status{Raised: s.Raised, DirectoriesUnchecked: s.hasUnplaced()}
}

// run continues the recount of an era until it ends, or this node no longer leads.
func (svc *Service) run(ctx context.Context, era uint64) error {
	root, err := svc.Coord.GetAttr(ctx, object.RootInode)
	if err != nil {
		return err
	}
	s := stateOf(root, era)
	if !s.due {
		return nil
	}
	svc.Log.Info("recounting references after a recovery; nothing is reclaimed until that has ended")
	if err := svc.Coord.InEvery(ctx, parallel, svc.resolveOpen); err != nil {
		return err
	}
	p := s.progress
	if p.Stage == placingDirectories {
		if err := svc.placeDirectories(ctx); err != nil {
			return err
		}
		p.Stage = raisingCounts
		if err := svc.saveProgress(ctx, p); err != nil {
			return err
		}
	}
	if p.Stage == raisingCounts {
		if done, err := svc.raiseCounts(ctx, &p); err != nil || !done {
			return err
		}
		if err := svc.Labels.QueueAll(ctx); err != nil {
			return err
		}
		p.Stage = relabeling
		if err := svc.saveProgress(ctx, p); err != nil {
			return err
		}
	}
	if done, err := svc.Labels.Drain(ctx, svc.Coord.LeadsControl); err != nil || !done {
		return err
	}
	if err := svc.saveEnd(ctx, era); err != nil {
		return err
	}
	svc.Log.Info("the recount has ended", "raised", p.Raised)
	return nil
}
