package check

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file runs a check on the checking node. See "The job" in DESIGN.md.

const (
	timeoutDivisor = 10
	maxTimeout     = 10 * time.Minute
)

// timeoutAt returns how long a check of some age waits for a failure to end.
func timeoutAt(age time.Duration) time.Duration { return min(age/timeoutDivisor, maxTimeout) }

// job is this node's part as a checking node. The lock order is changing, mu.
type job struct {
	changing      wait.Mutex // held while a check is proposed, saved or ended
	wake, unsaved wait.Signal

	mu           sync.Mutex // guards what follows
	record       record
	changed      chan struct{}      // closed and replaced when Running ends
	failingSince time.Time          // zero if the last run has made a step since it failed
	stopRun      context.CancelFunc // ends the latest run; nil before the first
}

// beginRun returns the record for a run, which stop ends if its check is canceled.
func (j *job) beginRun(stop context.CancelFunc) record {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.stopRun = stop
	return j.record
}

func (j *job) current() record {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.record
}

// replace makes r the record, ends the run of the previous one, and wakes those that wait for a check
// to end.
func (j *job) replace(r record) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.record, j.failingSince = r, time.Time{}
	if j.stopRun != nil {
		j.stopRun()
	}
	close(j.changed)
	j.changed = make(chan struct{})
}

// state is the content of a checkpoint.
type state struct {
	Era    uint64 // changes with a recovery
	Passes passes
	Pass   *pass
}

// Task runs the checks that this node is asked for, and continues one after a restart. Start it
// once the node is ready.
func (svc *Service) Task() jobs.Task {
	return jobs.Task{Every: 24 * time.Hour, Wake: svc.job.wake, Retry: retryPause, MaxRetry: 10 * time.Second, Run: svc.runJob,
		Backlog: func() int64 {
			if s := svc.job.current().Running; s != nil && s.Stage != stageDirectories.String() {
				return int64(s.Total - s.Done)
			}
			return 0
		}}
}

func (svc *Service) runJob(ctx context.Context) error {
	if jobs.Requested(ctx) {
		if _, err := svc.Start(ctx, Options{}); err != nil {
			return err
		}
	}
	runCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := svc.job.beginRun(cancel)
	if r.Running == nil || r.Running.isProposed() {
		return nil
	}
	status := *r.Running
	stop := svc.keepSaving(runCtx, status.ID)
	report, err := svc.continueCheck(runCtx, status, r.Checkpoint)
	stop()
	var encoded []byte
	if err == nil {
		encoded, err = encode(report)
	}
	j := &svc.job
	j.changing.Lock()
	defer j.changing.Unlock()
	switch r = j.current(); {
	case !r.isRunning(status.ID): // it was canceled
		return nil
	case err != nil && (ctx.Err() != nil || j.mayRetry(status.Started)):
		_ = svc.save(r) // logged, and costs only progress
	default:
		r = r.ended(encoded, err)
		_ = svc.save(r) // logged, and the clients still get the result
		j.replace(r)
	}
	return err
}

// cancelOwn ends the check that this node runs, and returns it, or nil if there is none. It does not
// wait for the run, which may hang, and whose further steps are ignored. An error means that the
// check has ended, but that a restart may resume it.
func (svc *Service) cancelOwn() (*Status, error) {
	j := &svc.job
	j.changing.Lock()
	defer j.changing.Unlock()
	r := j.current()
	if r.Running == nil {
		return nil, nil
	}
	// Not KindCanceled, which tells a server that its own client has left.
	r = r.ended(nil, object.Errorf(object.KindConflict, "an administrator has canceled it"))
	err := svc.save(r)
	j.replace(r)
	return r.Failed, err
}

// mayRetry records a failed run, and reports whether the timeout allows another.
func (j *job) mayRetry(started time.Time) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.failingSince.IsZero() {
		j.failingSince = time.Now()
	}
	return time.Since(j.failingSince)+retryPause < timeoutAt(j.failingSince.Sub(started))
}

// continueCheck makes the passes of a check, from a checkpoint on.
func (svc *Service) continueCheck(ctx context.Context, status Status, checkpoint []byte) (*Report, error) {
	era, err := svc.currentEra(ctx)
	if err != nil {
		return nil, err
	}
	c := svc.newChecker(defaultLimits())
	var s state
	if decode(checkpoint, &s) != nil || s.Era != era {
		s = state{Era: era, Pass: c.pass}
		s.Pass.Headers = planHeaders(status, len(svc.Cluster.Others())+1)
	}
	c.pass, c.helpers = s.Pass, &leaders{svc: svc}
	c.timeout = func() time.Duration { return max(1, timeoutAt(time.Since(status.Started))) } // 0 would never grow
	c.checkpoint = func() { svc.recordStep(status, &s) }
	for c.Stage != stageDamage {
		if err := svc.runPass(ctx, c); err != nil {
			return nil, err
		}
		if s.Passes.add(&c.Report) {
			c.enter(stageDamage)
			break
		}
		c.step(func() {
			s.Pass = newPass(c.limits)
			s.Pass.Measured, s.Pass.Headers = c.Measured, c.Headers.next(&c.findings)
			c.pass = s.Pass
		})
		if err := wait.Sleep(ctx, passPause); err != nil {
			return nil, err
		}
	}
	return &c.Report, svc.findDamaged(ctx, c)
}

// currentEra awaits the current map, and returns a number that every recovery raises.
func (svc *Service) currentEra(ctx context.Context) (uint64, error) {
	if err := svc.awaitMap(ctx); err != nil {
		return 0, err
	}
	r := svc.Coord.Partitions()[object.Control].Local()
	if r == nil {
		return 0, object.Errorf(object.KindUnavailable, "this node's replica of the control group is not open: try again")
	}
	return recovery.Era(r.Machine.Applied()), nil
}

// recordStep makes a checkpoint, and shows the progress.
func (svc *Service) recordStep(status Status, s *state) {
	status.Pass, status.Stage = s.Passes.Count+1, s.Pass.Stage.String()
	status.Done, status.Total = len(s.Pass.Done), int(svc.Coord.LastAnnounced())+1
	switch s.Pass.Stage {
	case stageDirectories:
		status.Done, status.Total = len(s.Pass.Measured), len(svc.Cluster.Others())+1
	case stageDamage:
		status.Pass--
	}
	checkpoint, err := encode(s)
	if err != nil { // the previous one is still valid
		svc.Background.LogFailure("recording the progress of a check", err)
		return
	}
	j := &svc.job
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.record.isRunning(status.ID) { // it was canceled
		return
	}
	j.record.Running, j.record.Checkpoint, j.failingSince = &status, checkpoint, time.Time{}
	j.unsaved.Notify()
}
