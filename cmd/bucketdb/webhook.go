package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) webhookCommand() *cobra.Command {
	var (
		h                 api.Webhook
		words, secret     string
		none, on, replace bool
	)
	c := &cobra.Command{
		Use:   "webhook BUCKET [URL] [--event NAME]... [--prefix PREFIX] [--suffix SUFFIX] [--replace] | [--on] | [--none]",
		Short: "Show or set a bucket's webhook",
		Long: `Show or set a bucket's webhook. Each change to an object, through S3, REST or a mount, is POSTed
to the URL as an S3 event message, at least once. To change it, give all of its filters and secrets
again; the secrets are never shown. The command fails if you omit one, unless --replace removes it.
A webhook that 'bucketdb import' has brought is off, and --on turns it on.

Events are s3:ObjectCreated:Put, :Copy and :CompleteMultipartUpload, s3:ObjectRemoved:Delete and
:DeleteMarkerCreated, or 's3:ObjectCreated:*' and 's3:ObjectRemoved:*'.

The nodes send the requests, and can reach any address in their network, so this command
requires the owner role on all buckets.`,
		Args: cobra.RangeArgs(1, 2),
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		name, sets := remote.BucketName(args[0]), len(args) == 2 || none
		b, err := api.Bucket{}, error(nil)
		if len(args) == 2 {
			h.URL = args[1]
		}
		filtered := len(h.Events) > 0 || h.Prefix+h.Suffix+words+secret != "" || replace
		if none && len(args) == 2 || filtered && len(args) == 1 || on && sets {
			return cli.Usagef("give a URL with optional filters, or --on or --none alone")
		}
		if h.Authorization, err = wordIn(words); err != nil {
			return err
		}
		if h.Secret, err = wordIn(secret); err != nil {
			return err
		}
		if len(args) == 2 && !replace {
			if err := checkWebhookKept(ctx, c, client, name); err != nil {
				return err
			}
		}
		switch {
		case sets:
			b, err = client.SetWebhook(ctx, name, h)
		case on:
			b, err = turnWebhookOn(ctx, client, name)
		default:
			b, err = client.Bucket(ctx, name)
		}
		return a.describe(err, b, describeWebhook(b.Webhook))
	})
	f := c.Flags()
	f.StringArrayVar(&h.Events, "event", nil, "send only events with this `NAME`; can be repeated")
	f.StringVar(&h.Prefix, "prefix", "", "send only events for keys with this prefix")
	f.StringVar(&h.Suffix, "suffix", "", "send only events for keys with this suffix")
	f.StringVar(&words, "authorization-file", "", "`FILE` with the value of the requests' Authorization header, or a bearer token alone")
	f.StringVar(&secret, "secret-file", "", "`FILE` with the Standard Webhooks signing key: 24 to 64 bytes in base64 (openssl rand -base64 32)")
	f.BoolVar(&replace, "replace", false, "remove the filters and secrets that are not given")
	f.BoolVar(&on, "on", false, "turn on a webhook that is off, with its filters and secrets")
	f.BoolVar(&none, "none", false, "remove the webhook and discard undelivered events")
	f.BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

// checkWebhookKept fails if the command line omits a part of the bucket's webhook.
func checkWebhookKept(ctx context.Context, c *cobra.Command, client *api.Client, bucket string) error {
	b, err := client.Bucket(ctx, bucket)
	if err != nil || b.Webhook == nil {
		return err
	}
	old := b.Webhook
	return refuseOmitted(c, "the webhook of "+bucket,
		storedPart{"event", len(old.Events) > 0}, storedPart{"prefix", old.Prefix != ""}, storedPart{"suffix", old.Suffix != ""},
		storedPart{"authorization-file", old.Authorized}, storedPart{"secret-file", old.Signed})
}

func turnWebhookOn(ctx context.Context, client *api.Client, bucket string) (api.Bucket, error) {
	b, err := client.Bucket(ctx, bucket)
	switch {
	case err != nil:
		return b, err
	case b.Webhook == nil:
		return b, fmt.Errorf("%s has no webhook, or you are not allowed to see it", bucket)
	case !b.Webhook.Off:
		return b, nil
	}
	b.Webhook.Off = false
	return client.SetWebhook(ctx, bucket, *b.Webhook)
}

// wordIn is the text of a file, without the blanks around it; "" without a file.
func wordIn(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	b, err := textfile.Read(path)
	word := strings.TrimSpace(string(b))
	if err == nil && word == "" {
		err = fmt.Errorf("%s is empty", path)
	}
	return word, err
}

func describeWebhook(h *api.Webhook) [][2]string {
	if h == nil {
		return [][2]string{{"webhook", "none, or you are not allowed to see it"}}
	}
	var with []string
	if h.Authorized {
		with = append(with, "an authorization")
	}
	if h.Signed {
		with = append(with, "a signature")
	}
	state := ""
	if h.Off {
		state = "off: turn it on with --on"
	}
	return [][2]string{{"webhook", h.URL}, {"state", state}, {"events", strings.Join(h.Events, ", ")}, {"prefix", h.Prefix}, {"suffix", h.Suffix},
		{"with", strings.Join(with, " and ")}}
}
