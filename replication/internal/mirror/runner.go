package mirror

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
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
	// pausePerRecord keeps Run from reading all records again after each change of one.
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
}

func taskOf(m *record) task {
	return task{m.Bucket, m.State, m.Since, m.Every, m.Rate, m.AllowUnencrypted}
}

// Run does this node's share of the work of all mirrors.
func (svc *Service) Run() {
	type running struct {
		context.Context
		cancel context.CancelFunc
	}
	ctx, workers := svc.Background.Context(), map[task]running{}
	for {
		var site namespace.Site
		var records []record
		svc.readLocally(ctx, func(v *namespace.View) (err error) {
			site, records, err = readAll(v)
			return err
		})
		svc.countFailing(&site, records)
		former := workers
		workers = map[task]running{}
		assign := func(t task, idle bool, work func(context.Context)) {
			if w, found := former[t]; found && w.Err() == nil { // that of an idle bucket ends by itself
				workers[t] = w
				delete(former, t)
			} else if !idle {
				own, cancel := context.WithCancel(ctx)
				workers[t] = running{own, cancel}
				svc.Background.Go(func() {
					defer svc.Wake()
					defer cancel()
					work(own)
				})
			}
		}
		for _, m := range records {
			if svc.leads(svc.homeOf(&m)) {
				assign(taskOf(&m), svc.isIdle(&site, &m), func(ctx context.Context) { svc.work(ctx, &m) })
			}
		}
		if out := site.Outbound; out != nil && !out.Demoted && svc.leads(object.Control) {
			assign(task{since: int64(out.Requested)}, false, func(ctx context.Context) { svc.runSite(ctx, out.Requested) })
		}
		for _, w := range former {
			w.cancel()
		}
		if wait.Sleep(ctx, time.Duration(len(records))*pausePerRecord) != nil || svc.changed.Sleep(ctx, upkeepEvery) != nil {
			return
		}
	}
}

// homeOf returns the partition whose leader does the work of a record. A control leader of 0.3.0 does all.
func (svc *Service) homeOf(m *record) object.PartitionID {
	if (m.State == namespace.MirrorSending || m.State == namespace.MirrorDemoting) && svc.Cluster.Uses(formats.Sites) {
		return m.Bucket.Partition()
	}
	return object.Control
}

func (svc *Service) leads(id object.PartitionID) bool {
	partitions := svc.Coord.Partitions()
	return int(id) < len(partitions) && partitions[id].LeaderReplica() != nil
}

// errIdle ends the worker of an idle bucket.
var errIdle = errors.New("the bucket is idle")

// worker does the work of one task, on one goroutine. What it remembers only saves work.
type worker struct {
	*Service
	contacted time.Time // when a source last reached its target
	restUntil time.Time // see restFactor
	setback   setback
}

// work repeats the step of a record's state until ctx ends.
func (svc *Service) work(ctx context.Context, m *record) {
	own, w := taskOf(m), &worker{Service: svc}
	for pause := minPause; ctx.Err() == nil; {
		next, err := minPause, svc.reload(ctx, m)
		if err == nil && taskOf(m) == own {
			next, err = w.step(ctx, m)
		}
		switch {
		case err == errIdle:
			return
		case err == nil || ctx.Err() != nil:
			pause = minPause
		case isFull(err): // each attempt costs a survey
			next = max(pause, min(own.every, upkeepEvery))
			svc.recordFailure(ctx, m, own, err)
		default:
			next, pause = pause, min(2*pause, maxPause, max(own.every, time.Second))
			svc.recordFailure(ctx, m, own, err)
		}
		_ = wait.Sleep(ctx, next) // the loop ends with ctx
	}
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
	return upkeepEvery, w.Snapshots.PruneMirrored(ctx, m, earlierPoints, simhook.Size(simhook.EarlierPointLife, earlierPointsFor))
}

func (svc *Service) recordFailure(ctx context.Context, m *record, own task, failure error) {
	text := errorText(failure)
	if !m.Failing || m.Error != text {
		svc.Log.Warn("a mirror has failed, and will try again", "bucket", m.Name, "err", failure)
	}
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
