package main

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) versioningCommand() *cobra.Command {
	c := a.switchCommand("versioning", (*api.Client).SetVersioning, func(b api.Bucket) string { return cmp.Or(b.Versioning, "never enabled") })
	c.Short = "Show or set a bucket's versioning"
	c.Long = "Show or set whether a bucket keeps versions of its objects. With versioning on, objects that are\n" +
		"replaced or deleted, including through a mount, can be listed (bucketdb versions) and restored\n" +
		"(bucketdb restore). A file written in place keeps the content it had when it was opened. Versions\n" +
		"use space until they are deleted or a lifecycle rule expires them. off keeps existing versions."
	return c
}

func (a *app) mountRetentionCommand() *cobra.Command {
	c := a.switchCommand("mount-retention", (*api.Client).SetMountRetention, func(b api.Bucket) string { return onOff(b.MountRetention) })
	c.Short = "Show or set whether default retention covers a mount's files"
	c.Long = "Show or set whether the default retention of object lock covers files that are written on a mount.\n" +
		"With it on, such a file stays writable while it is current, but cannot be deleted by its version ID.\n" +
		"Each version is locked from the moment at which it is overwritten, renamed or removed. The bucket\n" +
		"needs a default retention, which S3 clients set. off leaves existing locks in place."
	return c
}

func (a *app) versionsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "versions BUCKET[/PREFIX]",
		Short: "List the versions of objects, newest first",
		Args:  cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			at, err := remote.Parse(args[0])
			if err != nil {
				return err
			}
			found := at.Key == "" // an empty bucket is no error
			for o := (api.ListOptions{Prefix: at.Key}); ; {
				page, err := client.Versions(ctx, at.Bucket, o)
				if err != nil {
					return err
				}
				for _, v := range page.Versions {
					found = true
					if err := a.printVersion(v); err != nil {
						return err
					}
				}
				if o.Cursor = page.Cursor; o.Cursor == "" {
					break
				}
			}
			if !found {
				return remote.NoMatch(at)
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&a.asJSON, "json", false, "print one line of JSON for each entry")
	return c
}

func (a *app) printVersion(v api.Version) error {
	size, latest := sizeOrType(v.Object, false), ""
	if v.Marker {
		size = "DELETED"
	}
	if v.Latest {
		latest = "*"
	}
	return a.printLine(v, "%s  %14s  %-17s%1s  %s", writtenAt(v.Object).Local().Format(time.DateTime), size, v.ID, latest, cli.Quote(v.Object.Key))
}

func (a *app) restoreCommand() *cobra.Command {
	var id string
	c := &cobra.Command{
		Use:   "restore BUCKET/KEY",
		Short: "Restore an earlier version of an object",
		Long: "Make a copy of an earlier version the current one: the last version before the object was\n" +
			"replaced or deleted, or the one named by --version. Nothing is lost: the current version is\n" +
			"kept too, and no data is moved.",
		Args: cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			at, err := remote.ParseObject(args[0])
			if err != nil {
				return err
			}
			if id == "" {
				v, err := client.VersionBefore(ctx, at.Bucket, at.Key)
				if err != nil {
					return err
				}
				id = v.ID
			}
			_, err = client.Restore(ctx, at.Bucket, at.Key, id)
			return err
		}),
	}
	c.Flags().StringVar(&id, "version", "", "`VERSION` to restore, as shown by 'bucketdb versions'")
	return c
}
