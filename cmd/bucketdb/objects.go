package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// defaultJobs is how many requests a command has in flight.
const defaultJobs = 8

// objectCommands are the verbs on buckets and objects.
func (a *app) objectCommands() []*cobra.Command {
	commands := []*cobra.Command{a.lsCommand(), a.cpCommand(), a.mvCommand(), a.rmCommand(), a.mbCommand(), a.rbCommand(), a.storageCommand(), a.statCommand(), a.catCommand(), a.versionsCommand(), a.restoreCommand(),
		a.syncCommand(), a.duCommand(), a.findCommand(), a.treeCommand(), a.shareCommand()}
	for _, c := range commands {
		a.endpointFlag(c)
	}
	return append(commands, a.bucketCommand(), a.snapshotCommand(), a.backupCommand(), a.importCommand(), a.warmupCommand(), a.topCommand())
}

// withClient runs a command that needs a client.
func (a *app) withClient(run func(ctx context.Context, client *api.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		client, err := a.client(api.ClientOptions{})
		if err != nil {
			return err
		}
		defer client.Close()
		return run(c.Context(), client, args)
	}
}

func (a *app) lsCommand() *cobra.Command {
	var recursive, asJSON, human bool
	c := &cobra.Command{
		Use:   "ls [BUCKET[/PREFIX]]",
		Short: "List buckets, or the objects in a bucket",
		Args:  cobra.MaximumNArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			if len(args) == 0 {
				return a.listBuckets(ctx, client, asJSON)
			}
			at, err := parseRemote("bucketdb ls", args[0])
			if err != nil {
				return err
			}
			delimiter := "/"
			if recursive {
				delimiter = ""
			}
			return a.listObjects(ctx, client, at, delimiter, asJSON, human)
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
	c.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON for each entry")
	return c
}

func (a *app) listBuckets(ctx context.Context, client *api.Client, asJSON bool) error {
	buckets, err := client.Buckets(ctx)
	if err != nil {
		return err
	}
	for _, b := range buckets {
		if asJSON {
			err = a.printJSON(b)
		} else {
			_, err = fmt.Fprintf(a.io.out, "%s  %s/\n", b.Created.Local().Format(time.DateTime), quoteName(b.Name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (a *app) listObjects(ctx context.Context, client *api.Client, at location, delimiter string, asJSON, human bool) error {
	found := at.key == "" // an empty bucket is no error
	for obj, err := range listing(ctx, client, at, delimiter) {
		if err != nil {
			return err
		}
		found = true
		switch {
		case asJSON:
			err = a.printJSON(obj)
		case obj.ETag == "":
			_, err = fmt.Fprintf(a.io.out, "%19s  %14s  %s\n", "", "DIR", quoteName(obj.Key))
		default:
			_, err = fmt.Fprintf(a.io.out, "%s  %14s  %s\n", obj.Modified.Local().Format(time.DateTime), sizeOrType(obj, human), quoteName(obj.Key))
		}
		if err != nil {
			return err
		}
	}
	if !found {
		return errNoMatch(at)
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

// writtenAt is an object's Last-Modified. Older nodes and delete markers report only the mtime.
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
			from, err := parseObject("bucketdb mv", args[0])
			if err != nil {
				return err
			}
			to, err := parseRemote("bucketdb mv", args[1])
			if err != nil {
				return err
			}
			to = to.into(from.base())
			if strings.HasSuffix(from.key, "/") && !strings.HasSuffix(to.key, "/") {
				to.key += "/"
			}
			err = client.RenameObject(ctx, from.bucket, from.key, api.Target{Bucket: api.Name(to.bucket), Key: api.Name(to.key), NoReplace: keep})
			if from.isDir() {
				return err
			}
			return orDirectory(ctx, client, from, err, "To move a directory, end its name in /.")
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
				at, err := parseObject("bucketdb rm", arg)
				if err != nil {
					return err
				}
				remove := removeOne
				if recursive {
					remove = removeTree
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

// removeOne deletes an object or an empty directory. KindNotFound: there is neither.
func removeOne(ctx context.Context, client *api.Client, at location) error {
	const advice = "Remove it and its contents with -r."
	if at.isDir() {
		_, filled, err := probeDir(ctx, client, at)
		if err != nil {
			return err
		}
		if filled {
			return errIsDirectory(at, advice)
		}
	}
	return orDirectory(ctx, client, at, client.Delete(ctx, at.bucket, at.key, api.Conditions{}), advice)
}

// removeTree deletes the directory and the object of a name. KindNotFound: there is neither.
func removeTree(ctx context.Context, client *api.Client, at location) error {
	found, err := removeBelow(ctx, client, at.under(""))
	if err == nil && !at.isDir() {
		if err = client.Delete(ctx, at.bucket, at.key, api.Conditions{}); err == nil {
			return nil
		} else if object.IsKind(err, object.KindNotFound) {
			err = nil
		}
	}
	if err == nil && !found {
		return errNoMatch(at)
	}
	return err
}

// removeBelow deletes every key that starts with at.key. Directories follow when
// what is in them is gone, the deepest first; one that vanished by itself is fine.
func removeBelow(ctx context.Context, client *api.Client, at location) (found bool, err error) {
	gone := func(ctx context.Context, key string) error {
		err := client.Delete(ctx, at.bucket, key, api.Conditions{})
		if object.IsKind(err, object.KindNotFound) {
			return nil
		}
		return err
	}
	var dirs []string
	var listed error
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(defaultJobs)
	for obj, err := range listing(gctx, client, at, "") {
		if err != nil {
			listed = err
			break
		}
		found = true
		key := string(obj.Key)
		if strings.HasSuffix(key, "/") {
			dirs = append(dirs, key)
			continue
		}
		g.Go(func() error { return gone(gctx, key) })
	}
	if err := g.Wait(); err != nil {
		return found, err
	}
	if listed != nil {
		return found, listed
	}
	slices.SortFunc(dirs, func(x, y string) int { return strings.Count(y, "/") - strings.Count(x, "/") })
	for _, d := range dirs {
		if err := gone(ctx, d); err != nil {
			return found, err
		}
	}
	return found, nil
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
				as, err := parseStorage("bucketdb mb", storage)
				if err != nil {
					return err
				}
				in.Storage = &as
			}
			for _, arg := range args {
				in.Name = api.Name(bucketName(arg))
				if _, err := client.MakeBucket(ctx, in); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	c.Flags().StringVar(&owner, "owner", "", "owner of the bucket")
	c.Flags().StringVar(&storage, "scheme", "", "storage scheme: replicated:COPIES or rs:DATA+PARITY (default replicated:3)")
	return c
}

func (a *app) rbCommand() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use:   "rb BUCKET...",
		Short: "Remove empty buckets, or any bucket with --force",
		Args:  cobra.MinimumNArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			for _, arg := range args {
				name, err := bucketName(arg), error(nil)
				if force {
					if err := checkNoSnapshots(ctx, client, name); err != nil {
						return err
					}
					err = forceRemoveBucket(ctx, client, name)
				} else {
					err = client.DeleteBucket(ctx, name)
				}
				if err != nil {
					if object.IsKind(err, object.KindNotEmpty) {
						if cause := checkNoSnapshots(ctx, client, name); !force && object.IsKind(cause, object.KindNotEmpty) {
							return cause
						}
						return advise(err, "Remove its objects first, or use 'bucketdb rb --force %s' to remove them all.", name)
					}
					return err
				}
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "remove all its objects and their versions first, unless it has snapshots")
	return c
}

// forceRemoveBucket deletes a bucket with its objects and their versions.
func forceRemoveBucket(ctx context.Context, client *api.Client, name string) error {
	if _, err := removeBelow(ctx, client, location{bucket: name}); err != nil {
		return err
	}
	if err := client.DeleteBucket(ctx, name); !object.IsKind(err, object.KindNotEmpty) {
		return err
	}
	if err := removeVersions(ctx, client, name); err != nil {
		return err
	}
	return client.DeleteBucket(ctx, name)
}

func (a *app) statCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:   "stat BUCKET[/KEY]",
		Short: "Describe a bucket or an object",
		Long: "Describe a bucket or an object. \"modified\" is the file's mtime, which programs can set;\n" +
			"\"last-modified\" is when it was written, as HTTP and S3 report it. \"target\" is a symlink's target.",
		Args: cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			at, err := parseRemote("bucketdb stat", args[0])
			if err != nil {
				return err
			}
			if at.key == "" {
				b, err := client.Bucket(ctx, at.bucket)
				if err != nil || asJSON {
					return firstError(err, func() error { return a.printJSON(b) })
				}
				return a.table(append([][2]string{{"bucket", string(b.Name)}, {"owner", b.Owner}, {"created", b.Created.Local().Format(time.RFC3339)}}, append(describeStorage(b), describeUsage(b)...)...))
			}
			obj, err := client.Head(ctx, at.bucket, at.key, api.Conditions{})
			err = orDirectory(ctx, client, at, err, "'bucketdb ls' lists it.")
			if err != nil || asJSON {
				return firstError(err, func() error { return a.printJSON(obj) })
			}
			return a.table(describe(obj))
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func firstError(err error, next func() error) error {
	if err != nil {
		return err
	}
	return next()
}

func describe(obj api.Object) [][2]string {
	rows := [][2]string{
		{"bucket", string(obj.Bucket)}, {"key", string(obj.Key)},
		{"size", fmt.Sprintf("%d (%s)", obj.Size, bytesText(uint64(obj.Size)))},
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

// table prints names and values; empty values are left out.
func (a *app) table(rows [][2]string) error {
	w := tabwriter.NewWriter(a.io.out, 0, 8, 2, ' ', 0)
	for _, r := range rows {
		if r[1] != "" {
			fmt.Fprintf(w, "%s\t%s\n", quoteName(r[0]), quoteName(r[1]))
		}
	}
	return w.Flush()
}

func (a *app) catCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cat BUCKET/KEY...",
		Short: "Write objects to standard output",
		Args:  cobra.MinimumNArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			for _, arg := range args {
				at, err := parseObject("bucketdb cat", arg)
				if err != nil {
					return err
				}
				if err := fetch(ctx, client, at, a.io.out); err != nil {
					return err
				}
			}
			return nil
		}),
	}
}

// fetch streams an object into w.
func fetch(ctx context.Context, client *api.Client, at location, w io.Writer) error {
	const advice = "Name one object in it; 'bucketdb ls' lists them."
	if at.isDir() {
		return orDirectory(ctx, client, at, errNoMatch(at), advice)
	}
	r, err := client.Get(ctx, at.bucket, at.key, api.GetOptions{})
	if err != nil {
		return orDirectory(ctx, client, at, err, advice)
	}
	defer r.Close()
	if err := requireRegular(ctx, client, at, r.Object, r.Length); err != nil {
		return err
	}
	_, err = io.Copy(unescaped(w), r)
	return err
}
