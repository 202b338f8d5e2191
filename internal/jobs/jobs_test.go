package jobs

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/pace"
	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

var errBroken = errors.New("broken")

// fixture runs one job on a simulated clock.
type fixture struct {
	*Runner
	t     *testing.T
	began time.Time

	state  sync.Mutex // guards what follows
	log    bytes.Buffer
	runs   []int // the seconds at which run was called
	result error
}

func simulate(t *testing.T, test func(*fixture)) {
	bubble.Test(t, func(t *testing.T) {
		f := &fixture{t: t, began: time.Now()}
		f.Runner = &Runner{Log: slog.New(slog.NewTextHandler(f, nil)), Go: func(fn func()) { go fn() }}
		test(f)
	})
}

func (f *fixture) Write(b []byte) (int, error) {
	f.state.Lock()
	defer f.state.Unlock()
	return f.log.Write(b)
}

func (f *fixture) start(tasks ...Task) {
	f.SetPauses(1, map[string]time.Time{})
	f.Start(f.t.Context(), Job{Name: "job", Tasks: tasks})
}

func (f *fixture) run(context.Context) error {
	f.state.Lock()
	defer f.state.Unlock()
	f.runs = append(f.runs, int(time.Since(f.began).Seconds()))
	return f.result
}

func (f *fixture) setResult(err error) {
	f.state.Lock()
	defer f.state.Unlock()
	f.result = err
}

// wantAfter lets time pass, and checks the job's state.
func (f *fixture) wantAfter(d time.Duration, state string) api.Job {
	f.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	job := f.StatusWithBacklogs()[0]
	if job.State != state {
		f.t.Fatalf("after %v the job is %+v, want %s", time.Since(f.began), job, state)
	}
	return job
}

func (f *fixture) wantRuns(seconds ...int) {
	f.t.Helper()
	f.state.Lock()
	defer f.state.Unlock()
	if !slices.Equal(f.runs, seconds) {
		f.t.Errorf("it ran at %v, want %v", f.runs, seconds)
	}
}

func (f *fixture) request() {
	if err := f.Request("job"); err != nil {
		f.t.Fatal(err)
	}
}

func TestFailuresBackOffAndMakeAJobFailing(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.setResult(errBroken)
		f.start(Task{Every: time.Hour, Retry: 20 * time.Second, MaxRetry: 100 * time.Second, Run: f.run})
		f.wantAfter(FailingAfter, api.JobRetrying)
		f.wantAfter(time.Minute, api.JobFailing)
		f.setResult(nil)
		job := f.wantAfter(70*time.Minute, api.JobIdle)
		f.wantRuns(0, 20, 60, 140, 240, 340, 440, 4040)
		if job.LastError != "broken" || job.Runs != 8 || job.Failures != 6 || job.LastSuccess.Sub(f.began) != 4040*time.Second {
			f.t.Errorf("after its recovery: %+v", job)
		}
		if log := f.log.String(); strings.Count(log, "failed") != 5 || strings.Count(log, "works again") != 1 {
			f.t.Errorf("the log is:\n%s", log)
		}
	})
}

func TestSkippedRunsAndOtherTasksHideNoFailure(t *testing.T) {
	simulate(t, func(f *fixture) {
		alternate := func(results ...error) Task {
			runs := 0
			return Task{Every: time.Second, Run: func(context.Context) error { runs++; return results[runs%len(results)] }}
		}
		f.start(alternate(errBroken, ErrSkipped, ErrSkipped), alternate(errors.New("passing"), nil), alternate(nil))
		time.Sleep(2 * FailingAfter)
		for range 6 {
			if job := f.wantAfter(time.Second, api.JobFailing); job.LastError != "broken" || !job.LastSuccess.IsZero() {
				f.t.Errorf("%+v", job)
			}
		}
	})
}

func TestWakeUpsCollapseAndWaitForTheRest(t *testing.T) {
	simulate(t, func(f *fixture) {
		wake := wait.NewSignal()
		f.start(Task{Every: time.Hour, Wake: wake, Rest: func(time.Duration) time.Duration { return 10 * time.Second }, Run: f.run})
		for _, seconds := range []time.Duration{1, 1, 1, 60} {
			f.wantAfter(seconds*time.Second, api.JobIdle)
			wake.Notify()
		}
		f.wantAfter(time.Minute, api.JobIdle)
		f.wantRuns(0, 10, 63)
	})
}

func TestSuspendedTaskStaysDue(t *testing.T) {
	simulate(t, func(f *fixture) {
		var leads atomic.Bool
		var reason atomic.Pointer[string]
		reason.Store(new("on hold"))
		f.start(Task{Every: time.Hour, Run: f.run, Leads: leads.Load, Blocked: func() string { return *reason.Load() }, Backlog: func() int64 { return 7 }})
		f.request()
		if job := f.wantAfter(90*time.Second, api.JobStandby); job.Backlog != 0 || job.Request != "" {
			f.t.Errorf("in standby: %+v", job)
		}
		leads.Store(true)
		f.request()
		if job := f.wantAfter(time.Minute, api.JobBlocked); job.Backlog != 7 || job.Reason != "on hold" || job.RequestError != "on hold" {
			f.t.Errorf("blocked: %+v", job)
		}
		reason.Store(new(""))
		f.wantAfter(time.Minute, api.JobIdle)
		f.wantRuns(180)
	})
}

func TestPausesInterruptRunsAndFollowTheLog(t *testing.T) {
	simulate(t, func(f *fixture) {
		none := map[string]time.Time{}
		f.Start(f.t.Context(), Job{Name: "job", Tasks: []Task{{Every: time.Hour, Run: func(ctx context.Context) error {
			return errors.Join(f.run(ctx), wait.Sleep(ctx, time.Minute))
		}}}})
		f.wantAfter(time.Second, api.JobPaused) // until the pauses are known
		f.SetPauses(1, none)
		f.wantAfter(time.Second, api.JobRunning)
		f.request()
		f.SetPauses(3, map[string]time.Time{"job": time.Now()})
		f.SetPauses(2, none)
		if job := f.wantAfter(time.Second, api.JobPaused); job.Runs != 0 || job.Request != api.JobRequestFailed {
			f.t.Errorf("interrupted: %+v", job)
		}
		f.SetPauses(4, none)
		f.wantAfter(time.Minute, api.JobIdle)
		f.wantRuns(1, 3)
	})
}

func TestRequestNeedsARunThatBeginsAfterIt(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.start(Task{Every: time.Hour, Run: func(ctx context.Context) error {
			if time.Sleep(time.Minute); Requested(ctx) {
				return f.run(ctx)
			}
			return nil
		}})
		f.setResult(errBroken)
		f.wantAfter(time.Second, api.JobRunning)
		f.request()
		got := []string{f.wantAfter(time.Minute, api.JobRunning).Request, f.wantAfter(time.Minute, api.JobRetrying).Request}
		f.setResult(ErrDone)
		f.request()
		got = append(got, f.wantAfter(time.Minute, api.JobStandby).Request)
		if want := []string{api.JobRequestPending, api.JobRequestFailed, api.JobRequestDone}; !slices.Equal(got, want) {
			f.t.Errorf("the requests were %v, want %v", got, want)
		}
	})
}

func TestSumShowsTheWorstNode(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	nodes := []api.JobStatus{
		{Node: "a", State: api.JobIdle, Backlog: 1, LastSuccess: at(9), LastError: "over", LastErrorAt: at(8)},
		{Node: "b", State: api.JobFailing, Backlog: 2, LastSuccess: at(2), LastError: "lasting", LastErrorAt: at(7), FailingSince: at(3)},
		{Node: "c", State: api.JobStandby, LastSuccess: at(1)},
	}
	want := nodes[1]
	want.Backlog = 3
	for range 2 {
		if slices.Reverse(nodes); Sum(nodes) != want {
			t.Errorf("the sum is %+v, want %+v", Sum(nodes), want)
		}
	}
}

func TestRunWithoutProgressFailsItsJob(t *testing.T) {
	simulate(t, func(f *fixture) {
		unstuck := make(chan struct{})
		f.start(Task{Every: time.Hour, Run: func(ctx context.Context) error {
			for range 24 * 60 {
				progress.Note(ctx)
				time.Sleep(time.Minute)
			}
			slow := pace.New(1, 0)
			_ = errors.Join(slow.Wait(ctx, 2*3600), slow.Wait(ctx, 1))
			<-unstuck
			return ErrDone
		}})
		f.wantAfter(23*time.Hour, api.JobRunning)
		f.wantAfter(3*time.Hour, api.JobRunning) // at the end of the wait for its rate
		job := f.wantAfter(HungAfter, api.JobFailing)
		if failing, _ := f.Names(); len(failing) != 1 || !strings.Contains(job.LastError, "no progress for 30m") {
			f.t.Errorf("the failing jobs are %q, and the error is %q", failing, job.LastError)
		}
		close(unstuck)
		f.wantAfter(0, api.JobStandby)
	})
}
