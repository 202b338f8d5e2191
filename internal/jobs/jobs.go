// Package jobs runs a node's background work, and reports how it goes. See DESIGN.md.
package jobs

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Job is a kind of background work.
type Job struct {
	Name, Summary string
	// Unit is what the backlog counts, in the plural; "" for a job that has no queue.
	Unit string
	// Required says why the job cannot be paused; "" if it can.
	Required string
	// Tasks begin with Runner.Start. Runner.Work adds others.
	Tasks []Task
}

// The jobs that code outside their table refers to.
const (
	Check         = "check"
	Garbage       = "garbage"
	Lifecycle     = "lifecycle"
	MirrorRoles   = "mirror-roles"
	Mirrors       = "mirrors"
	Packs         = "packs"
	Schedules     = "snapshot-schedules"
	WebhookQueues = "webhook-queues"
	Webhooks      = "webhooks"
)

// Task is a part of a job. It needs Every, and either Run or Step.
type Task struct {
	// Run does the work once.
	Run func(context.Context) error
	// Step is a Run that may choose the pause before the next, in place of Every or the backoff.
	Step func(context.Context) (next time.Duration, _ error)

	// First is the pause before the first run, and Every that after a success.
	First, Every time.Duration
	// Wake ends a pause early, but not before Rest, which gets the duration of the last run.
	Wake wait.Signal
	Rest func(took time.Duration) time.Duration
	// The pause after a failure doubles from Retry to MaxRetry. By default, it begins with a minute,
	// and never exceeds Every.
	Retry, MaxRetry time.Duration

	// Leads reports whether the node has the leadership that the task needs. It must not block.
	Leads func() bool
	// Blocked returns what forbids a run now, or "". It must not block.
	Blocked func() string
	// OnSuspend is called in place of a run, to forget what only consecutive runs may rely on.
	OnSuspend func()
	// Backlog counts the work that waits. It may be called during a run, and calls no other node.
	Backlog func() int64
}

// Now is the pause of a Step that has more to do.
const Now = time.Nanosecond

var (
	// ErrSkipped is the result of a run that tried too little to count as a success.
	ErrSkipped = errors.New("the run was skipped")
	// ErrDone is the result of a run that succeeded, and ends its task.
	ErrDone = errors.New("the task is done")
)

// Runner runs the jobs of one node. It is safe for concurrent use.
type Runner struct {
	Log *slog.Logger
	// Go starts a goroutine that the node waits for when it closes.
	Go func(func())
	// Boost returns the factor by which work may speed up while the clients leave the nodes idle.
	Boost func() int64

	mu     sync.Mutex // guards what follows, and the state of all jobs and tasks
	jobs   []*job
	pauses map[string]time.Time // nil until SetPauses
	index  uint64               // of the pauses
}

type job struct {
	Job
	tasks   map[*task]bool
	history api.JobStatus // the counters, the last results, and how the last request ended
}

// Start starts the jobs, which run until ctx ends. Those that can be paused wait for SetPauses.
func (r *Runner) Start(ctx context.Context, table ...Job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, spec := range table {
		j := &job{Job: spec, tasks: map[*task]bool{}}
		r.jobs = append(r.jobs, j)
		for _, t := range spec.Tasks {
			added := r.add(j, t)
			r.Go(func() { added.loop(ctx) })
		}
	}
	slices.SortStableFunc(r.jobs, func(a, b *job) int { return strings.Compare(a.Name, b.Name) })
}

// Work runs a further task of a started job, until ctx ends or a run returns ErrDone.
func (r *Runner) Work(ctx context.Context, name string, t Task) {
	r.mu.Lock()
	j, err := r.find(name)
	if err != nil {
		panic(err) // the names are constants
	}
	added := r.add(j, t)
	r.mu.Unlock()
	added.loop(ctx)
}

func (r *Runner) add(j *job, t Task) *task {
	added := &task{Task: t, runner: r, job: j, changed: wait.NewSignal(), due: time.Now().Add(t.First),
		retries: wait.Doubling(cmp.Or(t.Retry, time.Minute), cmp.Or(t.MaxRetry, t.Every), 0)}
	j.tasks[added] = true
	return added
}

func (r *Runner) find(name string) (*job, error) {
	for _, j := range r.jobs {
		if j.Name == name {
			return j, nil
		}
	}
	return nil, object.Errorf(object.KindInvalid, "there is no job %q: 'bucketdb cluster jobs' lists them", name)
}

// Lookup returns a job, or fails with KindInvalid.
func (r *Runner) Lookup(name string) (Job, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	j, err := r.find(name)
	if err != nil {
		return Job{}, err
	}
	return j.Job, nil
}

// ShowError makes err the last error of a job without failing its run, for a cause outside the cluster.
func (r *Runner) ShowError(name string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if j, _ := r.find(name); j != nil {
		j.history.LastError, j.history.LastErrorAt = errorText(err), time.Now()
	}
}

// CheckResumed fails with KindConflict if an operator has paused a job, and like Lookup.
func (r *Runner) CheckResumed(name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, paused := r.pauses[name]; paused {
		return object.Errorf(object.KindConflict, "the job %s is paused: run 'bucketdb cluster jobs resume %[1]s' first", name)
	}
	_, err := r.find(name)
	return err
}

// SetPauses adopts the pauses as of a log index, unless it has later ones. They map the names of jobs
// to their beginning. It cancels the runs of those jobs.
func (r *Runner) SetPauses(index uint64, pauses map[string]time.Time) {
	if r.setPauses(index, pauses) {
		r.Log.Info("the pauses of background jobs have changed", "paused", slices.Sorted(maps.Keys(pauses)))
	}
}

func (r *Runner) setPauses(index uint64, pauses map[string]time.Time) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pauses != nil && index <= r.index {
		return false
	}
	changed = !maps.EqualFunc(r.pauses, pauses, time.Time.Equal)
	r.index, r.pauses = index, pauses
	for _, j := range r.jobs {
		for t := range j.tasks {
			if r.isPaused(j) && t.cancel != nil {
				t.cancel()
			} else if t.suspended == api.JobPaused && !r.isPaused(j) {
				t.due = time.Now()
				t.changed.Notify()
			}
		}
	}
	return changed
}

func (r *Runner) isPaused(j *job) bool {
	_, paused := r.pauses[j.Name]
	return j.Required == "" && (paused || r.pauses == nil)
}

// Request makes the tasks of a job run as soon as they can. JobStatus.Request shows the outcome.
func (r *Runner) Request(name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	j, err := r.find(name)
	if err != nil {
		return err
	}
	j.history.Request, j.history.RequestError = "", ""
	for t := range j.tasks {
		if state, reason := t.suspension(); state == api.JobBlocked {
			j.history.Request, j.history.RequestError = api.JobRequestFailed, reason
		} else if state != api.JobStandby {
			j.history.Request = cmp.Or(j.history.Request, api.JobRequestDone) // once no task is pending
			t.requests++
			t.due = time.Now()
			t.changed.Notify()
		}
	}
	return nil
}
