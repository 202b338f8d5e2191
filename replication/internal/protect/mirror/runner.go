package mirror

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// upkeepEvery is how often a mirror that has nothing to do looks for snapshots to delete, and a
	// source checks on its target.
	upkeepEvery = time.Minute
	// The pause after a failure doubles within these bounds.
	minPause, maxPause = 250 * time.Millisecond, 30 * time.Second
	// A target keeps a few earlier points for a while, for the reads that are in progress.
	earlierPoints, earlierPointsFor = 8, 10 * time.Minute
	maxErrorBytes                   = 1024
	// pausePerRecord keeps the Task from reading all records again after each change of one.
	pausePerRecord = 50 * time.Microsecond
)

// task is what a worker was started for. Any difference replaces the worker.
type task struct {
	bucket           object.InodeID
	state            namespace.MirrorState
	since            int64
	every            time.Duration
	rate             int64
	allowUnencrypted bool
	deleted          bool
}

func taskOf(m *record) task {
	return task{m.Bucket, m.State, m.Since, m.Every, m.Rate, m.AllowUnencrypted, m.Target.Deleted}
}

// Task starts and stops the workers for this node's share of all mirrors.
func (svc *Service) Task() jobs.Task {
	type running struct {
		context.Context
		cancel context.CancelFunc
	}
	var workers map[task]running
	var records []record
	rest := func(time.Duration) time.Duration { return time.Duration(len(records)) * pausePerRecord }
	return jobs.Task{Every: upkeepEvery, Wake: svc.changed, Rest: rest, Run: func(context.Context) (err error) {
		var site namespace.Site
		records, err = txn.ReadLocal(svc.Coord.Partitions()[object.Control].Local(), func(v *namespace.View) (all []record, err error) {
			site, all, err = readAll(v)
			return all, err
		})
		svc.countFailing(&site, records)
		former := workers
		workers = map[task]running{}
		assign := func(t task, idle bool, work func(context.Context)) {
			if w, found := former[t]; found && w.Err() == nil { // that of an idle bucket ends by itself
				workers[t] = w
				delete(former, t)
			} else if !idle {
				own, cancel := context.WithCancel(access.RequireIntact(svc.Background.Context()))
				workers[t] = running{own, cancel}
				svc.Background.Go(func() {
					defer svc.Wake()
					defer cancel()
					work(own)
				})
			}
		}
		for _, m := range records {
			if svc.isAssigned(&m) {
				assign(taskOf(&m), svc.isIdle(&site, &m), func(ctx context.Context) { svc.work(ctx, &m) })
			}
		}
		if out := site.Outbound; out != nil && !out.Demoted && svc.Coord.LeadsControl() {
			assign(task{since: int64(out.Requested)}, false, func(ctx context.Context) { svc.runSite(ctx, out.Requested) })
		}
		for _, w := range former {
			w.cancel()
		}
		return err
	}}
}

// isAssigned reports whether this node does the work of a record.
func (svc *Service) isAssigned(m *record) bool {
	if m.State == namespace.MirrorSending || m.State == namespace.MirrorDemoting {
		return svc.Coord.Leads(m.Bucket)
	}
	return svc.Coord.LeadsControl()
}

// worker does the work of one task, on one goroutine. What it remembers only saves work.
type worker struct {
	*Service
	contacted time.Time // when a source last reached its target
	restUntil time.Time // see restFactor
	setback   setback
}

// work repeats the step of a record's state until ctx ends, or the bucket is idle.
func (svc *Service) work(ctx context.Context, m *record) {
	own, w, job := taskOf(m), &worker{Service: svc}, jobs.MirrorRoles
	if m.State == namespace.MirrorSending {
		job = jobs.Mirrors
	}
	var sentUpTo atomic.Int64
	sentUpTo.Store(m.Base.At)
	backlog := func() (buckets int64) {
		if job == jobs.Mirrors && svc.since(sentUpTo.Load()) > own.every {
			buckets = 1
		}
		return buckets
	}
	svc.Jobs.Work(ctx, job, jobs.Task{Backlog: backlog, Every: upkeepEvery, Retry: minPause, MaxRetry: min(maxPause, max(own.every, time.Second)),
		Step: func(ctx context.Context) (time.Duration, error) {
			next, err := minPause, svc.reload(ctx, m)
			if sentUpTo.Store(m.Base.At); err == nil && taskOf(m) == own {
				next, err = w.step(ctx, m)
			}
			if err == nil || err == jobs.ErrDone || err == jobs.ErrSkipped || ctx.Err() != nil {
				return max(next, jobs.Now), err
			}
			if next = 0; isFull(err) { // each attempt costs a survey
				next = max(minPause, min(own.every, upkeepEvery))
			}
			svc.recordFailure(ctx, m, own, err)
			return next, fmt.Errorf("bucket %s: %w", m.Name, err)
		}})
}

// step does the work of a state, and returns the time until it is due again.
func (w *worker) step(ctx context.Context, m *record) (time.Duration, error) {
	switch m.State {
	case namespace.MirrorSending:
		return w.send(ctx, m)
	case namespace.MirrorDemoting:
		return minPause, w.demote(ctx, m)
	case namespace.MirrorAttaching:
		return minPause, w.becomeTarget(ctx, m)
	case namespace.MirrorReverting, namespace.MirrorPromoting:
		return minPause, w.rollBack(ctx, m)
	case namespace.MirrorOpening:
		return minPause, w.admitClients(ctx, m)
	}
	err := w.Snapshots.PruneMirrored(ctx, m, earlierPoints, simhook.Size(simhook.EarlierPointLife, earlierPointsFor))
	if err == nil && m.Target.Deleted {
		err = w.measureDeleted(ctx, m)
	}
	return upkeepEvery, err
}

func (svc *Service) recordFailure(ctx context.Context, m *record, own task, failure error) {
	text := errorText(failure)
	err := svc.update(ctx, m, func(m *record) error {
		if taskOf(m) != own {
			return namespace.Superseded().Err()
		}
		m.Error, m.Failed, m.Failing = text, svc.now(), true
		return nil
	})
	if ctx.Err() == nil && !object.IsKind(err, object.KindBusy) {
		svc.Background.LogFailure("recording a mirror's failure", err)
	}
}

// errorText returns what a record stores of an error, or "" for nil.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	text := err.Error()
	return text[:min(len(text), maxErrorBytes)]
}
