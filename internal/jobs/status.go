package jobs

import (
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// states are the states of a job, from the one that needs the least attention to the worst.
var states = []string{api.JobStandby, api.JobIdle, api.JobPaused, api.JobRunning, api.JobBlocked, api.JobRetrying, api.JobFailing}

var requestStates = []string{"", api.JobRequestDone, api.JobRequestFailed, api.JobRequestPending}

// Status describes the jobs on this node, without their backlogs. It reads no disk.
func (r *Runner) Status() []api.Job {
	list, _ := r.status()
	return list
}

// StatusWithBacklogs is Status, and counts the backlogs.
func (r *Runner) StatusWithBacklogs() []api.Job {
	list, counters := r.status()
	for i := range list {
		for _, count := range counters[i] {
			list[i].Backlog += count()
		}
	}
	return list
}

func (r *Runner) status() (list []api.Job, counters [][]func() int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	counters = make([][]func() int64, len(r.jobs))
	for i, j := range r.jobs {
		sum := j.history
		sum.State = api.JobStandby
		for t := range j.tasks {
			s := t.status()
			if merge(&sum, s); s.LastError != "" && t.succeeded.Before(sum.LastSuccess) {
				sum.LastSuccess = t.succeeded // the other tasks must not hide it
			}
			if t.Backlog != nil && s.State != api.JobStandby {
				counters[i] = append(counters[i], t.Backlog)
			}
		}
		if !r.pauses[j.Name].IsZero() && len(j.tasks) == 0 {
			sum.State = api.JobPaused
		}
		list = append(list, api.Job{Name: j.Name, Summary: j.Summary, Unit: j.Unit, Required: j.Required, PausedSince: r.pauses[j.Name], JobStatus: sum})
	}
	return list, counters
}

func (t *task) status() api.JobStatus {
	s := api.JobStatus{State: api.JobIdle, RunningSince: t.started}
	if t.requests > t.served {
		s.Request = api.JobRequestPending
	}
	switch state, reason := t.suspension(); {
	case t.cancel != nil:
		s.State = api.JobRunning
	case state == "":
		s.NextRun = t.due
	default:
		if s.State = state; state == api.JobBlocked {
			s.Reason = reason
		}
		return s
	}
	if f := t.failures; !f.first.IsZero() {
		s.State, s.FailingSince, s.LastError, s.LastErrorAt = api.JobRetrying, f.first, f.text, f.last
		if f.last.Sub(f.first) >= FailingAfter {
			s.State = api.JobFailing
		}
	}
	if t.cancel != nil && time.Since(t.watch.Last()) >= HungAfter {
		last := t.watch.Last()
		s.State, s.FailingSince, s.LastErrorAt = api.JobFailing, earliest(s.FailingSince, last), time.Now()
		s.LastError = fmt.Sprintf("its run has made no progress for %v: check this node's disks, and restart it", time.Since(last).Round(time.Minute))
	}
	return s
}

// Sum describes a job in the whole cluster. See api.Job.
func Sum(nodes []api.JobStatus) api.JobStatus {
	sum := api.JobStatus{State: api.JobStandby}
	var successes []time.Time
	for _, s := range nodes {
		if merge(&sum, s); s.State != api.JobStandby {
			successes = append(successes, s.LastSuccess)
		} else if s.LastSuccess.After(sum.LastSuccess) {
			sum.LastSuccess = s.LastSuccess
		}
	}
	if len(successes) > 0 {
		sum.LastSuccess = slices.MinFunc(successes, time.Time.Compare)
	}
	return sum
}

// merge adds a task to its job, or a node to the cluster, except for the last success. An error that
// lasts takes precedence over a later one.
func merge(sum *api.JobStatus, s api.JobStatus) {
	worse := slices.Index(states, s.State) - slices.Index(states, sum.State)
	if !s.FailingSince.IsZero() && worse > 0 || (sum.FailingSince.IsZero() || worse == 0) && s.LastErrorAt.After(sum.LastErrorAt) {
		sum.Node, sum.LastError, sum.LastErrorAt = s.Node, s.LastError, s.LastErrorAt
	}
	if worse > 0 {
		sum.State, sum.Reason = s.State, s.Reason
	}
	if slices.Index(requestStates, s.Request) > slices.Index(requestStates, sum.Request) {
		sum.Request, sum.RequestError = s.Request, s.RequestError
	}
	sum.FailingSince = earliest(sum.FailingSince, s.FailingSince)
	sum.RunningSince = earliest(sum.RunningSince, s.RunningSince)
	sum.NextRun = earliest(sum.NextRun, s.NextRun)
	sum.Backlog += s.Backlog
	sum.Runs += s.Runs
	sum.Failures += s.Failures
	sum.Seconds += s.Seconds
}

// earliest ignores a zero time.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// Names returns the names of the jobs on this node that keep failing, and of the paused ones.
func (r *Runner) Names() (failing, paused []string) {
	for _, j := range r.Status() {
		if j.State == api.JobFailing {
			failing = append(failing, j.Name)
		}
		if !j.PausedSince.IsZero() {
			paused = append(paused, j.Name)
		}
	}
	return failing, paused
}
