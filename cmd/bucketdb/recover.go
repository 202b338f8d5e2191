package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// recoverFlags are those of cluster recover.
type recoverFlags struct {
	metadata, report, plan string
	lost                   []string
	force                  bool
}

const recoverHelp = `Recover a cluster that has permanently lost a majority of its nodes. Recovery works on stopped
nodes, changes nothing without --force, and is never automatic.

If one node survives, stop it and run there:

  bucketdb cluster recover --metadata DIR --lost n2,n3            shows what may be lost
  bucketdb cluster recover --metadata DIR --lost n2,n3 --force    recovers

If several nodes survive, stop them all, then run:

  bucketdb cluster recover --metadata DIR --report n1.json        on each surviving node
  bucketdb cluster recover --lost n3,n4,n5 --plan plan.json n1.json n2.json
                                                                  once, anywhere: shows and writes the plan
  bucketdb cluster recover --metadata DIR --plan plan.json --force
                                                                  on each surviving node

Each partition continues from its longest surviving log. Changes acknowledged after the end of
that log are lost. If --force is interrupted, run it again; the node will not start until then.

The recovered cluster has a new id and the same secret. A lost node that returns is refused, and
logs the reason; it can return with its data disks by 'bucketdb cluster rejoin --replace'.

The exit code is 0 on success, 1 on failure, and 2 for a usage error.`

// recoverCommand brings a cluster back that has lost a majority for good.
func (a *app) recoverCommand() *cobra.Command {
	var f recoverFlags
	c := &cobra.Command{
		Use:   "recover [flags] [REPORT...]",
		Short: "Recover a cluster that has permanently lost a majority of its nodes",
		Long:  recoverHelp,
		RunE: func(c *cobra.Command, files []string) error {
			if f.force && f.report != "" || f.report != "" && (f.plan != "" || len(f.lost) > 0 || len(files) > 0) {
				return cli.Usagef("--report can only be combined with --metadata")
			}
			if f.force && f.plan != "" && (len(f.lost) > 0 || len(files) > 0) {
				return cli.Usagef("--plan with --force applies an existing plan: omit --lost and the reports")
			}
			logger, err := a.logger(a.io.err)
			if err != nil {
				return err
			}
			cfg := replication.Config{MetadataPath: f.metadata, Logger: logger}
			switch {
			case f.report != "":
				return a.recoverReport(c.Context(), cfg, f.report)
			case f.force:
				return a.recoverForce(c.Context(), cfg, &f)
			}
			p, err := f.made(c.Context(), cfg, files)
			if err != nil {
				return err
			}
			return a.recoverShow(p, &f)
		},
	}
	flags := c.Flags()
	flags.StringVar(&f.metadata, "metadata", bucketdb.DefaultMetadataPath, "metadata `DIR` of the stopped node")
	flags.StringSliceVar(&f.lost, "lost", nil, "the permanently lost `NODES`, such as n2,n3")
	flags.StringVar(&f.report, "report", "", "write this node's report to `FILE`")
	flags.StringVar(&f.plan, "plan", "", "write the plan to `FILE`; with --force, apply it")
	flags.BoolVar(&f.force, "force", false, "recover, accepting the possible data loss")
	return c
}

func (a *app) recoverReport(ctx context.Context, cfg replication.Config, name string) error {
	r, err := replication.Inspect(ctx, cfg)
	if err != nil {
		return adviseStopped(err)
	}
	b, err := r.Encode()
	if err == nil {
		err = os.WriteFile(name, b, 0o600)
	}
	if err != nil {
		return err
	}
	return r.Print(a.io.out)
}

// made makes the plan: of the reports that are given, else of this node's own.
func (f *recoverFlags) made(ctx context.Context, cfg replication.Config, files []string) (*recovery.Plan, error) {
	var reports []*recovery.Report
	for _, name := range files {
		b, err := textfile.Read(name)
		if err != nil {
			return nil, err
		}
		r, err := recovery.DecodeReport(b)
		if err != nil {
			return nil, object.Errorf(object.KindOf(err), "%s: %w", name, err)
		}
		reports = append(reports, r)
	}
	if len(files) == 0 {
		r, err := replication.Inspect(ctx, cfg)
		if err != nil {
			return nil, adviseStopped(err)
		}
		reports = append(reports, r)
	}
	lost := make([]control.NodeID, len(f.lost))
	for i, id := range f.lost {
		lost[i] = control.NodeID(id)
	}
	return recovery.New(reports, lost, time.Now())
}

func (a *app) recoverShow(p *recovery.Plan, f *recoverFlags) error {
	if err := p.Print(a.io.out); err != nil {
		return err
	}
	next := "Nothing was changed. To recover, add --force."
	if f.plan != "" {
		b, err := p.Encode()
		if err == nil {
			err = os.WriteFile(f.plan, b, 0o600)
		}
		if err != nil {
			return err
		}
		next = fmt.Sprintf("Nothing was changed. The plan is in %s: apply it on each surviving node with --plan %s --force.", cli.Quote(f.plan), cli.Quote(filepath.Base(f.plan)))
	} else if len(p.Left) > 1 {
		next = "Nothing was changed. To continue, write this plan to a file with --plan FILE, and apply it on each surviving node."
	}
	_, err := fmt.Fprintf(a.io.out, "\n%s\n", next)
	return err
}

func (a *app) recoverForce(ctx context.Context, cfg replication.Config, f *recoverFlags) error {
	p, err := a.recoverPlan(ctx, cfg, f)
	if err != nil {
		return err
	}
	if err := p.Print(a.io.out); err != nil {
		return err
	}
	if err := replication.Recover(ctx, cfg, p); err != nil {
		return adviseStopped(err)
	}
	next := "Start this node now."
	if len(p.Left) > 1 {
		next = "Apply the same plan on the other surviving nodes, then start them all."
	}
	next += " Garbage collection of chunks is paused, because references to them may have been lost: 'bucketdb cluster " +
		"check' shows what is missing, and 'bucketdb cluster settings hold=no' resumes it."
	_, err = fmt.Fprintf(a.io.out, "\nDone: the cluster id is now %s. %s\n", p.To, next)
	return err
}

// recoverPlan is the plan to carry out: the file's, the one that was begun here, or one for
// the only node that is left.
func (a *app) recoverPlan(ctx context.Context, cfg replication.Config, f *recoverFlags) (*recovery.Plan, error) {
	if f.plan != "" {
		b, err := textfile.Read(f.plan)
		if err != nil {
			return nil, err
		}
		p, err := recovery.DecodePlan(b)
		if err != nil {
			return nil, object.Errorf(object.KindOf(err), "%s: %w", f.plan, err)
		}
		return p, needed(cfg, p)
	}
	if p, err := replication.Recovering(cfg); err != nil || p != nil {
		return p, err
	}
	p, err := f.made(ctx, cfg, nil)
	if err != nil {
		return nil, err
	}
	return p, needed(cfg, p)
}

// needed refuses what the cluster does by itself. One that has yet to serve after an upgrade cannot
// remove a node that had the only copy of a chunk.
func needed(cfg replication.Config, p *recovery.Plan) error {
	if p.Needed() || len(p.Lost) > 0 && replication.IsOutdated(cfg) {
		return nil
	}
	return object.Errorf(object.KindInvalid, "every partition still has a majority: start the surviving nodes, and remove the lost ones with `bucketdb cluster remove`")
}

// adviseStopped says what to do about errors of stopped nodes.
func adviseStopped(err error) error {
	switch {
	case object.IsKind(err, object.KindBusy):
		return cli.Advise(err, "Stop the node first.")
	case errors.Is(err, fs.ErrPermission):
		return cli.Advise(err, "Run this as the user that the node runs as.")
	}
	return err
}

// salvageCommand gets a single node past a damaged log.
func (a *app) salvageCommand() *cobra.Command {
	var metadata string
	var force bool
	c := &cobra.Command{
		Use:   "salvage",
		Short: "Keep what is readable of a single node's damaged log, and report what is lost",
		Long: `Replace the damaged write-ahead log of a stopped node that has no peers. Every change that can
still be read is kept, also those after the damage. The old log stays in wal.damaged-N.

  bucketdb cluster salvage --metadata DIR            shows what is lost
  bucketdb cluster salvage --metadata DIR --force    salvages the rest

A node whose damaged log has lost nothing does this by itself when it starts. If --force is
interrupted, run it again.`,
		Args: asUsage(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			logger, err := a.logger(a.io.err)
			if err != nil {
				return err
			}
			loss, err := replication.Salvage(c.Context(), replication.Config{MetadataPath: metadata, Logger: logger}, force)
			if err != nil {
				return adviseStopped(err)
			}
			next := "Nothing was changed. To salvage the rest, add --force."
			if force {
				next = "Done. Start the node now."
			}
			if force && loss.Any() {
				next += " Garbage collection of chunks is paused: 'bucketdb cluster check' names damaged files, and " +
					"'bucketdb cluster settings hold=no' resumes it."
			}
			_, err = fmt.Fprintf(a.io.out, "%s\n%s\n", lossText(loss), next)
			return err
		},
	}
	c.Flags().StringVar(&metadata, "metadata", bucketdb.DefaultMetadataPath, "metadata `DIR` of the stopped node")
	c.Flags().BoolVar(&force, "force", false, "salvage, accepting the loss")
	return c
}

// lossText says what a damaged log has lost.
func lossText(loss *replication.LogLoss) string {
	if !loss.Any() {
		return "The log is damaged, but no acknowledged change is lost.\n"
	}
	when := func(t time.Time, unknown string) string {
		if t.IsZero() {
			return unknown
		}
		return t.Local().Format("2006-01-02 15:04:05.000 MST")
	}
	var b strings.Builder
	for _, p := range loss.Periods {
		fmt.Fprintf(&b, "Changes made between %s and %s may be lost (%s, from offset %d).\n",
			when(p.After, "the start of the log"), when(p.Before, "the node's stop"), cli.Quote(p.Segment), p.Offset)
	}
	for _, p := range slices.Sorted(maps.Keys(loss.Entries)) {
		fmt.Fprintf(&b, "Partition %d has lost %s.\n", p, plural(int(loss.Entries[p]), "change"))
	}
	if len(loss.Uncertain) > 0 {
		fmt.Fprintf(&b, "The newest changes of %s may be lost: %v\n", plural(len(loss.Uncertain), "partition"), loss.Uncertain)
	}
	return b.String()
}

// detachCommand separates a copy of a node from the original's cluster.
func (a *app) detachCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "detach NAME DIR",
		Short: "Separate a stopped copy of a node from the original cluster, for a drill",
		Long: `Separate a stopped copy of a node's directories from the cluster that it was copied from. Run it
on the metadata DIR of every copy, with the same NAME, before you start them. The copies then form
their own cluster, and they and the original refuse each other's connections. This cannot be undone.

  bucketdb cluster detach drill1 /copy/n1/metadata

Start each copy under its usual --id, with the addresses of the copies in --join.`,
		Args: asUsage(cobra.ExactArgs(2)),
		RunE: func(_ *cobra.Command, args []string) error {
			metadata := args[1] // not a flag, which the environment could set to the original's
			logger, err := a.logger(a.io.err)
			if err != nil {
				return err
			}
			if err := replication.Detach(replication.Config{MetadataPath: metadata, Logger: logger}, args[0]); err != nil {
				return adviseStopped(err)
			}
			_, err = fmt.Fprintf(a.io.out, "%s now belongs to the copy %s of its cluster.\n", cli.Quote(metadata), args[0])
			return err
		},
	}
}
