package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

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
	c.AddCommand(create, restore, a.backupListCommand(), a.backupCheckCommand(), a.backupForgetCommand())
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
	var from string
	c := &cobra.Command{
		Use:   "create DIR [BUCKET...]",
		Short: "Back up the named buckets, or all buckets",
		Long: `Back up the named buckets, or all buckets, to a local directory while the cluster is in use.
Each run reads only what changed since the last one, and resumes an interrupted one.
'bucketdb backup restore' restores buckets, and extract.py in the directory extracts them as
files without BucketDB.

Each bucket is read from a temporary snapshot, so its backup is one point in time. That needs
the owner role. If no snapshot can be taken, the bucket is read file by file, with a warning.
If the cluster has a configuration key, each run also saves the sealed configuration.

The exit code is 1 if anything is missing from the backup; the output says what and why.`,
		Args: asUsage(cobra.MinimumNArgs(1)),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			dir, err := backup.Create(args[0])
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
			var missing int64
			all := cli.NewProgress(a.io.err, "", true) // each bucket has its own bar
			for _, arg := range names {
				name := remote.BucketName(arg)
				p := cli.NewProgress(a.io.err, name, f.quiet)
				s, report, err := dir.Backup(ctx, client, name, backup.Options{Jobs: f.jobs, Moved: p.AddUnexpected, FromSnapshot: from})
				p.Done(err != nil)
				if report.NoSnapshot != nil && ctx.Err() == nil {
					fmt.Fprintf(a.io.err, "warning: %s was read file by file, not at one point in time, because no snapshot could be used: %s\n",
						name, cli.OneLine(report.NoSnapshot.Error()))
				}
				if from != "" && object.IsKind(err, object.KindNotFound) {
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
				missing += report.Missing
				a.printReport(report, "%s: %d names, %s read: snapshot %s\n", name, report.Entries, cli.Bytes(uint64(report.Bytes)), s.Name)
			}
			if unsaved == nil && !f.quiet {
				fmt.Fprintln(a.io.out, configuration)
			}
			return errors.Join(unsaved, incomplete(missing, "from the backup"), all.SkipError("the other buckets were backed up"))
		}),
	}
	f.add(c)
	c.Flags().StringVar(&from, "from-snapshot", "", "read each bucket's existing snapshot of this `NAME`")
	return c
}

// endsBuckets reports whether an error about one bucket would affect all the others too.
func endsBuckets(ctx context.Context, err error) bool {
	return cli.EndsRun(ctx, err) && !object.IsKind(err, object.KindBucketNotFound)
}

// printReport prints what came of one bucket.
func (a *app) printReport(r backup.Report, format string, args ...any) {
	for _, p := range r.Problems {
		fmt.Fprintf(a.io.err, "missing: %s: %s\n", cli.Quote(p.Path), cli.OneLine(p.Why))
	}
	if more := r.Missing - int64(len(r.Problems)); more > 0 {
		fmt.Fprintf(a.io.err, "missing: %d more\n", more)
	}
	fmt.Fprintf(a.io.out, format, args...)
}

func incomplete(missing int64, where string) error {
	if missing == 0 {
		return nil
	}
	return fmt.Errorf("%d names are missing %s: see the lines above", missing, where)
}

func (a *app) backupRestoreCommand() *cobra.Command {
	var f transfers
	var as, at string
	var with restoreFlags
	c := &cobra.Command{
		Use:   "restore DIR [BUCKET...]",
		Short: "Restore the named buckets, or all buckets",
		Long: `Restore the named buckets, or all buckets, from a backup into the original cluster or another
one. Nothing is overwritten: a bucket that exists and is not empty is left unchanged. In that
case, restore it under another name and copy what you need:

  bucketdb backup restore /backup photos --as photos-restored
  bucketdb cp -r bd://photos-restored/2024 bd://photos/      no data moves: the copies share it

With --with-configuration, applications then connect with the keys that they had. The rules are
those of "bucketdb mirror promote '*'": it only shows the differences until you pass --yes, and
no user or key that was removed returns without --revive. A bucket that was deleted before the
last backup is never restored as a public one.

Run the same command again to resume an interrupted restore.`,
		Args: asUsage(cobra.MinimumNArgs(1)),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			if as != "" && len(args) != 2 {
				return cli.Usagef("--as needs exactly one bucket: give its name in the backup")
			}
			dir, err := backup.Open(args[0])
			if err != nil {
				return err
			}
			defer dir.Close()
			chosen, err := snapshots(dir, args[1:], at)
			if err != nil {
				return err
			}
			configuration, err := a.previewConfiguration(ctx, client, dir, chosen, remote.BucketName(as), with)
			if err != nil {
				return err
			}
			missing := int64(0)
			if len(args) == 1 && at == "" {
				unfinished, err := dir.Unfinished()
				if err != nil {
					return err
				}
				for _, name := range unfinished {
					fmt.Fprintf(a.io.err, "missing: %s: this bucket has no completed backup\n", cli.Quote(name))
					missing++
				}
			}
			all := cli.NewProgress(a.io.err, "", true) // each bucket has its own bar
			for _, s := range chosen {
				name := s.Bucket
				if as != "" {
					name = remote.BucketName(as)
				}
				options := backup.Options{Configures: configuration != nil && configuration.described[s], Private: configuration != nil}
				if deleted, _ := dir.WasDeleted(s); deleted && configuration == nil { // the restore reports a damaged snapshot
					options.Private = true
					fmt.Fprintf(a.io.err, deletedNote, cli.Quote(s.Bucket))
				}
				n, err := a.restoreBucket(ctx, client, dir, s, name, f, options)
				if err != nil && (len(chosen) == 1 || endsBuckets(ctx, err)) {
					return err
				} else if err != nil {
					all.Skip(name, err)
				}
				configuration.add(s, name, err)
				missing += n
			}
			return errors.Join(configuration.apply(ctx, a), incomplete(missing, "from the restore"), all.SkipError("the other buckets were restored"))
		}),
	}
	f.add(c)
	with.add(c)
	c.Flags().StringVar(&as, "as", "", "restore the bucket under this `NAME`")
	c.Flags().StringVar(&at, "at", "", "`SNAPSHOT` to restore, as shown by 'bucketdb backup list' (default: the newest of each bucket)")
	return c
}

// snapshots chooses what is to be restored: those named at, or the newest of each bucket.
func snapshots(dir *backup.Dir, buckets []string, at string) (out []backup.Snapshot, err error) {
	if len(buckets) == 0 {
		buckets = []string{""}
	}
	for _, b := range buckets {
		list, err := dir.Snapshots(remote.BucketName(b))
		if err != nil {
			return nil, err
		}
		before := len(out)
		for i, s := range list {
			if newest := i+1 == len(list) || list[i+1].Bucket != s.Bucket; at == s.Name || at == "" && newest {
				out = append(out, s)
			}
		}
		if len(out) == before {
			return nil, cli.Advise(errors.New("the backup has no such snapshot"), "'bucketdb backup list DIR' lists the snapshots.")
		}
	}
	return out, nil
}

func (a *app) restoreBucket(ctx context.Context, client *api.Client, dir *backup.Dir, s backup.Snapshot, name string, f transfers, o backup.Options) (missing int64, err error) {
	p := cli.NewProgress(a.io.err, name, f.quiet)
	o.Jobs, o.Moved = f.jobs, p.AddUnexpected
	report, err := dir.Restore(ctx, client, s, name, o)
	p.Done(err != nil)
	if object.IsKind(err, object.KindBucketExists) {
		return 0, cli.Advise(err, "Restore it under another name with --as, then copy what you need: 'bucketdb cp' within the store moves no data.")
	}
	if err != nil {
		return 0, cli.AdviseResume(fmt.Errorf("restore of %s: %w", s.Bucket, err))
	}
	already := ""
	if report.AlreadyRestored {
		already = ", already restored"
	}
	a.printReport(report, "%s: %d names, %s, as of %s%s\n", name, report.Entries, cli.Bytes(uint64(report.Bytes)), cli.Quote(s.Name), already)
	return report.Missing, nil
}

func (a *app) backupListCommand() *cobra.Command {
	var configurations bool
	c := &cobra.Command{
		Use:   "list DIR",
		Short: "List the snapshots in a backup",
		Args:  asUsage(cobra.ExactArgs(1)),
		RunE: func(_ *cobra.Command, args []string) error {
			dir, err := backup.Open(args[0])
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
				fmt.Fprintf(a.io.out, "%s  %s\n", cli.Quote(s.Name), cli.Quote(s.Bucket))
			}
			return err
		},
	}
	c.Flags().BoolVar(&configurations, "configurations", false, "list the sealed configurations instead")
	return c
}

func (a *app) backupCheckCommand() *cobra.Command {
	var f transfers
	c := &cobra.Command{
		Use:   "check DIR",
		Short: "Verify a whole backup against its checksums",
		Args:  asUsage(cobra.ExactArgs(1)),
		RunE: func(c *cobra.Command, args []string) error {
			dir, err := backup.Open(args[0])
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
			a.printReport(report, "")
			if report.Missing > 0 {
				return fmt.Errorf("%d files of the backup are damaged or missing", report.Missing)
			}
			fmt.Fprintln(a.io.out, "the backup is intact")
			return nil
		},
	}
	f.add(c)
	return c
}
