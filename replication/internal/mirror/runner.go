package mirror

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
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

// Run does the work of all mirrors, whenever this node leads the control group.
func (svc *Service) Run() {
	ctx, workers := svc.Background.Context(), map[task]context.CancelFunc{}
	tick := time.NewTicker(upkeepEvery)
	defer tick.Stop()
	for {
		svc.countFailing(ctx)
		running := workers
		workers = map[task]context.CancelFunc{}
		for _, m := range svc.ledRecords(ctx) {
			t := taskOf(&m)
			if workers[t] = running[t]; workers[t] == nil {
				own, cancel := context.WithCancel(ctx)
				workers[t] = cancel
				svc.Background.Go(func() { svc.work(own, &m) })
			}
			delete(running, t)
		}
		for _, cancel := range running {
			cancel()
		}
		select {
		case <-ctx.Done():
			return
		case <-svc.changed:
		case <-tick.C:
		}
	}
}

func (svc *Service) ledRecords(ctx context.Context) (list []record) {
	if r := svc.Coord.Partitions()[object.Control].LeaderReplica(); r != nil {
		svc.Background.LogFailure("reading the mirrors", coord.InLocalView(ctx, r, func(v *namespace.View) (err error) {
			list, err = v.Mirrors()
			return err
		}))
	}
	return list
}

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
	text := failure.Error()
	text = text[:min(len(text), maxErrorBytes)]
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
