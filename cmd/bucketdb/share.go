package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/sigv4"
)

// sharedLink is what share prints with --json.
type sharedLink struct {
	URL     string    `json:"url"`
	Expires time.Time `json:"expires,omitzero"`
}

func (a *app) shareCommand() *cobra.Command {
	life, asJSON := age(time.Hour), false
	c := &cobra.Command{
		Use:   "share BUCKET/KEY",
		Short: "Print a link with which anyone can download an object",
		Long: `Print a presigned link with which anyone can download an object. It works until it expires, or
until your access key is removed. It names the host in --endpoint, so use one that others can reach.`,
		Args: cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			at, err := parseObject("bucketdb share", args[0])
			if err != nil {
				return err
			}
			if life < age(time.Second) || life > age(sigv4.MaxExpires) {
				return usagef("bucketdb share", "--expires is %s; it must be between 1s and 7d", &life)
			}
			share, err := client.Share(ctx, at.bucket, at.key, time.Duration(life))
			if err != nil {
				return orDirectory(ctx, client, at, err, "Only files can be shared.")
			}
			link := sharedLink{strings.TrimSuffix(client.Endpoint(), "/") + share.Path, share.Expires}
			if link.Expires.IsZero() {
				fmt.Fprintln(a.io.err, "This node asks for no credentials, so the link does not expire.")
			}
			if asJSON {
				return a.printJSON(link)
			}
			_, err = fmt.Fprintln(a.io.out, link.URL)
			return err
		}),
	}
	c.Flags().Var(&life, "expires", "how long the link works, up to 7d")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}
