package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// diskUsage is one line of du.
type diskUsage struct {
	Bucket api.Name `json:"bucket"`
	Key    api.Name `json:"key,omitempty"`
	Bytes  int64    `json:"bytes"`
}

func (a *app) duCommand() *cobra.Command {
	var human, asJSON bool
	c := &cobra.Command{
		Use:   "du [BUCKET[/KEY]...]",
		Short: "Show the size of buckets or directories",
		Long: `Show the size of each argument, or of every bucket. A bucket's size is known at once: it is what
counts towards its quota, including noncurrent versions. A directory's is the sum of the sizes in
its listing. Neither counts replicas, parity or compression.`,
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) (err error) {
			if len(args) == 0 {
				if args, err = buckets(ctx, client, ""); err != nil {
					return err
				}
			}
			for _, arg := range args {
				at, err := parseRemote("bucketdb du", arg)
				if err != nil {
					return err
				}
				bytes, err := bytesBelow(ctx, client, at)
				switch {
				case err != nil:
				case asJSON:
					err = a.printJSON(diskUsage{api.Name(at.bucket), api.Name(at.key), bytes})
				default:
					_, err = fmt.Fprintf(a.io.out, "%s\t%s\n", sizeText(bytes, human), quoteName(at.String()))
				}
				if err != nil {
					return err
				}
			}
			return nil
		}),
	}
	humanFlag(c, &human)
	c.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON for each argument")
	return c
}

// bytesBelow returns the size of a bucket, or of the object and the directory with a name.
func bytesBelow(ctx context.Context, client *api.Client, at location) (bytes int64, err error) {
	if at.key == "" {
		return bucketBytes(ctx, client, at.bucket, api.DefaultRetryFor)
	}
	found := false
	if !strings.HasSuffix(at.key, "/") {
		obj, err := client.Head(ctx, at.bucket, at.key, api.Conditions{})
		if err != nil && !object.IsKind(err, object.KindNotFound) {
			return 0, err
		}
		bytes, found = obj.Size, err == nil
	}
	for obj, err := range listing(ctx, client, at.under(""), "") {
		if err != nil {
			return 0, err
		}
		bytes, found = bytes+obj.Size, true
	}
	if !found {
		return 0, errNoMatch(at)
	}
	return bytes, nil
}

// bucketBytes returns the size of a bucket. A node omits it while a partition is slow or elects a
// leader. The client does not retry that response, so bucketBytes does, for up to retryFor.
func bucketBytes(ctx context.Context, client *api.Client, bucket string, retryFor time.Duration) (int64, error) {
	for start := time.Now(); ; {
		b, err := client.Bucket(ctx, bucket)
		switch {
		case err != nil:
			return 0, err
		case b.Usage != nil:
			return b.Usage.Bytes, nil
		case time.Since(start) >= retryFor:
			return 0, object.Errorf(object.KindUnavailable, "the size of bucket %s is unknown: part of the cluster is not responding", bucket)
		}
		if err := wait.Sleep(ctx, progressInterval); err != nil {
			return 0, err
		}
	}
}

// humanFlag adds -h as in ls and du, which leaves the command only --help for its help.
func humanFlag(c *cobra.Command, human *bool) {
	c.Flags().BoolVarP(human, "human-readable", "h", false, "print sizes like 1.5 GiB")
	c.Flags().Bool("help", false, "help for "+c.Name())
}

func sizeText(bytes int64, human bool) string {
	if human {
		return bytesText(uint64(bytes))
	}
	return fmt.Sprint(bytes)
}
