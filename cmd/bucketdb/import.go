package main

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/minioiam"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/s3import"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// importFlags are those of the import command.
type importFlags struct {
	transfers
	from            s3import.SourceOptions
	options         s3import.Options
	all             bool
	iam, versionMap string
	minioConfig     string
}

func (a *app) importCommand() *cobra.Command {
	f := importFlags{options: s3import.Options{PartSize: 5 << 30}}
	c := &cobra.Command{
		Use:   "import --from-s3 URL {--all | BUCKET [TARGET]}",
		Short: "Copy buckets from another S3 store",
		Long: `Copy the objects of a bucket from another S3 store, such as MinIO, into a bucket of the same name
or TARGET, with their content types, headers, metadata, tags and times. The credentials and region
for the source are found in the same places as for the AWS tools: AWS_ACCESS_KEY_ID,
AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_PROFILE, ~/.aws. Without credentials, or with
--no-sign-request, requests are anonymous.

--history adds versions, delete markers, locks, encryption and the bucket's settings, and --all does
that for every bucket. --iam adds MinIO's users with their keys, and --minio-config its webhooks.
Lifecycle rules and webhooks arrive turned off.

An object that is encrypted at the source is skipped if its copy would be plaintext, unless you
pass --skip encryption. Without --history, only a bucket that encrypts by default takes it.

  bucketdb import --from-s3 http://minio:9000 --all --iam minio-iam-info.zip --dry-run

--dry-run checks roles, policies, limits and quotas. It reads no content and tries no write, so the
import can still fail.

You can run it again at any time: it copies new and updated objects, and resumes an interrupted
import. With history it also deletes its own copies of what the source has deleted, but changes
nothing that was written here, and shortens no lock. Give the last run --verify.

The exit code is 0 only if the copy is complete. Each incomplete object or setting is listed with
the cause.`,
		Args: func(c *cobra.Command, args []string) error {
			if f.all && len(args) > 0 {
				return errors.New("--all copies every bucket: give no BUCKET, or give --history in its place")
			} else if f.all {
				return nil
			}
			return cobra.RangeArgs(1, 2)(c, args)
		},
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			if err := f.check(); err != nil {
				return err
			}
			return a.runImport(ctx, client, &f, args)
		}),
	}
	f.add(c)
	flags, from, o := c.Flags(), &f.from, &f.options
	flags.StringVar(&from.Endpoint, "from-s3", "", "`URL` of the other store, such as http://minio:9000 (default: AWS_ENDPOINT_URL, or endpoint_url of the profile)")
	flags.StringVar(&from.Region, "region", "", "`REGION` of the bucket (default: AWS_REGION, that of the profile, or us-east-1)")
	flags.StringVar(&from.Profile, "profile", "", "`NAME` of a profile in ~/.aws (default: AWS_PROFILE)")
	flags.BoolVar(&from.Unsigned, "no-sign-request", false, "send anonymous requests to the other store, even if there are AWS credentials")
	flags.StringVar(&o.Prefix, "prefix", "", "copy only keys that begin with this `TEXT`")
	flags.Var((*size)(&o.PartSize), "parts-from", "without history, copy larger objects in parts of this `SIZE`, at most the node's --max-object-size")
	flags.DurationVar(&from.RetryFor, "retry-for", 10*time.Minute, "`TIME` to wait for a source that throttles or has become unreachable")
	flags.BoolVar(&o.NoTags, "no-tags", false, "do not read or copy tags")
	flags.BoolVar(&o.NoLocks, "no-locks", false, "accept that retention and legal holds are not copied")
	flags.BoolVar(&o.NoMD5, "no-md5", false, "do not compare contents with ETags, for a source whose ETags only look like MD5 sums")
	flags.BoolVar(&f.all, "all", false, "copy every bucket, with its history and settings")
	flags.BoolVar(&o.History, "history", false, "also copy versions, delete markers, locks, encryption and the bucket's settings")
	flags.StringVar(&f.iam, "iam", "", "with --all, add the users in this `FILE` of 'mc admin cluster iam export', or in its unpacked directory; - is standard input")
	flags.StringVar(&f.minioConfig, "minio-config", "", "take the addresses and tokens of webhooks from this `FILE` of 'mc admin config export'")
	flags.BoolVar(&o.DryRun, "dry-run", false, "change nothing, list what cannot be carried, and exit with 1 if the import is expected to fail")
	flags.BoolVar(&o.Verify, "verify", false, "also read every version on both sides, and compare the two")
	flags.BoolVar(&o.TrustSource, "trust-source", false, "with --history, follow a bucket that was made again or is empty, and delete the copies of what it lacks")
	flags.StringSliceVar(&o.Skip, "skip", nil, "leave out the setting or the part with this `NAME`: "+strings.Join(s3import.Skippable(), ", "))
	flags.StringVar(&f.versionMap, "version-map", "", "write the bucket, key, old ID and new ID of each version whose ID changes to this CSV `FILE`")
	a.endpointFlag(c)
	return c
}

// check completes the options, and refuses flags that would have no effect.
func (f *importFlags) check() error {
	o := &f.options
	o.Jobs, o.History = f.jobs, o.History || f.all
	unknown := slices.IndexFunc(o.Skip, func(name string) bool { return !slices.Contains(s3import.Skippable(), name) })
	switch {
	case o.PartSize == 0:
		return cli.Usagef("--parts-from is 0; give the size of a part")
	case unknown >= 0:
		return cli.Usagef("--skip names %q; choose from %s", o.Skip[unknown], strings.Join(s3import.Skippable(), ", "))
	case !o.History && (o.Verify || f.versionMap != "" || f.minioConfig != ""):
		return cli.Usagef("--verify, --minio-config and --version-map need --history or --all")
	case !o.History && slices.ContainsFunc(o.Skip, func(name string) bool { return name != "encryption" }):
		return cli.Usagef("--skip needs --history or --all, except for --skip encryption")
	case o.TrustSource && (f.all || !o.History):
		return cli.Usagef("--trust-source is for one bucket: give --history and its name")
	case !f.all && f.iam != "":
		return cli.Usagef("--iam needs --all, because its policies are about all buckets")
	case f.all && o.Prefix != "":
		return cli.Usagef("--prefix is for one bucket: give --history and its name in place of --all")
	case o.DryRun && f.versionMap != "":
		return cli.Usagef("--version-map lists the IDs of copies, which --dry-run does not make")
	}
	o.NoLocks = o.NoLocks || slices.Contains(o.Skip, "object_lock")
	return nil
}

func (a *app) runImport(ctx context.Context, client *api.Client, f *importFlags, args []string) (err error) {
	export, err := a.readIAMExport(f.iam)
	if err != nil {
		return err
	}
	if f.options.MinIO, err = readMinIOConfig(f.minioConfig); err != nil {
		return fmt.Errorf("--minio-config: %w", err)
	}
	if f.from.Logger, err = a.logger(a.io.err); err != nil {
		return err
	}
	f.from.AccessKey, _ = a.env("AWS_ACCESS_KEY_ID")
	f.from.SecretKey, _ = a.env("AWS_SECRET_ACCESS_KEY")
	f.from.SessionToken, _ = a.env("AWS_SESSION_TOKEN")
	bucket := ""
	if !f.all {
		bucket = args[0]
	}
	source, err := s3import.OpenSource(ctx, bucket, f.from)
	if err != nil {
		return err
	}
	if f.versionMap != "" {
		file, createErr := os.Create(f.versionMap)
		if createErr != nil {
			return fmt.Errorf("--version-map: %w", createErr)
		}
		f.options.VersionMap = csv.NewWriter(file)
		defer func() {
			f.options.VersionMap.Flush()
			if failed := errors.Join(f.options.VersionMap.Error(), file.Close()); failed != nil {
				err = errors.Join(err, fmt.Errorf("--version-map: %w", failed))
			}
		}()
	}
	p := cli.NewProgress(a.io.err, "import", f.quiet)
	if !f.all {
		result, err := s3import.Run(ctx, source, client, remote.BucketName(args[len(args)-1]), f.options, p)
		if p.Done(err != nil); err != nil {
			return err
		}
		fmt.Fprintln(a.io.out, cli.OneLine(result.String()))
		return result.Err()
	}
	summary, err := s3import.RunAll(ctx, source, client, export, f.options, p)
	if p.Done(err != nil); summary.Users != "" {
		fmt.Fprintln(a.io.out, summary.Users)
	}
	for _, result := range summary.Buckets {
		fmt.Fprintln(a.io.out, cli.OneLine(result.String()))
	}
	if err != nil {
		return err
	}
	return summary.Err()
}

// readIAMExport returns nil if no file was named.
func (a *app) readIAMExport(path string) (export *minioiam.Export, err error) {
	switch path {
	case "":
	case "-":
		export, err = minioiam.ReadStream(a.io.in)
	default:
		export, err = minioiam.Open(path)
	}
	if err != nil {
		return nil, fmt.Errorf("--iam: %s: %w", path, err)
	}
	return export, nil
}

// readMinIOConfig returns nil if no file was named.
func readMinIOConfig(path string) (*s3import.MinIOConfig, error) {
	if path == "" {
		return nil, nil
	}
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	return s3import.ParseMinIOConfig(string(text))
}
