package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/transfer"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// defaultJobs is how many requests a command has in flight.
const defaultJobs = 8

// objectCommands are the verbs on buckets and objects.
func (a *app) objectCommands() []*cobra.Command {
	commands := []*cobra.Command{a.lsCommand(), a.cpCommand(), a.mvCommand(), a.rmCommand(), a.mbCommand(), a.rbCommand(), a.storageCommand(), a.statCommand(), a.catCommand(), a.versionsCommand(), a.restoreCommand(),
		a.syncCommand(), a.duCommand(), a.findCommand(), a.treeCommand(), a.shareCommand(), a.watchCommand()}
	for _, c := range commands {
		a.endpointFlag(c)
	}
	return append(commands, a.bucketCommand(), a.snapshotCommand(), a.remoteCommand(), a.mirrorCommand(), a.backupCommand(), a.importCommand(), a.warmupCommand(), a.topCommand(), a.usageCommand())
}

func (a *app) lsCommand() *cobra.Command {
	var recursive, human bool
	c := &cobra.Command{
		Use:   "ls [BUCKET[/PREFIX]]",
		Short: "List buckets, or the objects in a bucket",
		Args:  cobra.MaximumNArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			if len(args) == 0 {
				return a.listBuckets(ctx, client)
			}
			at, err := remote.Parse(args[0])
			if err != nil {
				return err
			}
			delimiter := "/"
			if recursive {
				delimiter = ""
			}
			return a.listObjects(ctx, client, at, delimiter, human)
		}),
	}
	c.Flags().BoolVarP(&recursive, "recursive", "r", false, "list recursively")
	humanFlag(c, &human)
	list := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if human && len(args) == 0 { // buckets are listed without sizes, so -h still asks for help
			return c.Help()
		}
		return list(c, args)
	}
	c.Flags().BoolVar(&a.asJSON, "json", false, "print one line of JSON for each entry")
	return c
}

func (a *app) listBuckets(ctx context.Context, client *api.Client) error {
	buckets, err := client.Buckets(ctx)
	if err != nil {
		return err
	}
	for _, b := range buckets {
		if err := a.printLine(b, "%s  %s/", b.Created.Local().Format(time.DateTime), cli.Quote(b.Name)); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) listObjects(ctx context.Context, client *api.Client, at remote.Location, delimiter string, human bool) error {
	found := at.Key == "" // an empty bucket is no error
	for obj, err := range remote.List(ctx, client, at, delimiter) {
		if err != nil {
			return err
		}
		found = true
		modified, size := "", "DIR"
		if obj.ETag != "" {
			modified, size = obj.Modified.Local().Format(time.DateTime), sizeOrType(obj, human)
		}
		if err := a.printLine(obj, "%19s  %14s  %s", modified, size, cli.Quote(obj.Key)); err != nil {
			return err
		}
	}
	if !found {
		return remote.NoMatch(at)
	}
	return nil
}

// sizeOrType is the size column of a listing: for what is not a file, its type, such as SYMLINK.
func sizeOrType(obj api.Object, human bool) string {
	if obj.Type == 0 {
		return sizeText(obj.Size, human)
	}
	name, _ := obj.Type.MarshalText() // it was decoded from this
	return strings.ToUpper(string(name))
}

// writtenAt is an object's Last-Modified. Delete markers have only the mtime.
func writtenAt(obj api.Object) time.Time {
	if obj.LastModified.IsZero() {
		return obj.Modified
	}
	return obj.LastModified
}

func (a *app) mvCommand() *cobra.Command {
	var keep bool
	c := &cobra.Command{
		Use:   "mv BUCKET/KEY BUCKET/KEY",
		Short: "Rename an object or (with a trailing /) a directory",
		Long: "Rename an object, or a directory whose name is written with a trailing /. The rename is one\n" +
			"step, whatever the size. A target that ends in / is a directory to move into.",
		Args: cobra.ExactArgs(2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			from, err := remote.ParseObject(args[0])
			if err != nil {
				return err
			}
			to, err := remote.Parse(args[1])
			if err != nil {
				return err
			}
			to = to.Into(from.Base())
			if strings.HasSuffix(from.Key, "/") && !strings.HasSuffix(to.Key, "/") {
				to.Key += "/"
			}
			err = client.RenameObject(ctx, from.Bucket, from.Key, api.Target{Bucket: api.Name(to.Bucket), Key: api.Name(to.Key), NoReplace: keep})
			if from.IsDir() {
				return err
			}
			return remote.OrDirectory(ctx, client, from, err, "To move a directory, end its name in /.")
		}),
	}
	c.Flags().BoolVarP(&keep, "no-clobber", "n", false, "do not overwrite an existing object")
	return c
}

func (a *app) rmCommand() *cobra.Command {
	var recursive, force bool
	c := &cobra.Command{
		Use:   "rm BUCKET/KEY...",
		Short: "Remove objects, or directories with -r",
		Args:  cobra.MinimumNArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			for _, arg := range args {
				at, err := remote.ParseObject(arg)
				if err != nil {
					return err
				}
				remove := remote.Remove
				if recursive {
					remove = remote.RemoveTree
				}
				if err := remove(ctx, client, at); err != nil && !(force && object.IsKind(err, object.KindNotFound)) {
					return err
				}
			}
			return nil
		}),
	}
	c.Flags().BoolVarP(&recursive, "recursive", "r", false, "remove directories recursively")
	c.Flags().BoolVarP(&force, "force", "f", false, "ignore missing objects")
	return c
}

func (a *app) mbCommand() *cobra.Command {
	var owner, storage string
	c := &cobra.Command{
		Use:   "mb BUCKET...",
		Short: "Create buckets",
		Args:  cobra.MinimumNArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			in := api.NewBucket{Owner: owner}
			if storage != "" {
				as, err := parseStorage(storage)
				if err != nil {
					return err
				}
				in.Storage = &as
			}
			for _, arg := range args {
				in.Name = api.Name(remote.BucketName(arg))
				if _, err := client.MakeBucket(ctx, in); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	c.Flags().StringVar(&owner, "owner", "", "owner of the bucket")
	c.Flags().StringVar(&storage, "scheme", "", "storage scheme: replicated:COPIES or rs:DATA+PARITY (default: the cluster setting scheme)")
	return c
}

func (a *app) rbCommand() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use:   "rb BUCKET...",
		Short: "Remove empty buckets, or with --force also their objects",
		Args:  cobra.MinimumNArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			for _, arg := range args {
				name, err := remote.BucketName(arg), error(nil)
				if force {
					if err := (sites.Operator{Client: client}).Release(ctx, name); err != nil {
						return cli.AdviseResume(err)
					}
					if err := checkNoSnapshots(ctx, client, name); err != nil {
						return err
					}
					err = remote.RemoveBucket(ctx, client, name)
				} else {
					err = client.DeleteBucket(ctx, name)
				}
				if err != nil {
					if m, _ := client.Mirror(ctx, name); m.Deleted {
						return cli.Advise(fmt.Errorf("bucket %s keeps one that the other site has deleted", name), "'bucketdb rb --force %s' deletes it with its snapshots.", name)
					}
					if object.IsKind(err, object.KindNotEmpty) {
						if cause := checkNoSnapshots(ctx, client, name); !force && object.IsKind(cause, object.KindNotEmpty) {
							return cause
						}
						return cli.Advise(err, "Remove its objects first, or use 'bucketdb rb --force %s' to remove them all.", name)
					}
					return err
				}
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "remove all its objects and their versions first, unless it has snapshots; those go too if a mirror's source has deleted the bucket")
	return c
}

func (a *app) statCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "stat BUCKET[/KEY]",
		Short: "Describe a bucket or an object",
		Long: "Describe a bucket or an object. \"modified\" is the file's mtime, which programs can set;\n" +
			"\"last-modified\" is when it was written, as HTTP and S3 report it. \"target\" is a symlink's target.",
		Args: cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			at, err := remote.Parse(args[0])
			if err != nil {
				return err
			}
			if at.Key == "" {
				b, err := client.Bucket(ctx, at.Bucket)
				return a.describe(err, b, append([][2]string{{"bucket", string(b.Name)}, {"owner", b.Owner}, {"created", b.Created.Local().Format(time.RFC3339)}}, append(describeStorage(b), describeUsage(b)...)...))
			}
			obj, err := client.Head(ctx, at.Bucket, at.Key, api.Conditions{})
			return a.describe(remote.OrDirectory(ctx, client, at, err, "'bucketdb ls' lists it."), obj, describeObject(obj))
		}),
	}
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

func describeObject(obj api.Object) [][2]string {
	rows := [][2]string{
		{"bucket", string(obj.Bucket)}, {"key", string(obj.Key)},
		{"size", fmt.Sprintf("%d (%s)", obj.Size, cli.Bytes(uint64(obj.Size)))},
		{"modified", obj.Modified.Local().Format(time.RFC3339Nano)},
		{"last-modified", writtenAt(obj).Local().Format(time.RFC3339)},
		{"target", string(obj.Target)},
		{"type", obj.ContentType}, {"etag", obj.ETag}, {"sha256", fmt.Sprintf("%x", []byte(obj.SHA256))},
	}
	for _, name := range slices.Sorted(maps.Keys(obj.Meta)) {
		rows = append(rows, [2]string{"meta " + name, obj.Meta[name]})
	}
	return rows
}

func (a *app) catCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cat BUCKET/KEY...",
		Short: "Write objects to standard output",
		Args:  cobra.MinimumNArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			for _, arg := range args {
				at, err := remote.ParseObject(arg)
				if err != nil {
					return err
				}
				if err := transfer.Fetch(ctx, client, at, a.io.out); err != nil {
					return err
				}
			}
			return nil
		}),
	}
}

// sharedLink is what share prints with --json.
type sharedLink struct {
	URL     string    `json:"url"`
	Expires time.Time `json:"expires,omitzero"`
}

func (a *app) shareCommand() *cobra.Command {
	life := age(time.Hour)
	c := &cobra.Command{
		Use:   "share BUCKET/KEY",
		Short: "Print a link with which anyone can download an object",
		Long: `Print a presigned link with which anyone can download an object. It works until it expires, or
until your access key is removed or your temporary credentials end. It names the host in --endpoint,
so use one that others can reach.`,
		Args: cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			at, err := remote.ParseObject(args[0])
			if err != nil {
				return err
			}
			if life < age(time.Second) || life > age(sigv4.MaxExpires) {
				return cli.Usagef("--expires is %s; it must be between 1s and 7d", &life)
			}
			share, err := client.Share(ctx, at.Bucket, at.Key, time.Duration(life))
			if err != nil {
				return remote.OrDirectory(ctx, client, at, err, "Only files can be shared.")
			}
			link := sharedLink{strings.TrimSuffix(client.Endpoint(), "/") + share.Path, share.Expires}
			if link.Expires.IsZero() {
				fmt.Fprintln(a.io.err, "This node asks for no credentials, so the link does not expire.")
			}
			if share.Shortened {
				a.warnShortened("link", share.Expires)
			}
			return a.printLine(link, "%s", link.URL)
		}),
	}
	c.Flags().Var(&life, "expires", "how long the link works, up to 7d")
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}
