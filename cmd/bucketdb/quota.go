package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) bucketCommand() *cobra.Command {
	c := &cobra.Command{Use: "bucket", Short: "Show or change bucket settings"}
	for _, sub := range []*cobra.Command{a.quotaCommand(), a.versioningCommand(), a.compressionCommand(), a.encryptionCommand(), a.webhookCommand(), a.lifecycleCommand(), a.policyCommand()} {
		a.endpointFlag(sub)
		c.AddCommand(sub)
	}
	return c
}

// switchCommand shows or sets something of a bucket that is on or off.
func (a *app) switchCommand(what string, set func(*api.Client, context.Context, string, bool) (api.Bucket, error), state func(api.Bucket) string) *cobra.Command {
	return &cobra.Command{
		Use:  what + " BUCKET [on|off]",
		Args: cobra.RangeArgs(1, 2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			name := bucketName(args[0])
			b, err := api.Bucket{}, error(nil)
			switch {
			case len(args) == 1:
				b, err = client.Bucket(ctx, name)
			case args[1] == "on" || args[1] == "off":
				b, err = set(client, ctx, name, args[1] == "on")
			default:
				return usagef("bucketdb bucket "+what, "%q is neither on nor off", args[1])
			}
			if err != nil {
				return err
			}
			return a.table([][2]string{{what, state(b)}})
		}),
	}
}

func (a *app) quotaCommand() *cobra.Command {
	var (
		asJSON, none         bool
		bytes, snapshotBytes size
		files                int64
	)
	c := &cobra.Command{
		Use:   "quota BUCKET [--bytes SIZE] [--files NUMBER] [--snapshot-bytes SIZE] | [--none]",
		Short: "Show or set a bucket's quota",
		Long: "Show a bucket's usage and quota, or set the quota. A write that would exceed it fails with\n" +
			"EDQUOT on a mount, 507 through REST and QuotaExceeded through S3. Each file counts once,\n" +
			"regardless of copies or shards; a file with hard links in several buckets counts in one.\n" +
			"Data already over the quota is kept. An omitted limit means no limit.\n\n" +
			"While the bucket's snapshots retain --snapshot-bytes or more of deleted and overwritten data,\n" +
			"new snapshots are refused. Writes and deletes go on.\n\n" +
			"Changing a quota requires the owner role on all buckets, as it also limits the bucket's owner.",
		Args: cobra.ExactArgs(1),
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		name := bucketName(args[0])
		bounded := c.Flags().Changed("bytes") || c.Flags().Changed("files") || c.Flags().Changed("snapshot-bytes")
		if bounded && (none || files < 0 || bytes == 0 && files == 0 && snapshotBytes == 0) {
			return usagef("bucketdb bucket quota", "give a positive --bytes, --files or --snapshot-bytes, or --none alone")
		}
		b, err := api.Bucket{}, error(nil)
		if bounded || none {
			b, err = client.SetQuota(ctx, name, api.Quota{Bytes: int64(bytes), Files: files, SnapshotBytes: int64(snapshotBytes)})
		} else {
			b, err = client.Bucket(ctx, name)
		}
		if err != nil || asJSON {
			return firstError(err, func() error { return a.printJSON(b) })
		}
		return a.table(describeUsage(b))
	})
	c.Flags().Var(&bytes, "bytes", "limit on the total size of the bucket's files")
	c.Flags().Int64Var(&files, "files", 0, "limit on the number of files and directories")
	c.Flags().Var(&snapshotBytes, "snapshot-bytes", "limit on the data that only the bucket's snapshots retain")
	c.Flags().BoolVar(&none, "none", false, "remove the quota")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

// describeUsage is what a bucket holds, and may hold.
func describeUsage(b api.Bucket) (rows [][2]string) {
	if b.Usage == nil {
		return [][2]string{{"usage", "unknown: part of the cluster is not responding (see 'bucketdb cluster status')"}}
	}
	u, q := *b.Usage, api.Quota{}
	if b.Quota != nil {
		q = *b.Quota
	}
	of := func(used, quota int64, text func(int64) string) string {
		if quota == 0 {
			return text(used) + ", no quota"
		}
		return fmt.Sprintf("%s of %s (%.0f%%)", text(used), text(quota), 100*float64(used)/float64(quota))
	}
	size := func(n int64) string { return bytesText(uint64(n)) }
	count := func(n int64) string { return fmt.Sprint(n) }
	rows = [][2]string{{"bytes", of(u.Bytes, q.Bytes, size)}, {"files", of(u.Files, q.Files, count)}}
	if u.SnapshotBytes > 0 || q.SnapshotBytes > 0 {
		rows = append(rows, [2]string{"snapshots", of(u.SnapshotBytes, q.SnapshotBytes, size)})
	}
	return rows
}
