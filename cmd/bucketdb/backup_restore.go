package main

import (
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

func (a *app) backupRestoreCommand() *cobra.Command {
	var f transfers
	var as, at string
	var with restoreFlags
	var key backupKey
	var o backup.Options
	c := &cobra.Command{
		Use:   "restore DIR [BUCKET...]",
		Short: "Restore the named buckets, or all buckets",
		Long: `Restore the named buckets, or all buckets, from a backup into the original cluster or another
one. Nothing is overwritten: a bucket that exists and is not empty is left unchanged. In that
case, restore it under another name and move what you need:

  bucketdb backup restore /backup photos --as photos-restored
  bucketdb mv photos-restored/2024/lake.jpg photos/2024/lake.jpg

Unlike 'bucketdb cp', the move keeps a file's owner and times.

Versions and delete markers return with their IDs and times, and so do retention and legal holds.
Nobody can delete what is locked in compliance mode, so a restore of such versions under another
name needs --with-locks, --without-locks or --current-only.

With --with-configuration, applications then connect with the keys that they had. The rules are
those of "bucketdb mirror promote '*'": it only shows the differences until you pass --yes, and
no user or key that was removed returns without --revive.

A restore publishes nothing. Without --public it leaves out what policies and ACLs grant to
everyone, and refuses an existing bucket that is public. A bucket that was deleted before the last
backup never gets such grants back. A file that was encrypted is skipped if the cluster cannot
encrypt it, unless you pass --without-encryption.

Run the same command again to resume an interrupted restore.`,
		Args: asUsage(cobra.MinimumNArgs(1)),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			if as != "" && len(args) != 2 {
				return cli.Usagef("--as needs exactly one bucket: give its name in the backup")
			}
			if o.Path != "" && (len(args) != 2 || with.with || with.name != "") {
				return cli.Usagef("--path needs exactly one bucket, and restores no configuration")
			}
			if o.WithLocks && (o.WithoutLocks || o.CurrentOnly) {
				return cli.Usagef("--with-locks contradicts --without-locks and --current-only: give one of them")
			}
			dir, err := key.open(args[0])
			if err != nil {
				return err
			}
			defer dir.Close()
			chosen, err := snapshots(dir, args[1:], at)
			if err != nil {
				return err
			}
			configuration, err := a.previewConfiguration(ctx, client, dir, chosen, remote.BucketName(as), with, o.Public)
			if err != nil {
				return err
			}
			var missing gaps
			if len(args) == 1 && at == "" {
				unfinished, err := dir.Unfinished()
				if err != nil {
					return err
				}
				for _, name := range unfinished {
					fmt.Fprintf(a.io.err, "missing: %s: this bucket has no completed backup\n", cli.Quote(name))
					missing.names++
				}
			}
			all := cli.NewProgress(a.io.err, "", true) // each bucket has its own bar
			for _, s := range chosen {
				name := s.Bucket
				if as != "" {
					name = remote.BucketName(as)
				}
				options := o
				if configuration != nil {
					options.Configures = configuration.described[s]
					options.Private = !options.Configures || configuration.Deleted[name]
				} else if deleted, _ := dir.WasDeleted(s); deleted { // the restore reports a damaged snapshot
					options.Private = true
					fmt.Fprintf(a.io.err, deletedNote, cli.Quote(s.Bucket))
				}
				report, err := a.restoreBucket(ctx, client, dir, s, name, f, options)
				if err != nil && (len(chosen) == 1 || endsBuckets(ctx, err)) {
					return err
				} else if err != nil {
					all.Skip(name, err)
				}
				configuration.add(s, name, err)
				missing.add(report)
			}
			return errors.Join(configuration.apply(ctx, a), missing.err("from the restore"), all.SkipError("the other buckets were restored"))
		}),
	}
	f.add(c)
	with.add(c)
	key.flag(c)
	c.Flags().StringVar(&o.Path, "path", "", "restore only the file or directory with this `PATH` in the bucket")
	c.Flags().BoolVar(&o.CurrentOnly, "current-only", false, "restore only the current files, without versions and locks")
	c.Flags().BoolVar(&o.WithoutLocks, "without-locks", false, "restore all versions, but no object lock, retention or legal holds")
	c.Flags().BoolVar(&o.WithoutEncryption, "without-encryption", false, "store files as plaintext that were encrypted at rest, as in a cluster without keys")
	c.Flags().BoolVar(&o.Public, "public", false, "also restore what policies and ACLs grant to everyone, and accept a public bucket as the target")
	c.Flags().BoolVar(&o.WithLocks, "with-locks", false, "with --as, also restore compliance retention, which nobody can lift")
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

func (a *app) restoreBucket(ctx context.Context, client *api.Client, dir *backup.Dir, s backup.Snapshot, name string, f transfers, o backup.Options) (backup.Report, error) {
	p := cli.NewProgress(a.io.err, name, f.quiet)
	o.Jobs, o.Moved = f.jobs, p.AddUnexpected
	report, err := dir.Restore(ctx, client, s, name, o)
	p.Done(err != nil)
	if object.IsKind(err, object.KindBucketExists) {
		return backup.Report{}, cli.Advise(err, "Restore it under another name with --as, then move what you need with 'bucketdb mv', which keeps owners and times.")
	}
	if errors.Is(err, backup.ErrLocks) {
		return backup.Report{}, cli.Advise(err, "Pass --with-locks to lock them again, --without-locks to restore them unlocked, or --current-only.")
	}
	if errors.Is(err, backup.ErrPublic) {
		return backup.Report{}, cli.Advise(err, "Restore it under another name with --as, or pass --public if the files may be public.")
	}
	if o.Path != "" && object.IsKind(err, object.KindNotFound) {
		return backup.Report{}, cli.Advise(err, "'bucketdb backup files DIR %s' lists the paths. If it was deleted before this snapshot, "+
			"choose an older one from 'bucketdb backup list DIR' with --at.", s.Bucket)
	}
	if err != nil {
		return backup.Report{}, cli.AdviseResume(fmt.Errorf("restore of %s: %w", s.Bucket, err))
	}
	a.printWarnings(name, report)
	already := ""
	if report.AlreadyRestored {
		already = ", already restored"
	}
	a.printReport(name, report, "%s: %s, %s, as of %s%s\n", name, plural(int(report.Entries), "name"), cli.Bytes(uint64(report.Bytes)), cli.Quote(s.Name), already)
	return report, nil
}
