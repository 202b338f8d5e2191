package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) jobsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "jobs [JOB]",
		Short: "Show, pause and run the background jobs",
		Long: `List the background jobs with their state, backlog, last success and last error. A row has the
worst state of all nodes, and the oldest of their last successes. With a JOB, show what it does and
a row for each node. Nodes count from their start. The command needs an administrator.`,
		Args: asUsage(cobra.MaximumNArgs(1)),
	}
	c.AddCommand(a.pauseJobCommand(true), a.pauseJobCommand(false), a.runJobCommand())
	return shown(a, c, func(client *api.Client, ctx context.Context) (api.Jobs, error) {
		if c.Flags().NArg() == 0 {
			return client.Jobs(ctx)
		}
		return fetchJob(ctx, client, c.Flags().Arg(0))
	}, a.printJobs)
}

// fetchJob returns a list with exactly one job.
func fetchJob(ctx context.Context, client *api.Client, name string) (api.Jobs, error) {
	list, err := client.Jobs(ctx)
	if list.Jobs = slices.DeleteFunc(list.Jobs, func(j api.Job) bool { return j.Name != name }); err == nil && len(list.Jobs) == 0 {
		err = fmt.Errorf("there is no job %q: 'bucketdb cluster jobs' lists them", name)
	}
	return list, err
}

func (a *app) printJobs(list api.Jobs) error {
	w := columns(a.io.out)
	if len(list.Jobs) == 1 {
		j := list.Jobs[0]
		fmt.Fprintf(w, "%s: %s.\n", j.Name, j.Summary)
		if !j.PausedSince.IsZero() {
			fmt.Fprintf(w, "It has been paused since %s.\n", j.PausedSince.Local().Format(time.DateTime))
		} else if j.Required != "" {
			fmt.Fprintf(w, "It cannot be paused: %s.\n", j.Required)
		}
		fmt.Fprintln(w, "\nNODE\tSTATE\tBACKLOG\tLAST SUCCESS\tNEXT RUN\tRUNS\tFAILURES\tLAST ERROR")
		for _, s := range j.Nodes {
			fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%s\n", cli.Quote(s.Node), jobColumns(s, j.Unit), s.Runs, s.Failures, jobErrorText(s, ""))
		}
	} else {
		fmt.Fprintln(w, "JOB\tSTATE\tBACKLOG\tLAST SUCCESS\tNEXT RUN\tLAST ERROR")
		for _, j := range list.Jobs {
			fmt.Fprintf(w, "%s\t%s\t%s\n", j.Name, jobColumns(j.JobStatus, j.Unit), jobErrorText(j.JobStatus, " on "+cli.Quote(j.Node)))
		}
	}
	for _, j := range list.Jobs {
		if j.Reason != "" {
			fmt.Fprintf(w, "%s is blocked, because %s.\n", j.Name, cli.OneLine(j.Reason))
		}
	}
	printProblems(w, list.Problems)
	return w.Flush()
}

// jobColumns returns the state, the backlog, the last success and the next run.
func jobColumns(s api.JobStatus, unit string) string {
	state, backlog, success, next := s.State, "-", "-", "-"
	if state == api.JobFailing {
		state = "FAILING for " + ageText(s.FailingSince)
	} else if state == api.JobRunning {
		state += " for " + ageText(s.RunningSince)
	}
	if unit == "bytes" {
		backlog = cli.Bytes(uint64(s.Backlog))
	} else if unit != "" {
		backlog = plural(int(s.Backlog), strings.TrimSuffix(unit, "s"))
	}
	if !s.LastSuccess.IsZero() {
		success = ageText(s.LastSuccess) + " ago"
	}
	if !s.RunningSince.IsZero() {
		next = "now"
	} else if !s.NextRun.IsZero() {
		next = "in " + roughDuration(max(time.Until(s.NextRun), 0))
	}
	return strings.Join([]string{state, backlog, success, next}, "\t")
}

func ageText(t time.Time) string { return roughDuration(max(time.Since(t), 0)) }

func jobErrorText(s api.JobStatus, place string) string {
	if s.LastError == "" {
		return "-"
	}
	return fmt.Sprintf("%s ago%s: %s", ageText(s.LastErrorAt), place, cli.OneLine(s.LastError))
}

func (a *app) pauseJobCommand(pause bool) *cobra.Command {
	c, state := &cobra.Command{Use: "resume JOB", Short: "End the pause of a job"}, "resumed"
	if pause {
		c, state = &cobra.Command{
			Use:   "pause JOB",
			Short: "Pause a job on all nodes",
			Long: `Pause a job on all nodes, and interrupt its current runs. The pause lasts through restarts, until
'bucketdb cluster jobs resume'. The exit code is 0 only if every node has stopped the job. The jobs
that keep the data safe, or that requests wait for, cannot be paused.`,
		}, "paused"
	}
	c.Args = asUsage(cobra.ExactArgs(1))
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		list, err := client.PauseJob(ctx, args[0], pause)
		if err != nil {
			return err
		} else if len(list.Problems) > 0 {
			return cli.Advise(fmt.Errorf("%s is %s, but not all nodes have confirmed that: %s", args[0], state, strings.Join(list.Problems, "; ")),
				"Those nodes follow by themselves once they are connected and upgraded. The command is safe to repeat.")
		}
		_, err = fmt.Fprintf(a.io.out, "%s is %s on all nodes\n", args[0], state)
		return err
	})
	a.endpointFlag(c)
	return c
}

func (a *app) runJobCommand() *cobra.Command {
	var w waitFlags
	var node string
	c := &cobra.Command{
		Use:   "run JOB",
		Short: "Run a job now, and wait for the result",
		Long: `Run a job now on all nodes that have its work, after any run that is in progress. The exit code is
0 if the run has succeeded on each. A run keeps the job's rates and grace periods, so some backlog
may remain. After a change of leaders, garbage first waits for about a minute.`,
		Args: asUsage(cobra.ExactArgs(1)),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			return a.runJob(ctx, client, args[0], node, w)
		}),
	}
	a.endpointFlag(c)
	w.flags(c)
	c.Flags().StringVar(&node, "on", "", "run it only on this `NODE`")
	return c
}

func (a *app) runJob(ctx context.Context, client *api.Client, name, node string, w waitFlags) error {
	list, err := client.RunJob(ctx, name, node)
	if err != nil {
		return err
	}
	run := jobRun{failures: list.Problems}
	for _, j := range list.Jobs {
		for _, s := range j.Nodes {
			if s.Request != "" {
				run.pending = append(run.pending, s.Node)
			}
		}
	}
	outcome := "has succeeded on " + plural(len(run.pending), "node")
	switch {
	case len(run.pending) == 0:
		outcome = "is in standby, and has nothing to do"
	case w.noWait:
		outcome = "has started on " + plural(len(run.pending), "node")
		run.update(list)
	default:
		err = a.pollProgress(ctx, w, name, func(ctx context.Context) (progress, error) {
			list, err := fetchJob(ctx, client, name)
			if err == nil {
				run.update(list)
			}
			return progress{left: len(run.pending), done: len(run.pending) == 0, remark: strings.Join(run.pending, ", ")}, err
		})
	}
	if len(run.failures) > 0 {
		err = errors.Join(err, fmt.Errorf("%s has not succeeded everywhere: %s", name, strings.Join(run.failures, "; ")))
	}
	if err != nil {
		return cli.Advise(err, "'bucketdb cluster jobs %s' shows its state on each node.", name)
	}
	_, err = fmt.Fprintln(a.io.out, name, outcome)
	return err
}

// maxSilentPolls is how often in a row a busy node may fail to report on a run.
const maxSilentPolls = 10

// jobRun follows a requested run.
type jobRun struct {
	pending, failures []string // nodes; sentences
	silences          map[string]int
}

// update takes a list with the one job.
func (r *jobRun) update(list api.Jobs) {
	nodes, earlier := list.Jobs[0].Nodes, r.silences
	r.silences = map[string]int{}
	r.pending = slices.DeleteFunc(r.pending, func(node string) bool {
		failure := "it has restarted, or no longer has this work"
		switch i := slices.IndexFunc(nodes, func(s api.JobStatus) bool { return s.Node == node }); {
		case i < 0:
			if r.silences[node] = earlier[node] + 1; r.silences[node] < maxSilentPolls {
				return false
			}
			failure = "it no longer responds"
		case nodes[i].Request == api.JobRequestFailed:
			failure = nodes[i].RequestError
		case nodes[i].Request != "":
			return nodes[i].Request == api.JobRequestDone
		}
		r.failures = append(r.failures, fmt.Sprintf("node %s: %s", node, failure))
		return true
	})
}
