package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) bucketCommand() *cobra.Command {
	c := &cobra.Command{Use: "bucket", Short: "Show or change bucket settings"}
	commands := []*cobra.Command{a.quotaCommand(), a.webhookCommand(), a.lifecycleCommand(), a.policyCommand()}
	for _, s := range bucketsettings.All() {
		if s.About().Command != nil {
			commands = append(commands, a.settingCommand(s))
		}
	}
	for _, sub := range commands {
		a.endpointFlag(sub)
		c.AddCommand(sub)
	}
	return c
}

// settingCommand shows or changes a setting whose value is one word.
func (a *app) settingCommand(s bucketsettings.Setting) *cobra.Command {
	name, help := strings.ReplaceAll(s.About().Name, "_", "-"), s.About().Command
	return &cobra.Command{
		Use:   name + " BUCKET [" + help.Words + "]",
		Short: help.Short,
		Long:  help.Long,
		Args:  cobra.RangeArgs(1, 2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) (err error) {
			var b api.Bucket
			var wanted bucketsettings.Bucket
			if bucket := remote.BucketName(args[0]); len(args) == 1 {
				b, err = client.Bucket(ctx, bucket)
			} else if err = cli.Usage(s.Parse(&wanted, args[1])); err == nil {
				b, err = s.Write(ctx, client, bucket, wanted)
			}
			if err != nil {
				return err
			}
			return a.table([][2]string{{name, s.Format(bucketsettings.Described(b))}})
		}),
	}
}

func (a *app) quotaCommand() *cobra.Command {
	var (
		none                 bool
		bytes, snapshotBytes size
		files                int64
	)
	c := &cobra.Command{
		Use:   "quota BUCKET [--bytes SIZE] [--files NUMBER] [--snapshot-bytes SIZE] | [--none]",
		Short: "Show or set a bucket's quota",
		Long: "Show a bucket's usage and quota, or set the quota. A write that would exceed it fails with\n" +
			"EDQUOT on a mount, 507 through REST and QuotaExceeded through S3. Each file counts once,\n" +
			"regardless of copies or shards; a file with hard links in several buckets counts in each.\n" +
			"Data already over the quota is kept. An omitted limit stays as it is, and 0 removes one.\n\n" +
			"Unfinished multipart uploads and removed files that are still open share a separate allowance\n" +
			"of the same size as the quota. They are shown as unfinished, while the bucket has any.\n\n" +
			"While the bucket's snapshots retain --snapshot-bytes or more of deleted and overwritten data,\n" +
			"new snapshots are refused. Writes and deletes go on.\n\n" +
			"Changing a quota requires the owner role on all buckets, as it also limits the bucket's owner.",
		Args: cobra.ExactArgs(1),
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		name := remote.BucketName(args[0])
		bounded := c.Flags().Changed("bytes") || c.Flags().Changed("files") || c.Flags().Changed("snapshot-bytes")
		if bounded && none || files < 0 {
			return cli.Usagef("give a positive --bytes, --files or --snapshot-bytes, or --none alone")
		}
		b, err := client.Bucket(ctx, name)
		if err != nil {
			return err
		}
		var q api.Quota
		if bounded {
			q = changedQuota(b.Quota, api.Quota{Bytes: int64(bytes), Files: files, SnapshotBytes: int64(snapshotBytes)}, c.Flags().Changed)
			if q == (api.Quota{}) {
				return cli.Usagef("that would leave no limit: give a positive --bytes, --files or --snapshot-bytes, or --none alone")
			}
		}
		if bounded || none {
			b, err = client.SetQuota(ctx, name, q)
		}
		return a.describe(err, b, describeUsage(b))
	})
	c.Flags().Var(&bytes, "bytes", "limit on the total size of the bucket's files")
	c.Flags().Int64Var(&files, "files", 0, "limit on the number of files and directories")
	c.Flags().Var(&snapshotBytes, "snapshot-bytes", "limit on the data that only the bucket's snapshots retain")
	c.Flags().BoolVar(&none, "none", false, "remove the quota")
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

// changedQuota gives q the old limits whose flags were not given. old may be nil.
func changedQuota(old *api.Quota, q api.Quota, given func(flag string) bool) api.Quota {
	if old == nil {
		return q
	}
	if !given("bytes") {
		q.Bytes = old.Bytes
	}
	if !given("files") {
		q.Files = old.Files
	}
	if !given("snapshot-bytes") {
		q.SnapshotBytes = old.SnapshotBytes
	}
	return q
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
		return fmt.Sprintf("%s of %s (%.0f%%)", text(used), text(quota), 100*(float64(used)/float64(quota)))
	}
	size := func(n int64) string { return cli.Bytes(uint64(n)) }
	count := func(n int64) string { return fmt.Sprint(n) }
	rows = [][2]string{{"bytes", of(u.Bytes, q.Bytes, size)}, {"files", of(u.Files, q.Files, count)}}
	if x := b.Unfinished; x != nil {
		rows = append(rows, [2]string{"unfinished", of(x.UploadBytes+x.NamelessBytes, q.Bytes, size)},
			[2]string{"  uploads", fmt.Sprintf("%d, with %s", x.Uploads, size(x.UploadBytes))},
			[2]string{"  removed files", fmt.Sprintf("%d, with %s, open or not yet reclaimed", x.NamelessFiles, size(x.NamelessBytes))})
	}
	if u.SnapshotBytes > 0 || q.SnapshotBytes > 0 {
		rows = append(rows, [2]string{"snapshots", of(u.SnapshotBytes, q.SnapshotBytes, size)})
	}
	return rows
}

// parseStorage reads how data is to be kept: replicated:3, rs:4+2.
func parseStorage(text string) (api.Storage, error) {
	s, err := object.ParseScheme(text)
	if err != nil {
		return api.Storage{}, cli.Usagef("%v", err)
	}
	return api.StorageOf(s), nil
}

func (a *app) storageCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "storage BUCKET [replicated:COPIES|rs:DATA+PARITY]",
		Short: "Show or set a bucket's storage scheme",
		Long: "Show or set a bucket's storage scheme: full copies (replicated:3), or Reed-Solomon data and\n" +
			"parity shards (rs:4+2), with each copy or shard on a different node. New data uses the new\n" +
			"scheme immediately. Existing data is rewritten in the background, and this command shows the\n" +
			"progress. Setting the same scheme again rescans the whole bucket. If the rewriting stands still,\n" +
			"'bucketdb cluster jobs rewrite' says why.",
		Args: cobra.RangeArgs(1, 2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			name := remote.BucketName(args[0])
			b, err := api.Bucket{}, error(nil)
			if len(args) == 1 {
				b, err = client.Bucket(ctx, name)
			} else {
				var as api.Storage
				if as, err = parseStorage(args[1]); err == nil {
					b, err = client.SetStorage(ctx, name, as)
				}
			}
			return a.describe(err, b, describeStorage(b))
		}),
	}
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

// describeStorage is how a bucket's data is kept, and how far it is with that.
func describeStorage(b api.Bucket) [][2]string {
	text := b.Storage.Type
	if s, err := b.Storage.Scheme(); err == nil {
		text = s.String()
	}
	rows := [][2]string{{"storage", text}}
	if s, err := b.Storage.Scheme(); err == nil {
		if _, spare := s.Split(); spare == 1 {
			rows = append(rows, [2]string{"warning", fmt.Sprintf("a write needs all %d nodes of its chunk, so writes can fail while one node is down", s.Width())})
		}
	}
	r := b.Rewriting
	switch {
	case r == nil:
	case r.Walked:
		rows = append(rows, [2]string{"rewriting", fmt.Sprintf("since %s, about %d files are left", r.Started.Local().Format(time.DateTime), r.Left)})
	default:
		rows = append(rows, [2]string{"rewriting", fmt.Sprintf("since %s, pass %d has scanned %d names", r.Started.Local().Format(time.DateTime), r.Pass, r.Seen)})
	}
	return rows
}

// encryptionKeyCommand makes a master key of server-side encryption.
func (a *app) encryptionKeyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "encryption-key",
		Short: "Print a new master key for server-side encryption",
		Long: `Print a new master key for server-side encryption: one line for the key file that every node
reads with --encryption-key-file. The first key in the file encrypts new data; the others decrypt
older data. Data cannot be recovered without its key, so back up the file.

  bucketdb encryption-key >encryption.keys
  bucketdb server --encryption-key-file encryption.keys`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprintln(a.io.out, sse.NewKey(time.Now()))
			return err
		},
	}
}

func (a *app) policyCommand() *cobra.Command {
	var none bool
	c := &cobra.Command{
		Use:   "policy BUCKET [FILE | --none]",
		Short: "Show or set a bucket's policy",
		Long: `Print a bucket's policy, or replace it with the JSON document in FILE ("-" is standard input). It
is the policy that S3 clients see. This one lets everybody read what is below public/:

  {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
    "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/public/*"}]}

FILE may also be what 'aws s3api get-bucket-policy' prints.`,
		Args: cobra.RangeArgs(1, 2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			name := remote.BucketName(args[0])
			switch {
			case none && len(args) == 2:
				return cli.Usagef("give a file or --none, not both")
			case none:
				return client.DeletePolicy(ctx, name)
			case len(args) == 2:
				document, err := a.readText(args[1])
				if err == nil {
					document, err = policy.Unwrap(document) // a node of 0.5.0 does not
				}
				if err != nil {
					return err
				}
				return client.SetPolicy(ctx, name, document)
			}
			document, err := client.Policy(ctx, name)
			if object.IsKind(err, object.KindNoAttr) {
				return cli.Advise(err, "Set one with 'bucketdb bucket policy %s FILE'.", name)
			} else if err != nil {
				return err
			}
			_, err = fmt.Fprintf(a.io.out, "%s\n", bytes.TrimSpace(bytes.ReplaceAll(document, []byte("\r"), nil))) // JSON has it only as space
			return err
		}),
	}
	c.Flags().BoolVar(&none, "none", false, "remove the policy")
	return c
}

// readText reads a text file, or standard input for "-".
func (a *app) readText(file string) ([]byte, error) {
	if file != "-" {
		return textfile.Read(file)
	}
	raw, err := io.ReadAll(a.io.in)
	return textfile.Decode(raw), err
}
