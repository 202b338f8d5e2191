package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) snapshotCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "snapshot",
		Short: "Create, list, compare, restore and delete snapshots of a bucket",
		Long: "A snapshot is a whole bucket as it was at one instant. Its files can be read under\n" +
			"BUCKET/.snapshots/NAME/, on a mount and through REST and S3.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	for _, sub := range []*cobra.Command{a.snapshotCreateCommand(), a.snapshotLsCommand(), a.snapshotRmCommand(),
		a.snapshotDiffCommand(), a.snapshotRestoreCommand(), a.snapshotScheduleCommand()} {
		a.endpointFlag(sub)
		sub.Args = asUsage(cobra.MatchAll(sub.Args, noEmptyArgs))
		c.AddCommand(sub)
	}
	return c
}

// noEmptyArgs keeps an unset shell variable from selecting a default, such as the whole bucket.
func noEmptyArgs(_ *cobra.Command, args []string) error {
	if i := slices.Index(args, ""); i >= 0 {
		return fmt.Errorf("argument %d is empty", i+1)
	}
	return nil
}

// optionalArg returns an argument, or "" if it was not given.
func optionalArg(args []string, i int) string {
	if i < len(args) {
		return args[i]
	}
	return ""
}

func (a *app) snapshotCreateCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "create BUCKET [NAME]",
		Short: "Take a snapshot, and print its name",
		Long: "Take a crash-consistent snapshot of a bucket, and print its name. No data is copied. NAME has up\n" +
			"to 128 of A-Z a-z 0-9 . _ - and begins with a letter or digit; the default is the time.",
		Args: cobra.RangeArgs(1, 2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			s, err := client.CreateSnapshot(ctx, remote.BucketName(args[0]), optionalArg(args, 1))
			if err != nil {
				return err
			}
			return a.printLine(s, "%s", cli.Quote(s.Name))
		}),
	}
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

func (a *app) snapshotLsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "ls BUCKET",
		Short: "List snapshots and the space that each keeps, oldest first",
		Long: "List a bucket's snapshots, oldest first. KEEPS is the data that a snapshot has and that neither\n" +
			"a later one nor the bucket has. Deleting it frees what no earlier snapshot also has.",
		Args: cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			list, err := client.Snapshots(ctx, remote.BucketName(args[0]), true)
			if err != nil {
				return err
			}
			if !a.asJSON {
				return a.printSnapshots(list)
			}
			for _, s := range list {
				if err := a.printJSON(s); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&a.asJSON, "json", false, "print one line of JSON for each entry")
	return c
}

func (a *app) printSnapshots(list []api.Snapshot) error {
	w := columns(a.io.out)
	fmt.Fprintln(w, "NAME\tCREATED\tKEEPS\tORIGIN")
	for _, s := range list {
		keeps, origin := "unknown", "manual"
		if s.Bytes != nil {
			keeps = cli.Bytes(uint64(*s.Bytes))
		}
		if s.Scheduled {
			origin = "schedule"
		} else if s.Mirror {
			origin = "mirror"
		} else if s.Backup {
			origin = "backup, expires " + s.Expires.Local().Format(time.DateTime)
		} else if s.IsUndo() {
			origin = "restore, expires " + s.Expires.Local().Format(time.DateTime)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", cli.Quote(s.Name), s.Created.Local().Format(time.DateTime), keeps, origin)
	}
	return w.Flush()
}

func (a *app) snapshotRmCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rm BUCKET NAME...",
		Short: "Delete snapshots; their space is freed in the background",
		Args:  cobra.MinimumNArgs(2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			for _, name := range args[1:] {
				if err := client.DeleteSnapshot(ctx, remote.BucketName(args[0]), name); err != nil {
					return adviseSnapshots(err, args[0])
				}
			}
			return nil
		}),
	}
}

// adviseSnapshots replaces the advice about a missing object.
func adviseSnapshots(err error, bucket string) error {
	if object.IsKind(err, object.KindNotFound) {
		return cli.Advise(err, "List the snapshots with 'bucketdb snapshot ls %s'.", remote.BucketName(bucket))
	}
	return err
}

func (a *app) snapshotScheduleCommand() *cobra.Command {
	var (
		off   bool
		given api.SnapshotSchedule
	)
	c := &cobra.Command{
		Use:   "schedule BUCKET [--hourly N] [--daily N] [--weekly N] | [--off]",
		Short: "Show or set how many snapshots a bucket takes and keeps",
		Long: "Show or change a bucket's schedule. The cluster takes a snapshot each hour, day or week (in UTC),\n" +
			"keeps the latest N of each, and deletes the older ones that it took. An omitted number stays as\n" +
			"it is. --off ends the schedule and keeps its snapshots.",
		Args: cobra.ExactArgs(1),
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		set := c.Flags().Changed
		changes := set("hourly") || set("daily") || set("weekly")
		if changes && off || min(given.Hourly, given.Daily, given.Weekly) < 0 {
			return cli.Usagef("give --hourly, --daily or --weekly with a number from 0 up, or --off alone")
		}
		list, err := client.SnapshotList(ctx, remote.BucketName(args[0]))
		s := list.Schedule
		if err == nil && (changes || off) {
			for flag, n := range map[string][2]*int{"hourly": {&s.Hourly, &given.Hourly}, "daily": {&s.Daily, &given.Daily}, "weekly": {&s.Weekly, &given.Weekly}} {
				if off || set(flag) {
					*n[0] = *n[1]
				}
			}
			err = client.SetSnapshotSchedule(ctx, remote.BucketName(args[0]), s)
			list.Failure = nil // of the previous schedule
		}
		rows := [][2]string{{"hourly", fmt.Sprint(s.Hourly)}, {"daily", fmt.Sprint(s.Daily)}, {"weekly", fmt.Sprint(s.Weekly)}}
		if list.Failure != nil {
			rows = append(rows, [2]string{"state", failureText(*list.Failure)})
		}
		return a.describe(err, shownSchedule{s, list.Failure}, rows)
	})
	c.Flags().IntVar(&given.Hourly, "hourly", 0, "keep `N` hourly snapshots")
	c.Flags().IntVar(&given.Daily, "daily", 0, "keep `N` daily snapshots")
	c.Flags().IntVar(&given.Weekly, "weekly", 0, "keep `N` weekly snapshots")
	c.Flags().BoolVar(&off, "off", false, "end the schedule")
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

// shownSchedule is the JSON of "snapshot schedule".
type shownSchedule struct {
	api.SnapshotSchedule
	Failure *api.ScheduleFailure `json:"failure,omitempty"`
}

func failureText(f api.ScheduleFailure) string {
	return fmt.Sprintf("FAILING since %s: %s", f.Since.Local().Format(time.DateTime), cli.OneLine(f.Error))
}

// checkNoSnapshots fails if a bucket has snapshots that keep it from being removed.
func checkNoSnapshots(ctx context.Context, client *api.Client, bucket string) error {
	list, err := client.BlockingSnapshots(ctx, bucket)
	if len(list) > 0 {
		return cli.Advise(object.Errorf(object.KindNotEmpty, "bucket %s has snapshots (%d); nothing was removed", bucket, len(list)),
			"List them with 'bucketdb snapshot ls %s', and delete them first with 'bucketdb snapshot rm'.", bucket)
	}
	return err
}

func (a *app) snapshotRestoreCommand() *cobra.Command {
	var o api.RestoreOptions
	c := &cobra.Command{
		Use:   "restore BUCKET NAME [PATH]",
		Short: "Roll back to a snapshot, deleting newer files, or clone it",
		Long: "Make a bucket, or the file or directory PATH in it, equal to a snapshot. This replaces changed\n" +
			"files and finally DELETES every file that the snapshot lacks, unless you pass --keep-new. First\n" +
			"it takes an undo snapshot, which expires after a week. With --as, the bucket stays as it is and\n" +
			"the snapshot becomes a new, writable bucket.\n\n" +
			"Nothing is changed if the result would exceed the quota. Data is moved only to encrypt it. A\n" +
			"restore is not atomic: if it is interrupted, run it again to continue. Keys that object lock or\n" +
			"the bucket's policy protects are skipped, and the command then fails.",
		Args: cobra.RangeArgs(2, 3),
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		if o.Path, o.As = optionalArg(args, 2), remote.BucketName(o.As); o.As == "" && c.Flags().Changed("as") {
			return cli.Usagef("--as needs the name of a new bucket")
		}
		show, hide := a.restoreStatus(o.DryRun)
		last, err := client.RunRestore(ctx, remote.BucketName(args[0]), args[1], o, func(line api.RestoreLine) error {
			if show(line.RestoreProgress); line.Change == nil {
				return nil
			}
			return a.printChange(shownChange{SnapshotChange: *line.Change})
		})
		hide()
		if !o.DryRun && (object.IsKind(err, object.KindUnavailable) || object.IsKind(err, object.KindTimeout)) {
			err = cli.Advise(err, "Run the same command again to continue the restore.")
		}
		var printed error
		if err == nil || last.RestoreProgress != (api.RestoreProgress{}) || last.Undo != nil {
			printed = a.printLine(api.RestoreLine{RestoreProgress: last.RestoreProgress, Undo: last.Undo, KeptPrivate: last.KeptPrivate, Usage: last.Usage},
				"%s", restoreSummary(last, remote.BucketName(args[0]), o))
		}
		return cmp.Or(adviseSnapshots(err, args[0]), printed)
	})
	c.Flags().StringVar(&o.As, "as", "", "restore into this new `BUCKET`")
	c.Flags().BoolVar(&o.KeepNew, "keep-new", false, "keep the files that the snapshot lacks")
	c.Flags().BoolVarP(&o.DryRun, "dry-run", "n", false, "print the changes without making them")
	c.Flags().BoolVar(&o.Public, "public", false, "make the objects public again that were so by their S3 ACLs or tags")
	c.Flags().BoolVar(&o.NoUndo, "no-undo", false, "take no snapshot of what is replaced")
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

// restoreSummary describes the last line of a restore, and says how to undo it.
func restoreSummary(last api.RestoreLine, bucket string, o api.RestoreOptions) string {
	text := restoreText(last.RestoreProgress)
	if last.KeptPrivate {
		text = "Objects that were public by their ACLs or tags stay private, unless you pass --public.\n" + text
	}
	if o.DryRun {
		return text + " (dry run: nothing was changed)"
	}
	if u := last.Undo; u != nil {
		text += fmt.Sprintf("\nThe snapshot %s has the previous state until %s.", cli.Quote(u.Name), u.Expires.Local().Format(time.DateTime))
		if o.Path == "" {
			text += fmt.Sprintf(" Objects that were public in it need --public. To undo:\n  bucketdb snapshot restore %s %s", bucket, cli.Quote(u.Name))
		}
	}
	return text
}

func restoreText(p api.RestoreProgress) string {
	return fmt.Sprintf("%d restored, %d deleted, %d unchanged, %d failed", p.Restored, p.Deleted, p.Unchanged, p.Failed)
}

// restoreStatus shows a restore's progress until hide, on a terminal only. A dry run lists its
// changes instead.
func (a *app) restoreStatus(dryRun bool) (show func(api.RestoreProgress), hide func()) {
	f := cli.Terminal(a.io.err)
	if dryRun || f == nil {
		return func(api.RestoreProgress) {}, func() {}
	}
	var latest atomic.Pointer[api.RestoreProgress]
	latest.Store(new(api.RestoreProgress))
	container := mpb.New(mpb.WithOutput(f))
	line := container.New(0, mpb.NopStyle(), mpb.PrependDecorators(decor.Any(func(decor.Statistics) string { return restoreText(*latest.Load()) })))
	return func(p api.RestoreProgress) { latest.Store(&p) }, func() {
		line.Abort(true)
		container.Wait()
	}
}
