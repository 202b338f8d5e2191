package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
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

func (a *app) versionsCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:   "versions BUCKET[/PREFIX]",
		Short: "List the versions of objects, newest first",
		Args:  cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			at, err := parseRemote("bucketdb versions", args[0])
			if err != nil {
				return err
			}
			found := at.key == "" // an empty bucket is no error
			for o := (api.ListOptions{Prefix: at.key}); ; {
				page, err := client.Versions(ctx, at.bucket, o)
				if err != nil {
					return err
				}
				for _, v := range page.Versions {
					found = true
					if err := a.printVersion(v, asJSON); err != nil {
						return err
					}
				}
				if o.Cursor = page.Cursor; o.Cursor == "" {
					break
				}
			}
			if !found {
				return errNoMatch(at)
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON for each entry")
	return c
}

// removeVersions deletes all versions and delete markers of a bucket.
func removeVersions(ctx context.Context, client *api.Client, bucket string) error {
	for {
		page, err := client.Versions(ctx, bucket, api.ListOptions{})
		for err == nil && len(page.Versions) == 0 && page.Cursor != "" {
			page, err = client.Versions(ctx, bucket, api.ListOptions{Cursor: page.Cursor})
		}
		if err != nil {
			return err
		}
		removed := false
		for _, v := range slices.Backward(page.Versions) { // oldest first, so that none becomes current again
			err := client.DeleteVersion(ctx, bucket, string(v.Object.Key), v.ID)
			if err != nil && !object.IsKind(err, object.KindNotFound) {
				return err
			}
			removed = removed || err == nil
		}
		if !removed {
			return nil
		}
	}
}

func (a *app) printVersion(v api.Version, asJSON bool) error {
	if asJSON {
		return a.printJSON(v)
	}
	size, latest := sizeOrType(v.Object, false), ""
	if v.Marker {
		size = "DELETED"
	}
	if v.Latest {
		latest = "*"
	}
	_, err := fmt.Fprintf(a.io.out, "%s  %14s  %-17s%1s  %s\n", writtenAt(v.Object).Local().Format(time.DateTime), size, v.ID, latest, quoteName(v.Object.Key))
	return err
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
			at, err := parseObject("bucketdb restore", args[0])
			if err != nil {
				return err
			}
			if id == "" {
				v, err := client.VersionBefore(ctx, at.bucket, at.key)
				if err != nil {
					return err
				}
				id = v.ID
			}
			_, err = client.Restore(ctx, at.bucket, at.key, id)
			return err
		}),
	}
	c.Flags().StringVar(&id, "version", "", "`VERSION` to restore, as shown by 'bucketdb versions'")
	return c
}
