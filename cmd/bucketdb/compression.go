package main

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) compressionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "compression BUCKET [zstd|snappy|none|default]",
		Short: "Show or set a bucket's compression",
		Long: "Show or set how new data in a bucket is compressed on disk: zstd saves the most space, snappy\n" +
			"uses the least CPU, and default follows each node's --compression. Existing data is not changed.\n" +
			"Data that does not shrink (video, archives, encrypted data) is stored uncompressed.",
		Args: cobra.RangeArgs(1, 2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) (err error) {
			var b api.Bucket
			if name := bucketName(args[0]); len(args) == 1 {
				b, err = client.Bucket(ctx, name)
			} else {
				b, err = client.SetCompression(ctx, name, args[1])
			}
			if err != nil {
				return err
			}
			return a.table([][2]string{{"compression", cmp.Or(b.Compression, "default")}})
		}),
	}
}
