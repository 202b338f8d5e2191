package main

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
)

func (a *app) backupFilesCommand() *cobra.Command {
	var key backupKey
	var at string
	var versions bool
	c := &cobra.Command{
		Use:   "files DIR BUCKET [PATH]",
		Short: "List the files of a bucket in a backup",
		Long: `List the files of a bucket's newest snapshot, or those at and below a path, with their times and
sizes. 'bucketdb backup restore --path' restores one of them. It needs no cluster.

The exit code is 1 if the snapshot lacks the path, or could not save one of the files.`,
		Args: asUsage(cobra.RangeArgs(2, 3)),
		RunE: func(c *cobra.Command, args []string) error {
			if remote.BucketName(args[1]) == "" {
				return cli.Usagef("give the name of a bucket")
			}
			dir, err := key.open(args[0])
			if err != nil {
				return err
			}
			defer dir.Close()
			chosen, err := snapshots(dir, args[1:2], at)
			if err != nil {
				return err
			}
			var missing int64
			for e, err := range dir.Entries(c.Context(), chosen[0], append(args, "")[2]) {
				switch {
				case err != nil:
					return err
				case !versions && !e.IsCurrent():
				case e.Missing != "":
					fmt.Fprintf(a.io.err, "missing: %s: %s\n", cli.Quote(string(e.Path)), cli.OneLine(e.Missing))
					missing++
				case e.Path != "":
					fmt.Fprintln(a.io.out, savedEntryText(e, versions))
				}
			}
			return gaps{names: missing}.err("from the backup")
		},
	}
	key.flag(c)
	c.Flags().StringVar(&at, "at", "", "`SNAPSHOT` to list, as shown by 'bucketdb backup list' (default: the newest)")
	c.Flags().BoolVar(&versions, "versions", false, "also list noncurrent versions and delete markers, with IDs and locks")
	return c
}

func savedEntryText(e *backup.Entry, withVersion bool) string {
	when, size := "", "deleted"
	if n := e.Node.Inode; n != nil {
		when = time.Unix(0, n.Mtime).Format(time.DateTime)
		if n.IsDir() {
			size = "-"
		} else if !e.Marker {
			size = strconv.FormatInt(n.Size, 10)
		}
	}
	text := fmt.Sprintf("%-19s  %12s  %s", when, size, cli.Quote(string(e.Path)))
	if !withVersion || e.VersionID == "" {
		return text
	}
	text += "  " + cli.Quote(e.VersionID)
	if e.Noncurrent {
		text += ", noncurrent"
	}
	if r := e.Retention; r != nil {
		text += fmt.Sprintf(", %s until %s", cli.Quote(r.Mode), r.Until.Local().Format(time.DateTime))
	}
	if e.LegalHold {
		text += ", legal hold"
	}
	return text
}
