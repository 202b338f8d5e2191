package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) backupCommand() *cobra.Command {
	c := &cobra.Command{Use: "backup", Short: "Back up buckets to a local directory, and restore them"}
	create, restore := a.backupCreateCommand(), a.backupRestoreCommand()
	a.endpointFlag(create)
	a.endpointFlag(restore)
	c.AddCommand(create, restore, a.backupListCommand(), a.backupFilesCommand(), a.backupCheckCommand(), a.backupForgetCommand(), a.backupKeyCommand())
	return c
}

// transfers are the flags of commands that move much.
type transfers struct {
	jobs  int
	quiet bool
}

func (f *transfers) add(c *cobra.Command) {
	c.Flags().IntVarP(&f.jobs, "jobs", "j", defaultJobs, "number of files to transfer in parallel")
	c.Flags().BoolVarP(&f.quiet, "quiet", "q", false, "do not show progress")
}

func (a *app) backupCreateCommand() *cobra.Command {
	var f transfers
	var key backupKey
	var o backup.Options
	var format int
	c := &cobra.Command{
		Use:   "create DIR [BUCKET...]",
		Short: "Back up the named buckets, or all buckets",
		Long: `Back up the named buckets, or all buckets, to a local directory while the cluster is in use.
Each run reads only what changed since the last one, and resumes an interrupted one.
'bucketdb backup restore' restores buckets, and extract.py in the directory extracts them as
files without BucketDB.

Each bucket is read from a snapshot, so its backup is one point in time. That needs the read
role in all buckets. The snapshot stays until the next run, which reads only the changes since.
If no snapshot can be used, the bucket is read file by file, which can miss a file that is renamed
meanwhile. Such a backup counts as incomplete without --allow-inconsistent.

Files that are encrypted in the cluster are saved only to a directory that has a --backup-key, or
as plaintext with --without-encryption.

A backup holds all versions, delete markers and locks. A directory of format 1, which has only
current files, is continued in format 2, and keeps its earlier snapshots.
If the cluster has a configuration key, each run also saves the sealed configuration.

The exit code is 1 if anything is missing from the backup; the output says what and why.`,
		Args: asUsage(cobra.MinimumNArgs(1)),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			k, err := key.read()
			if err != nil {
				return err
			}
			dir, err := backup.CreateWith(args[0], backup.DirOptions{Key: k, Format: format})
			if err != nil {
				return err
			}
			defer dir.Close()
			names := args[1:]
			if len(names) == 0 {
				if names, err = buckets(ctx, client, ""); err != nil {
					return err
				}
				if len(names) == 0 {
					return cli.Advise(errors.New("there are no buckets to back up"), "Check --endpoint, and that these credentials may read the buckets.")
				}
			}
			configuration, unsaved := saveConfiguration(ctx, client, dir)
			if object.IsKind(unsaved, object.KindUnavailable) || ctx.Err() != nil {
				return cli.AdviseResume(cmp.Or(unsaved, ctx.Err()))
			}
			if err := dir.NoteDeletions(ctx, client); err != nil {
				return cli.AdviseResume(err)
			}
			var missing gaps
			all := cli.NewProgress(a.io.err, "", true) // each bucket has its own bar
			for _, arg := range names {
				name := remote.BucketName(arg)
				p := cli.NewProgress(a.io.err, name, f.quiet)
				o.Jobs, o.Moved = f.jobs, p.AddUnexpected
				s, report, err := dir.Backup(ctx, client, name, o)
				p.Done(err != nil)
				if report.NoSnapshot != nil && o.AllowInconsistent && ctx.Err() == nil {
					fmt.Fprintf(a.io.err, "warning: %s was read file by file, not at one point in time, because no snapshot could be used: %s\n",
						name, cli.OneLine(report.NoSnapshot.Error()))
				}
				if o.FromSnapshot != "" && object.IsKind(err, object.KindNotFound) {
					err = cli.Advise(fmt.Errorf("backup of %s: %w", name, err), "'bucketdb snapshot ls %s' lists its snapshots.", name)
				} else if err != nil {
					err = cli.AdviseResume(fmt.Errorf("backup of %s: %w", name, err))
				}
				if err != nil {
					if len(names) == 1 || endsBuckets(ctx, err) {
						return err
					}
					all.Skip(name, err)
					continue
				}
				missing.add(report)
				a.printWarnings(name, report)
				a.printReport(name, report, "%s: %s, %s read: snapshot %s\n", name, plural(int(report.Entries), "name"), cli.Bytes(uint64(report.Bytes)), s.Name)
			}
			if unsaved == nil && !f.quiet {
				fmt.Fprintln(a.io.out, configuration)
			}
			return errors.Join(unsaved, missing.err("from the backup"), all.SkipError("the other buckets were backed up"))
		}),
	}
	f.add(c)
	key.flag(c)
	c.Flags().StringVar(&o.FromSnapshot, "from-snapshot", "", "read each bucket's existing snapshot of this `NAME`")
	c.Flags().BoolVar(&o.KeepNoSnapshot, "keep-no-snapshot", false, "leave no snapshot in the cluster, so that the next run lists all files")
	c.Flags().BoolVar(&o.AllowInconsistent, "allow-inconsistent", false, "accept a backup that had to be read file by file, without a snapshot")
	c.Flags().BoolVar(&o.WithoutEncryption, "without-encryption", false, "save encrypted files as plaintext if the directory has no key")
	c.Flags().IntVar(&format, "format", 0, "write format `N`, which must be 2; format 1 can only be read")
	return c
}

// endsBuckets reports whether an error about one bucket would affect all the others too.
func endsBuckets(ctx context.Context, err error) bool {
	return cli.EndsRun(ctx, err) && !object.IsKind(err, object.KindBucketNotFound)
}

func (a *app) printWarnings(bucket string, r backup.Report) {
	for _, w := range r.Warnings {
		fmt.Fprintf(a.io.err, "warning: %s: %s\n", cli.Quote(bucket), cli.OneLine(w))
	}
}

// printReport prints what came of one bucket.
func (a *app) printReport(bucket string, r backup.Report, format string, args ...any) {
	for _, p := range r.Problems {
		what := cli.Quote(p.Path)
		if p.Path == "" {
			what = "bucket " + cli.Quote(bucket)
		}
		fmt.Fprintf(a.io.err, "missing: %s: %s\n", what, cli.OneLine(p.Why))
	}
	if more := r.Missing - int64(len(r.Problems)); more > 0 {
		fmt.Fprintf(a.io.err, "missing: %d more\n", more)
	}
	fmt.Fprintf(a.io.out, format, args...)
}

// gaps counts what a command has reported as missing.
type gaps struct {
	names int64
	parts int64 // settings and histories
}

func (g *gaps) add(r backup.Report) {
	g.names, g.parts = g.names+r.Missing-r.Partial, g.parts+r.Partial
}

// err returns nil if nothing is missing.
func (g gaps) err(where string) error {
	names := fmt.Sprint(g.names, " names are")
	if g.names == 1 {
		names = "1 name is"
	}
	switch {
	case g.names > 0 && g.parts > 0:
		return fmt.Errorf("%s missing %s, and so are settings or history: see the lines above", names, where)
	case g.names > 0:
		return fmt.Errorf("%s missing %s: see the lines above", names, where)
	case g.parts > 0:
		return fmt.Errorf("settings or history are missing %s: see the lines above", where)
	}
	return nil
}

func (a *app) backupListCommand() *cobra.Command {
	var configurations bool
	var key backupKey
	c := &cobra.Command{
		Use:   "list DIR",
		Short: "List the snapshots in a backup",
		Long: `List each bucket's snapshots, from the oldest state to the newest, which a restore takes. That
is the order of their names, unless a clock was wrong or a run had --from-snapshot. In an encrypted
backup, a third column has the directory of the bucket's snapshots.`,
		Args: asUsage(cobra.ExactArgs(1)),
		RunE: func(_ *cobra.Command, args []string) error {
			dir, err := key.open(args[0])
			if err != nil {
				return err
			}
			defer dir.Close()
			if configurations {
				names, err := dir.Configurations()
				for _, name := range names {
					fmt.Fprintln(a.io.out, cli.Quote(name))
				}
				return err
			}
			list, err := dir.Snapshots("")
			for _, s := range list {
				where := ""
				if key != "" {
					where = "  " + cli.Quote(filepath.Dir(s.Path()))
				}
				fmt.Fprintf(a.io.out, "%s  %s%s\n", cli.Quote(s.Name), cli.Quote(s.Bucket), where)
			}
			return err
		},
	}
	key.flag(c)
	c.Flags().BoolVar(&configurations, "configurations", false, "list the sealed configurations instead")
	return c
}

func (a *app) backupCheckCommand() *cobra.Command {
	var f transfers
	var key backupKey
	c := &cobra.Command{
		Use:   "check DIR",
		Short: "Verify a whole backup against its checksums",
		Args:  asUsage(cobra.ExactArgs(1)),
		RunE: func(c *cobra.Command, args []string) error {
			dir, err := key.open(args[0])
			if err != nil {
				return err
			}
			defer dir.Close()
			p := cli.NewProgress(a.io.err, "check", f.quiet)
			report, err := dir.Check(c.Context(), backup.Options{Jobs: f.jobs, Moved: p.AddUnexpected})
			if err == nil {
				err = c.Context().Err() // it was broken off
			}
			p.Done(err != nil)
			if err != nil {
				return err
			}
			a.printReport("", report, "")
			if report.Missing == 1 {
				return errors.New("1 file of the backup is damaged or missing")
			} else if report.Missing > 1 {
				return fmt.Errorf("%d files of the backup are damaged or missing", report.Missing)
			}
			fmt.Fprintln(a.io.out, "the backup is intact")
			return nil
		},
	}
	f.add(c)
	key.flag(c)
	return c
}
