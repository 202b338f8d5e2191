package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// diskCommand lists and changes data disks.
func (a *app) diskCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "disk",
		Short: "List, add, drain, replace and remove the data disks of a node",
		Long: `List, add, drain, replace and remove data disks. A node knows its disks by an identity that it
stores on each, and never takes an empty mount point for a disk that it had.

Run a change on the node's machine, with its --metadata. It waits until the node has made it; if
the node is stopped, its next start makes it. DISK is an ID or a path from 'bucketdb disk list'.`,
	}
	c.AddCommand(a.diskListCommand(),
		a.diskChangeCommand("add PATH", "Use an empty directory as a further disk, or take a drained one back", cobra.ExactArgs(1),
			func(args []string) replication.DiskChange { return replication.DiskChange{Add: args[0]} }),
		a.diskChangeCommand("drain DISK", "Copy a disk's chunks to the node's other disks, then stop using it", cobra.ExactArgs(1),
			func(args []string) replication.DiskChange { return replication.DiskChange{Drain: args[0]} }),
		a.diskReplaceCommand(),
		a.diskChangeCommand("remove DISK", "Give up a missing or failed disk, and whatever only it has", cobra.ExactArgs(1),
			func(args []string) replication.DiskChange { return replication.DiskChange{Remove: args[0]} }))
	return c
}

func (a *app) diskListCommand() *cobra.Command {
	var metadata string
	c := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the disks of all nodes, or those recorded in one node's metadata"}
	shown(a, c, func(client *api.Client, ctx context.Context) ([]api.Disk, error) {
		if metadata == "" {
			s, err := client.Cluster(ctx)
			return append([]api.Disk{}, s.Disks...), err
		}
		recorded, err := replication.RecordedDisks(replication.Config{MetadataPath: metadata})
		list := make([]api.Disk, len(recorded))
		for i, d := range recorded {
			list[i] = api.Disk(d)
		}
		return list, err
	}, a.printDisks)
	c.Flags().StringVar(&metadata, "metadata", "", "list what the node with this metadata `DIR` last saw; it may be stopped")
	return c
}

func (a *app) printDisks(list []api.Disk) error {
	w := columns(a.io.out)
	fmt.Fprintln(w, "NODE\tDISK\tSTATE\tFREE\tSIZE\tPATH")
	for _, d := range list {
		free, size := "-", "-"
		if d.TotalBytes > 0 {
			free, size = cli.Bytes(d.FreeBytes), cli.Bytes(d.TotalBytes)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", orDash(d.Node), cli.Quote(d.ID), orDash(d.State), free, size, cli.Quote(d.Path))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return a.printDiskProblems(list)
}

func (a *app) printDiskProblems(list []api.Disk) error {
	for _, d := range list {
		if d.Problem == "" {
			continue
		}
		name := "disk " + cli.Quote(d.ID)
		if d.Node != "" {
			name = d.Node + ", " + name
		}
		if _, err := fmt.Fprintf(a.io.out, "\n%s: %s\n", name, cli.OneLine(d.Problem)); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) diskChangeCommand(use, short string, valid cobra.PositionalArgs, change func([]string) replication.DiskChange) *cobra.Command {
	var metadata string
	c := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  asUsage(valid),
		RunE: func(c *cobra.Command, args []string) error {
			if args[0] == "" {
				return cli.Usagef("the argument is empty")
			}
			return a.changeDisks(c.Context(), metadata, change(args))
		},
	}
	c.Flags().StringVar(&metadata, "metadata", bucketdb.DefaultMetadataPath, "metadata `DIR` of the node")
	return c
}

// changeDisks has a node make a change, and prints the outcome.
func (a *app) changeDisks(ctx context.Context, metadata string, change replication.DiskChange) error {
	pending, err := replication.ChangeDisks(ctx, replication.Config{MetadataPath: metadata}, change)
	if err != nil {
		return err
	}
	text := "Done."
	if pending {
		text = "Recorded. The node makes the change when it starts."
	}
	if change.Remove != "" || change.Replace != "" {
		text += " Other nodes supply any chunks that it lacks; 'bucketdb cluster check' names those that none has."
	}
	_, err = fmt.Fprintln(a.io.out, text)
	return err
}
