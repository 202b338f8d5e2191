package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/dirsync"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/transfer"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) cpCommand() *cobra.Command {
	o := transfer.CopyOptions{Stdin: a.io.in, Stdout: a.io.out}
	var quiet bool
	var setuid setuidFlags
	c := &cobra.Command{
		Use:   "cp SOURCE... TARGET",
		Short: "Copy files into the store, out of it, or within it",
		Long: `Copy files into the store, out of it, or within it. Locations in the store are written
bd://BUCKET/KEY; "-" is standard input or output. A target that ends in / (or is a
bucket, or an existing local directory) is a directory to copy the source into.

  bucketdb cp video.mp4 bd://assets/             bd://assets/video.mp4
  bucketdb cp -r site bd://assets/www            bd://assets/www/index.html ...
  bucketdb cp -r site bd://assets/www/           bd://assets/www/site/index.html ...
  bucketdb cp -r site bd://assets                bd://assets/site/index.html ...
  bucketdb cp -r site/. bd://assets              bd://assets/index.html ...
  bucketdb cp bd://assets/video.mp4 .            ./video.mp4
  bucketdb cp bd://assets/a bd://backup/a        no data moves: the copy shares it

No copy is more accessible than its source. With a mode such as 640, it gets the
source's group, or else its group gets only what others have. With -p, a download drops
the setuid and setgid bits of files, names those files and exits with 1, unless you
give --allow-suid or --no-suid.

A whole bucket as the only source means its contents, like DIR/. does. Empty
directories are copied too, and holes stay holes. It is an error if a source does
not exist, or if two files would get the same name. Such sources, and entries that
cannot be read or written, are reported and skipped; the exit status is then 1.`,
		Args: cobra.MinimumNArgs(2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			if o.Jobs < 1 {
				return cli.Usagef("--jobs is %d; it must be at least 1", o.Jobs)
			}
			if err := setuid.read(&o.Setuid); err != nil {
				return err
			}
			p := cli.NewProgress(a.io.err, "cp", quiet || o.Verbose)
			err := transfer.Copy(ctx, client, args[:len(args)-1], args[len(args)-1], o, p)
			p.Done(err != nil)
			return err
		}),
	}
	f := c.Flags()
	f.BoolVarP(&o.Recursive, "recursive", "r", false, "copy directories recursively")
	f.BoolVarP(&o.Preserve, "preserve", "p", false, "preserve the modes, ACLs and modification times of files and directories")
	f.BoolVarP(&o.Verbose, "verbose", "v", false, "print the name of each file")
	f.BoolVarP(&quiet, "quiet", "q", false, "do not show progress")
	f.IntVarP(&o.Jobs, "jobs", "j", defaultJobs, "number of parallel transfers")
	setuid.add(c)
	return c
}

// setuidFlags say what a download does with setuid and setgid files. A mount has the same flags.
type setuidFlags struct{ allow, drop bool }

func (f *setuidFlags) add(c *cobra.Command) {
	c.Flags().BoolVar(&f.allow, "allow-suid", false, "keep the setuid and setgid bits of downloaded files, and as root their owners")
	c.Flags().BoolVar(&f.drop, "no-suid", false, "drop the setuid and setgid bits of downloaded files without an error")
}

func (f *setuidFlags) read(into *transfer.Setuid) error {
	switch {
	case f.allow && f.drop:
		return cli.Usagef("give --allow-suid or --no-suid, not both")
	case f.allow:
		*into = transfer.AllowSetuid
	case f.drop:
		*into = transfer.DropSetuid
	}
	return nil
}

// syncJobs is more than defaultJobs because small files wait for commits, which they share.
const syncJobs = 32

func (a *app) syncCommand() *cobra.Command {
	var o dirsync.Options
	var quiet, verbose bool
	var setuid setuidFlags
	var excludeFrom []string
	c := &cobra.Command{
		Use:   "sync SOURCE TARGET",
		Short: "Make a directory like another, copying only what differs",
		Long: `Make the directory TARGET like the directory SOURCE. Either or both are in the store, written
bd://BUCKET[/DIRECTORY]. A trailing / makes no difference.

A file is copied if its size or modification time differs, or with --checksum its content. Times are
compared as finely as the local filesystem stores them. Modes, POSIX ACLs, modification times, holes,
symlinks and empty directories are kept; hard links and other extended attributes are not, and
owners only for setuid and setgid files. A download drops those two bits of a file, names it and
exits with 1, unless you give --allow-suid or --no-suid. No copy is more accessible than its source:
with a mode such as 640 it gets the source's group, or else its group gets only what others have.
Between buckets no data passes through the client.

Each file appears whole. Running an interrupted sync again continues it, also within files above
256 MiB, whose progress is noted in ~/.cache/bucketdb/sync. Until then, the transferred part takes
space: as a multipart upload ('bucketdb bucket lifecycle --add --upload-days' expires those), or
as a local file named .bucketdb- plus 26 random characters, which sync never uploads.

--delete removes what SOURCE lacks, after the copies. It spares what could not be read in SOURCE,
and all below it. It removes nothing if a copy could not be written, or if more files and
directories would go than --max-delete allows. But a name whose type has changed is removed before
its replacement is made; to or from a directory, only with --delete. If SOURCE has no regular
files, like a disk that is not mounted, it refuses to remove anything without --allow-empty-source.

What --exclude matches is neither copied nor removed. A pattern without / matches a name at any
depth ('*.tmp'), one with / a path from the top ('/build', 'docs/**/*.pdf'), and one that ends in /
only directories. A file of --exclude-from has a pattern on each line, except for empty lines and
those that begin with # or ;. Spaces at the end of a line are ignored, unless a \ precedes them.
A negation (!PATTERN) is refused; write \! for a name that begins with !.

Entries that cannot be read or written or that vanish, devices, FIFOs, sockets and names that TARGET
cannot hold are reported and skipped, and the exit status is then 1.`,
		Args: cobra.ExactArgs(2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			if o.Jobs < 1 {
				return cli.Usagef("--jobs is %d; it must be at least 1", o.Jobs)
			}
			if o.ModifyWindow < 0 {
				return cli.Usagef("--modify-window is %d; it must be at least 0", o.ModifyWindow)
			}
			if err := setuid.read(&o.Setuid); err != nil {
				return err
			}
			for _, name := range excludeFrom {
				text, err := a.readText(name)
				if err != nil {
					return fmt.Errorf("--exclude-from: %w", err)
				}
				if err := o.Exclude.AddFile(name, string(text)); err != nil {
					return err
				}
			}
			if verbose || o.DryRun || a.asJSON {
				o.Report = func(c dirsync.Change) error { return a.printLine(c, "%-10s  %s", c.Action, cli.Quote(c.Path)) }
			}
			o.Checkpoints = transfer.Checkpoints{Dir: userFile(a.env, "cache", "sync"), Endpoints: a.endpoints}
			s, err := dirsync.Open(ctx, client, args[0], args[1], o)
			if err != nil {
				return err
			}
			p := cli.NewProgress(a.io.err, "sync", quiet || o.Report != nil)
			err = s.Run(ctx, p)
			p.Done(err != nil)
			return err
		}),
	}
	f := c.Flags()
	f.BoolVar(&o.Delete, "delete", false, "remove from TARGET what SOURCE lacks")
	f.BoolVar(&o.AllowEmptySource, "allow-empty-source", false, "let --delete empty TARGET if SOURCE has no files")
	f.BoolVarP(&o.DryRun, "dry-run", "n", false, "print the changes without making them")
	f.Var(&o.Exclude, "exclude", "ignore what matches this pattern; may be repeated")
	f.StringArrayVar(&excludeFrom, "exclude-from", nil, "ignore what matches a pattern in this `FILE`, or - for standard input; may be repeated")
	f.Var(&o.MaxDelete, "max-delete", "fail instead of removing more than this many files and directories")
	f.Int64Var(&o.ModifyWindow, "modify-window", 0, "take times for equal that are up to this many whole `SECONDS` apart")
	f.BoolVarP(&o.Checksum, "checksum", "c", false, "compare files by SHA-256 instead of modification time")
	f.BoolVarP(&verbose, "verbose", "v", false, "print each change")
	f.BoolVarP(&quiet, "quiet", "q", false, "do not show progress")
	f.BoolVar(&a.asJSON, "json", false, "print one line of JSON for each change")
	f.IntVarP(&o.Jobs, "jobs", "j", syncJobs, "number of parallel transfers")
	setuid.add(c)
	return c
}
