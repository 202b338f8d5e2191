package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkCommand has the cluster compare its store with its invariants.
func (a *app) checkCommand() *cobra.Command {
	var timeout time.Duration
	var last, cancelRunning bool
	var o api.CheckOptions
	c := &cobra.Command{
		Use:   "check",
		Short: "Check the consistency of the store",
		Long: `Check the consistency of the store: every name refers to an inode, every inode has its names,
counts are correct, and the recorded chunks match the files on disk. The check reads all metadata
and no data, and changes no data. The nodes share the work, and keep serving.

The command starts a check, and shows its progress. If one is running, the command waits for it and
then starts another, because that one may have missed recent damage; --attach only waits. The
check goes on if the command ends. --cancel ends it, and 'bucketdb cluster jobs pause check'
suspends it.

A chunk's header shows a misplaced shard, or a file that is not the recorded one, but costs a disk
seek. A cluster reads headers for the first 30 minutes, and compares only the file names of the
remaining chunks. A single node compares only names. --headers reads all headers, which can take
days on hard disks. The report says which was done.

The check also compares the replicas of each partition: it appends an empty entry to the
partition's log, and every replica hashes its metadata as of that entry.

The report explains each kind of finding and what to do about it. For scripts, --json lists
the kinds under "findings":
  missing-data  a chunk is recorded, but its file is not on disk or has the wrong header
  references    a chunk's reference count is wrong
  names         names, inodes, types and link counts are inconsistent
  stray-data    a chunk is on disk but not recorded; harmless, and the node deletes it
  not-checked   a node did not respond, so its data was not checked
  locks         the locks on a file are inconsistent
  usage         a bucket's recorded usage is wrong
  snapshots     the records kept for snapshots are inconsistent
  replicas      the replicas of a partition differ

The exit code is 0 if all invariants hold, which stray-data alone does not change; 1 if one is
violated or the check could not run; and 2 for a usage error.`,
		Args: asUsage(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			ctx := c.Context()
			if c.Flags().Changed("timeout") {
				if timeout <= 0 {
					return cli.Usagef("--timeout is %s; it must be more than 0", timeout)
				}
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, timeout)
				defer cancel()
			}
			if cancelRunning {
				if last || o.Attach || o.Headers {
					return cli.Usagef("--cancel cannot be combined with --last, --attach or --headers")
				}
				return a.cancelCheck(ctx)
			}
			s, err := a.check(ctx, last, o)
			if err != nil {
				return err
			}
			switch {
			case a.asJSON:
				err = a.printJSON(s.Result)
			case last:
				err = a.printCheck(*s.Result, s.Ended)
			default:
				err = a.printCheck(*s.Result, time.Time{})
			}
			if err != nil {
				return err
			}
			return verdict(*s.Result)
		},
	}
	a.endpointFlag(c)
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	c.Flags().BoolVar(&last, "last", false, "print the report of the last check, and start none")
	c.Flags().BoolVar(&o.Attach, "attach", false, "accept the report of a check that is already running")
	c.Flags().BoolVar(&o.Headers, "headers", false, "read the header of every copy and shard, however long it takes")
	c.Flags().BoolVar(&cancelRunning, "cancel", false, "cancel the check that is running, and start none")
	c.Flags().DurationVar(&timeout, "timeout", 0, "stop waiting after this `TIME` (default: no limit)")
	return c
}

// check returns a check that has a result.
func (a *app) check(ctx context.Context, last bool, o api.CheckOptions) (s api.CheckStatus, _ error) {
	client, err := a.client(api.ClientOptions{})
	if err != nil {
		return s, err
	}
	defer client.Close()
	if last {
		if s, err = client.LastCheck(ctx); err == nil && s.Result == nil {
			err = object.Errorf(object.KindInternal, "the last check has no result")
		} else if object.IsKind(err, object.KindNotFound) {
			err = cli.Advise(err, "Run the command without --last, or bring back the node that began the last check.")
		} else if err == nil && o.Headers && !s.Result.AllHeaders {
			err = cli.Advise(object.Errorf(object.KindNotFound, "the last check did not read all headers"), "Run the command without --last.")
		}
		return s, err
	}
	o.Progress = a.checkProgress()
	s, err = client.RunCheck(ctx, o)
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		err = cli.Advise(object.Errorf(object.KindTimeout, "the check has not ended in time"),
			"Run the command again with --attach and a longer --timeout. The check goes on meanwhile.")
	case object.IsKind(err, object.KindBusy) && o.Headers:
		err = cli.Advise(err, "Wait for that check with --attach, or end it with --cancel. Then try again.")
	case object.IsKind(err, object.KindConflict) && s.Error != "":
		err = cli.Advise(err, "Run the command again for a new check, or with --last for the previous report.")
	}
	return s, err
}

func (a *app) cancelCheck(ctx context.Context) error {
	client, err := a.client(api.ClientOptions{})
	if err != nil {
		return err
	}
	defer client.Close()
	s, err := client.CancelCheck(ctx)
	if object.IsKind(err, object.KindNotFound) {
		return cli.Advise(err, "'bucketdb cluster check --last' prints the last report.")
	} else if err != nil {
		return err
	}
	if a.asJSON {
		return a.printJSON(s)
	}
	_, err = fmt.Fprintf(a.io.out, "canceled the check that node %s began at %s\n", cli.OneLine(s.Node), s.Started.Local().Format(time.DateTime))
	return err
}

// checkProgress returns a function that prints a line whenever a check that is not brief has advanced.
func (a *app) checkProgress() func(api.CheckStatus, bool) {
	shown := ""
	announced := false
	return func(s api.CheckStatus, earlier bool) {
		if earlier && !announced {
			fmt.Fprintf(a.io.err, "a check has been running since %s; another follows it, unless you use --attach\n", s.Started.Local().Format(time.DateTime))
			announced = true
		}
		unit := "partitions"
		if s.Stage == "directories" {
			unit = "nodes"
		}
		line := fmt.Sprintf("node %s, pass %d, %s: %d of %d %s", s.Node, s.Pass, s.Stage, s.Done, s.Total, unit)
		if line != shown && s.Seconds >= 1 && (!a.asJSON || cli.Terminal(a.io.err) != nil) {
			fmt.Fprintf(a.io.err, "checking for %s: %s\n", time.Duration(s.Seconds)*time.Second, cli.OneLine(line))
			shown = line
		}
	}
}

// printCheck is the report as people read it. It omits a zero time.
func (a *app) printCheck(r api.CheckResult, ended time.Time) error {
	w := columns(a.io.out)
	fmt.Fprintf(w, "node\t%s\n", r.Node)
	if !ended.IsZero() {
		fmt.Fprintf(w, "ended\t%s\n", ended.Local().Format(time.DateTime))
	}
	fmt.Fprintf(w, "checked\t%d inodes, %d names, %d extents, %d chunks\n", r.Inodes, r.Dentries, r.Extents, r.Chunks)
	if r.AllHeaders {
		fmt.Fprintf(w, "headers\tall read, on the nodes that responded\n")
	} else if r.NamesOnly > 0 {
		fmt.Fprintf(w, "headers\tnot read for %d chunks, of which only names were compared; --headers reads all\n", r.NamesOnly)
	}
	fmt.Fprintf(w, "in progress\t%d changes, %d removals (not errors)\n", r.Open, r.Garbage)
	if r.Replicas > 0 {
		fmt.Fprintf(w, "replicas\t%d compared by hash\n", r.Replicas)
	}
	for _, name := range r.Damaged {
		fmt.Fprintf(w, "damaged file\t%s\n", cli.OneLine(name))
	}
	result := "every invariant holds"
	if !r.OK {
		result = problemsText(r)
	}
	fmt.Fprintf(w, "result\t%s\n", result)
	if err := w.Flush(); err != nil {
		return err
	}
	for _, f := range r.Findings {
		if err := a.printFinding(f); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) printFinding(f api.Finding) error {
	if _, err := fmt.Fprintf(a.io.out, "\n%s (%s)\n  %s\n  What to do: %s\n", f.Kind, countOf(f), f.Meaning, f.Advice); err != nil {
		return err
	}
	for _, p := range f.Problems {
		if _, err := fmt.Fprintf(a.io.out, "    %s\n", cli.OneLine(p)); err != nil {
			return err
		}
	}
	return nil
}

func problemsText(r api.CheckResult) string {
	n, uncounted := r.Problems(), false
	for _, f := range r.Findings {
		n += f.Unlisted
		uncounted = uncounted || f.Truncated && f.Unlisted == 0
	}
	switch {
	case uncounted:
		return fmt.Sprintf("%d or more problems", n)
	case n == 1:
		return "1 problem"
	}
	return fmt.Sprintf("%d problems", n)
}

// countOf is how many problems a finding has, and lists.
func countOf(f api.Finding) string {
	switch {
	case f.Unlisted > 0:
		return fmt.Sprintf("%d, of which %d are listed", len(f.Problems)+f.Unlisted, len(f.Problems))
	case f.Truncated: // by a server that does not count them
		return fmt.Sprintf("%d or more", len(f.Problems))
	}
	return fmt.Sprint(len(f.Problems))
}

// verdict is the error that makes the exit code; nil: all invariants hold.
func verdict(r api.CheckResult) error {
	if r.OK {
		return nil
	}
	unchecked := func(f api.Finding) bool { return f.Kind == api.FindingUnchecked }
	fault := func(f api.Finding) bool { return f.Kind != api.FindingStray && !unchecked(f) }
	if slices.ContainsFunc(r.Findings, unchecked) && !slices.ContainsFunc(r.Findings, fault) {
		return cli.Advise(object.Errorf(object.KindUnavailable, "the check is incomplete, because a node did not respond"),
			"Nothing is wrong with the rest. Check again when all nodes are up.")
	}
	if slices.ContainsFunc(r.Findings, func(f api.Finding) bool { return f.Kind == api.FindingReplicas }) {
		return cli.Advise(object.Errorf(object.KindCorrupt, "the cluster's replicas differ: %s", problemsText(r)),
			"The report names the node that differs and says what to do. Do not finish an open upgrade.")
	}
	err := object.Errorf(object.KindCorrupt, "the store of node %s is inconsistent: %s", r.Node, problemsText(r))
	if r.Open > 0 {
		return cli.Advise(err, "Changes were in progress and may have been reported as problems: check again in 30 seconds. "+
			"Problems that remain are real; the report says what to do.")
	}
	return cli.Advise(err, "The report says what each finding means and what to do about it.")
}
