package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) backupForgetCommand() *cobra.Command {
	var o backup.ForgetOptions
	var key backupKey
	c := &cobra.Command{
		Use:   "forget DIR [BUCKET...]",
		Short: "Remove old snapshots from a backup, and free their data",
		Long: `Remove the snapshots of the named buckets, or all buckets, that no --keep flag keeps, and free
the data that no remaining snapshot needs:

  bucketdb backup forget /backup --keep-daily 7 --keep-weekly 4 --dry-run

Periods are in UTC, and only those with a snapshot count. Each bucket's newest snapshot always
stays, and one that lacks files or data never takes the place of a complete one.

Nothing is removed while a backup, restore or check uses the directory, or if a snapshot is
unreadable. Run the same command again to finish an interrupted run.`,
		Args: asUsage(cobra.MinimumNArgs(1)),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if err := o.Keep.Validate(); err != nil {
				return cli.Usagef("%s: give one such as --keep-daily 7", cli.Message(err))
			}
			for _, arg := range args[1:] {
				o.Buckets = append(o.Buckets, remote.BucketName(arg))
			}
			if o.Key, err = key.read(); err != nil {
				return err
			}
			report, err := backup.Forget(c.Context(), args[0], o)
			if object.IsKind(err, object.KindCorrupt) {
				return cli.Advise(err, "Replace that file from another copy of the backup, or delete it to give up its data.")
			}
			removed := a.printForgotten(report)
			if err != nil {
				return err
			}
			summary := "removed %d of %s and freed %s\n"
			if o.DryRun {
				summary = "would remove %d of %s and free %s\n"
			}
			fmt.Fprintf(a.io.out, summary, removed, plural(len(report.Decisions), "snapshot"), cli.Bytes(uint64(report.Bytes)))
			return nil
		},
	}
	key.flag(c)
	f := c.Flags()
	f.IntVar(&o.Keep.Last, "keep-last", 0, "keep the newest `N` snapshots")
	f.IntVar(&o.Keep.Hourly, "keep-hourly", 0, "keep the last snapshot in each of `N` hours")
	f.IntVar(&o.Keep.Daily, "keep-daily", 0, "keep the last snapshot in each of `N` days")
	f.IntVar(&o.Keep.Weekly, "keep-weekly", 0, "keep the last snapshot in each of `N` weeks")
	f.IntVar(&o.Keep.Monthly, "keep-monthly", 0, "keep the last snapshot in each of `N` months")
	f.IntVar(&o.Keep.Yearly, "keep-yearly", 0, "keep the last snapshot in each of `N` years")
	f.Var((*keepWithin)(&o.Keep.Within), "keep-within", "keep all snapshots within this `TIME` (36h, 30d) before the newest")
	f.BoolVarP(&o.DryRun, "dry-run", "n", false, "print the changes without making them")
	return c
}

// keepWithin is an age without the unit m, which is minutes here and months in restic.
type keepWithin age

// Set implements pflag.Value.
func (w *keepWithin) Set(text string) error {
	if strings.Contains(text, "m") || (*age)(w).Set(text) != nil {
		return fmt.Errorf("%q is not a positive number of days or hours; write it like 30d or 36h", text)
	}
	return nil
}

// Type implements pflag.Value.
func (w *keepWithin) Type() string { return (*age)(w).Type() }

// String implements pflag.Value.
func (w *keepWithin) String() string { return (*age)(w).String() }

// printForgotten prints a line for each decision, and returns the number of expired snapshots.
func (a *app) printForgotten(r backup.ForgetReport) (expired int) {
	for _, d := range r.Decisions {
		verb, why := "keep", "  "+strings.Join(d.Reasons, ", ")
		if len(d.Reasons) == 0 {
			verb, why = "remove", ""
			expired++
		}
		if len(d.Warnings) > 0 {
			why += "  (" + strings.Join(d.Warnings, "; ") + ")"
		}
		fmt.Fprintf(a.io.out, "%-6s  %s  %s%s\n", verb, cli.Quote(d.Snapshot.Name), cli.Quote(d.Snapshot.Bucket), why)
	}
	for _, name := range r.Configurations {
		fmt.Fprintf(a.io.out, "remove  %s  (configuration)\n", name)
	}
	return expired
}
