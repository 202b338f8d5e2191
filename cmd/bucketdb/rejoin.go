package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/replication"
)

// rejoinCommand gives a node's data disks a new metadata directory.
func (a *app) rejoinCommand() *cobra.Command {
	var cfg replication.Config
	var replace bool
	c := &cobra.Command{
		Use:   "rejoin",
		Short: "Bring back a node that has lost its metadata disk, with the chunks that it has",
		Long: `Bring back a node that has lost its metadata disk, with the chunks that it has. Mount an empty disk,
run this command on the stopped node's machine, and start the node as usual. The other nodes then
send it the metadata and the changes that it has missed.

  bucketdb cluster rejoin --metadata /var/lib/bucketdb/metadata --storage /disk1,/disk2

The command changes nothing on the data disks. The start fails if they belong to another node or
cluster. Rejoin one node at a time, and wait for good health before the next.`,
		Args: asUsage(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			if cfg.MetadataPath == "" {
				return cli.Usagef("--metadata is empty")
			}
			kept, err := replication.Rejoin(cfg, replace)
			if err != nil {
				return adviseStopped(err)
			}
			if kept != "" {
				fmt.Fprintf(a.io.out, "The old metadata is in %s. Delete it once the health is good.\n", cli.Quote(kept))
			}
			_, err = fmt.Fprintln(a.io.out, "Start the node now. It keeps its chunks, and gets its metadata from the other nodes.")
			return err
		},
	}
	f := c.Flags()
	f.StringVar(&cfg.MetadataPath, "metadata", bucketdb.DefaultMetadataPath, "the node's new metadata `DIR`")
	f.StringSliceVar(&cfg.StoragePaths, "storage", []string{bucketdb.DefaultStoragePath}, "the node's data `DIR`; comma-separated for several disks")
	f.StringSliceVar(&cfg.Join, "join", nil, "`ADDRESS` of another node, if the node's own --join names none; comma-separated")
	f.BoolVar(&replace, "replace", false, "move aside the metadata that the directory has, if the node does not start on it")
	return c
}
