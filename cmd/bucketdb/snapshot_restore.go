package main

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/mattn/go-isatty"
	"github.com/spf13/cobra"
	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) snapshotRestoreCommand() *cobra.Command {
	var (
		asJSON bool
		o      api.RestoreOptions
	)
	c := &cobra.Command{
		Use:   "restore BUCKET NAME [PATH]",
		Short: "Roll back to a snapshot, deleting newer files, or clone it",
		Long: "Make a bucket, or the file or directory PATH in it, equal to a snapshot. This replaces changed\n" +
			"files and DELETES every file that the snapshot lacks, unless you pass --keep-new. To be able to\n" +
			"undo it, take another snapshot first. With --as, the bucket stays as it is and the snapshot\n" +
			"becomes a new, writable bucket.\n\n" +
			"No data is moved. A restore is not atomic: if it is interrupted, run it again to continue. Keys\n" +
			"that object lock or the bucket's policy protects are skipped, and the command then fails.",
		Args: cobra.RangeArgs(2, 3),
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		if o.Path, o.As = optionalArg(args, 2), bucketName(o.As); o.As == "" && c.Flags().Changed("as") {
			return usagef(c.CommandPath(), "--as needs the name of a new bucket")
		}
		show, hide := a.restoreStatus()
		total, err := client.RestoreSnapshot(ctx, bucketName(args[0]), args[1], o, show)
		hide()
		if object.IsKind(err, object.KindUnavailable) || object.IsKind(err, object.KindTimeout) {
			err = advise(err, "Run the same command again to continue the restore.")
		}
		var printed error
		switch {
		case err != nil && total == api.RestoreProgress{}:
		case asJSON:
			printed = a.printJSON(total)
		default:
			_, printed = fmt.Fprintln(a.io.out, restoreText(total))
		}
		return firstError(adviseSnapshots(err, args[0]), func() error { return printed })
	})
	c.Flags().StringVar(&o.As, "as", "", "restore into this new `BUCKET`")
	c.Flags().BoolVar(&o.KeepNew, "keep-new", false, "keep the files that the snapshot lacks")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func restoreText(p api.RestoreProgress) string {
	return fmt.Sprintf("%d restored, %d deleted, %d unchanged, %d failed", p.Restored, p.Deleted, p.Unchanged, p.Failed)
}

// restoreStatus shows a restore's progress until hide, on a terminal only.
func (a *app) restoreStatus() (show func(api.RestoreProgress), hide func()) {
	f, ok := unescaped(a.io.err).(*os.File)
	if !ok || !isatty.IsTerminal(f.Fd()) {
		return nil, func() {}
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
