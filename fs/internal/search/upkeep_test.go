package search

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	pausedJobs feature = "pause-jobs"
	forcedJobs feature = "run-jobs"
)

// disturbUpkeep runs the nodes' background jobs out of turn, and pauses them, preferably during a run.
// Neither may change what clients see.
func (w *world) disturbUpkeep(operating context.Context) {
	if !w.has(pausedJobs) && !w.has(forcedJobs) {
		return
	}
	paused := map[*site][]string{}
	for rng := w.rng("upkeep"); wait.Sleep(operating, upTo(rng, 3*time.Second)) == nil; {
		s := pick(rng, w.sites...)
		list, err := s.admin.Jobs(operating)
		if err != nil {
			continue
		}
		job := pick(rng, list.Jobs...)
		if running := slices.DeleteFunc(list.Jobs, func(j api.Job) bool { return j.RunningSince.IsZero() }); len(running) > 0 && oneIn(rng, 2) {
			job = pick(rng, running...)
		}
		w.note("OPERATOR disturbs a job", "job", job.Name, "site", s.name)
		for i := 0; w.has(forcedJobs) && i < 2; i++ { // some jobs act on what they have seen twice
			w.use(forcedJobs)
			_, _ = s.admin.RunJob(operating, job.Name, "") // the faults may prevent it
		}
		if w.has(pausedJobs) && job.Required == "" {
			w.use(pausedJobs)
			paused[s] = append(paused[s], job.Name)
			s.pauseJob(job.Name, true)
			w.sleep(upTo(rng, pick(rng, time.Second, 10*time.Second)))
			s.pauseJob(job.Name, false)
		}
	}
	for _, s := range w.sites { // a recovery may have lost the end of a pause
		for _, name := range slices.Compact(slices.Sorted(slices.Values(paused[s]))) {
			s.pauseJob(name, false)
		}
	}
}

func (s *site) pauseJob(name string, pause bool) {
	s.persist("pause or resume a job", func() error {
		_, err := s.admin.PauseJob(s.ctx, name, pause)
		return err
	})
}

// checkUpkeep requires that every background job works again once the faults have ended.
func (w *world) checkUpkeep() {
	for _, s := range w.sites {
		w.eventually("a background job does not recover", func() error {
			list, err := s.admin.Jobs(s.ctx)
			if len(list.Problems) > 0 {
				return errors.New(list.Problems[0])
			}
			for _, job := range list.Jobs {
				if !job.FailingSince.IsZero() || !job.PausedSince.IsZero() {
					_, _ = s.admin.RunJob(s.ctx, job.Name, "") // its backoff may take an hour
					err = fmt.Errorf("%s is %s at %s: %s", job.Name, job.State, job.Node, job.LastError)
				}
			}
			return err
		})
	}
}
