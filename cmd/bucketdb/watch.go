package main

import (
	"context"
	"errors"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/watch"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) watchCommand() *cobra.Command {
	var o watch.Options
	c := &cobra.Command{
		Use:   "watch BUCKET[/PREFIX]",
		Short: "Print changes as they happen",
		Long: `Print the changes of the keys that begin with PREFIX, whether a mount, S3 or REST makes them,
until Ctrl-C or until the output is closed. Each line has a kind and a key, separated by a tab:

  ready       the first line: every later change is printed
  created     a new file, directory, symlink or hard link; a directory's key ends in /
  modified    a file's content changed, or the file was replaced
  attributes  the mode, owner, modification time, metadata or extended attributes changed
  renamed     the new key, a tab and the old key; for a directory, all below it has moved
  removed     for a directory, with all below it
  missed      changes may have been lost, as when a node fails: scan the prefix again

Changes in quick succession may be merged, and a rename may appear as removed and created. The
command lists the prefix when it starts and keeps its names in memory. It needs the read role.`,
		Args: cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			at, err := remote.Parse(args[0])
			if err != nil {
				return err
			}
			if o.MaxNames < 1 {
				return cli.Usagef("--max-names is %d; it must be at least 1", o.MaxNames)
			}
			if o.Logger, err = a.logger(a.io.err); err != nil {
				return err
			}
			signal.Ignore(syscall.SIGPIPE) // so that a closed pipe always ends with exit code 0
			ctx, stop := cli.UntilClosed(ctx, a.io.out)
			defer stop()
			err = watch.Run(ctx, client, at, o, func(c watch.Change) error {
				line := strings.Join([]string{string(c.Kind), cli.Quote(c.Key), cli.Quote(c.OldKey)}, "\t")
				return a.printLine(c, "%s", strings.TrimRight(line, "\t"))
			})
			if ctx.Err() != nil || errors.Is(err, syscall.EPIPE) {
				return nil
			}
			return err
		}),
	}
	c.Flags().IntVar(&o.MaxNames, "max-names", 1_000_000, "fail if the prefix has more than this `NUMBER` of files and directories")
	c.Flags().BoolVar(&a.asJSON, "json", false, "print one line of JSON for each change")
	return c
}
