package jobs

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	// FailingAfter is for how long the runs of a task must fail before its job counts as failing.
	FailingAfter = 5 * time.Minute
	// HungAfter is for how long a run may make no progress before its job counts as failing.
	HungAfter = 30 * time.Minute
	// logEvery is the time between two log messages about a series of failures.
	logEvery      = time.Minute
	maxErrorBytes = 1024
)

// task is a Task that has been started. Runner.mu guards the fields after changed.
type task struct {
	Task
	runner  *Runner
	job     *job
	changed wait.Signal // due has moved

	due, restUntil     time.Time
	suspended          string // the state that kept it from its last run
	started, succeeded time.Time
	cancel             context.CancelFunc // nil between runs
	watch              *progress.Watch    // of the current run
	requests, served   int
	retries            *backoff.ExponentialBackOff // the pauses after failures
	failures           series
}

// series is the failures since the last success.
type series struct {
	first, last, logged time.Time
	text                string
}

func (t *task) loop(ctx context.Context) {
	for t.await(ctx) && t.runOnce(ctx) {
	}
	t.runner.mu.Lock()
	defer t.runner.mu.Unlock()
	if ctx.Err() != nil {
		t.serve(t.requests, "the work has ended, or moved to another node")
	}
	delete(t.job.tasks, t)
}

// await returns true when the task is due, and false when ctx ends.
func (t *task) await(ctx context.Context) bool {
	for wake, woken := t.Wake, false; ctx.Err() == nil; {
		t.runner.mu.Lock()
		if woken && t.restUntil.Before(t.due) {
			t.due = t.restUntil
		}
		pause := time.Until(t.due)
		t.runner.mu.Unlock()
		if pause <= 0 {
			return true
		}
		select {
		case <-wake:
			wake, woken = nil, true
		case <-time.After(pause):
		case <-t.changed:
		case <-ctx.Done():
		}
	}
	return false
}

// suspension returns the state that keeps the task from running and its reason, or "".
func (t *task) suspension() (state, reason string) {
	switch {
	case t.Leads != nil && !t.Leads():
		return api.JobStandby, "the leadership has moved, so run the job again"
	case t.runner.isPaused(t.job):
		return api.JobPaused, "the job is paused"
	case t.Blocked != nil:
		if reason = t.Blocked(); reason != "" {
			state = api.JobBlocked
		}
	}
	return state, reason
}

// runOnce runs the task unless it is suspended, and reports whether it goes on.
func (t *task) runOnce(ctx context.Context) bool {
	t.Wake.Clear() // this run covers it
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ctx, watch := progress.Start(ctx)
	info := t.begin(cancel, watch)
	if info == nil {
		if t.OnSuspend != nil {
			t.OnSuspend()
		}
		return true
	}
	var next time.Duration
	var err error
	if ctx = context.WithValue(ctx, runKey{}, info); t.Step != nil {
		next, err = t.Step(ctx)
	} else {
		err = t.Run(ctx)
	}
	done := errors.Is(err, ErrDone)
	if done {
		err = nil
	} else if ctx.Err() != nil {
		next, err = Now, ErrSkipped
	}
	if report := t.end(info, next, err); report && err != nil {
		t.runner.Log.Warn("a background job failed and will be retried", "job", t.job.Name, "err", err)
	} else if report {
		t.runner.Log.Info("a background job works again", "job", t.job.Name)
	}
	return !done
}

// begin marks the task as running, or returns nil if it is suspended.
func (t *task) begin(cancel context.CancelFunc, watch *progress.Watch) *run {
	t.runner.mu.Lock()
	defer t.runner.mu.Unlock()
	var reason string
	now := time.Now()
	if t.suspended, reason = t.suspension(); t.suspended != "" {
		t.due, t.failures = now.Add(Aligned(min(t.Every, time.Minute))), series{}
		t.retries.Reset()
		if t.runner.pauses != nil { // or the node is still starting
			t.serve(t.requests, reason)
		}
		return nil
	}
	t.started, t.cancel, t.watch = now, cancel, watch
	return &run{runner: t.runner, requests: t.requests, requested: t.requests > t.served}
}

// Aligned returns the time until the next multiple of d, so that many tasks wake the process once.
func Aligned(d time.Duration) time.Duration { return d - time.Duration(time.Now().UnixNano())%d }

// end records a run and schedules the next. It reports whether the result belongs in the log.
func (t *task) end(info *run, next time.Duration, err error) (report bool) {
	t.runner.mu.Lock()
	defer t.runner.mu.Unlock()
	now, history, f := time.Now(), &t.job.history, &t.failures
	took := now.Sub(t.started)
	history.Seconds += took.Seconds()
	switch {
	case errors.Is(err, ErrSkipped):
		t.retries.Reset()
	case err == nil:
		report = f.last.Sub(f.first) >= logEvery
		t.failures = series{}
		t.retries.Reset()
		history.Runs++
		history.LastSuccess = now
		t.succeeded = now
		t.serve(info.requests, "")
	default:
		f.first, f.last, f.text = cmp.Or(f.first, now), now, errorText(err)
		if report = now.Sub(f.logged) >= logEvery; report {
			f.logged = now
		}
		next = cmp.Or(next, t.retries.NextBackOff())
		history.Runs++
		history.Failures++
		history.LastError, history.LastErrorAt = f.text, now
		t.serve(info.requests, f.text)
	}
	rest := time.Duration(0)
	if t.Rest != nil {
		rest = t.Rest(took)
	}
	t.started, t.cancel = time.Time{}, nil
	t.due, t.restUntil = now.Add(max(cmp.Or(next, t.Every), rest)), now.Add(rest)
	if t.requests > info.requests {
		t.due = now
	}
	return report
}

// serve ends the requests up to a number, with a failure unless that is "".
func (t *task) serve(requests int, failure string) {
	if requests > t.served && requests == t.requests && failure != "" {
		t.job.history.Request, t.job.history.RequestError = api.JobRequestFailed, failure
	}
	t.served = requests
}

// errorText returns an error as one line of bounded length.
func errorText(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	return strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "")
}
