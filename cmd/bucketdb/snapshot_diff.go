package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) snapshotDiffCommand() *cobra.Command {
	var o api.DiffOptions
	var noRenames bool
	c := &cobra.Command{
		Use:   "diff BUCKET[/PREFIX] FROM [TO]",
		Short: "List what changed between two snapshots",
		Long: "List the keys that were added, removed or modified from snapshot FROM to snapshot TO or, without\n" +
			"TO, to the bucket as it is. A renamed directory is one change, and a renamed file is a removal\n" +
			"and an addition.",
		Args: cobra.RangeArgs(2, 3),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			at, err := remote.Parse(args[0])
			if err != nil {
				return err
			}
			for o.Prefix, o.Renames = at.Key, !noRenames; ; {
				page, err := client.CompareSnapshots(ctx, at.Bucket, args[1], optionalArg(args, 2), o)
				if err == nil {
					err = a.printChanges(page)
				}
				if o.Cursor = page.Cursor; err != nil || o.Cursor == "" {
					return adviseSnapshots(err, at.Bucket)
				}
			}
		}),
	}
	c.Flags().BoolVar(&noRenames, "no-renames", false, "list each key in a renamed directory, as removed and as added")
	c.Flags().BoolVar(&o.Ranges, "ranges", false, "also list where the content of a modified file may differ, as OFFSET+LENGTH")
	c.Flags().BoolVar(&a.asJSON, "json", false, "print one line of JSON for each entry")
	return c
}

// shownChange is a line of "snapshot diff".
type shownChange struct {
	api.SnapshotChange
	Ranges []api.ChangedRange `json:"ranges,omitempty"`
}

func (a *app) printChanges(page api.SnapshotDiff) error {
	for i, change := range page.Changes {
		line := shownChange{SnapshotChange: change}
		if i < len(page.Ranges) {
			line.Ranges = page.Ranges[i]
		}
		if err := a.printChange(line); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) printChange(change shownChange) error {
	var text strings.Builder
	if change.Kind == "renamed" {
		text.WriteString(cli.Quote(change.From) + " -> ")
	}
	text.WriteString(cli.Quote(change.Key))
	for _, r := range change.Ranges {
		fmt.Fprintf(&text, " %d+%d", r.Offset, r.Length)
	}
	return a.printLine(change, "%-8s  %s", change.Kind, &text)
}
