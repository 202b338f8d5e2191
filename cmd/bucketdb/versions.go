package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
)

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
