package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) webhookCommand() *cobra.Command {
	var (
		h             api.Webhook
		words, secret string
		none, asJSON  bool
	)
	c := &cobra.Command{
		Use:   "webhook BUCKET [URL] [--event NAME]... [--prefix PREFIX] [--suffix SUFFIX] | [--none]",
		Short: "Show or set who is told of changes in a bucket",
		Long: `Show who is told of changes in a bucket, or change that. Each change of an object, through S3, REST
or a mount, is sent to the URL in a POST with S3's event message, at least once. What is given
takes the place of all that was set before, secrets included; they are never shown.

Events are s3:ObjectCreated:Put, :Copy and :CompleteMultipartUpload, s3:ObjectRemoved:Delete and
:DeleteMarkerCreated, or 's3:ObjectCreated:*' and 's3:ObjectRemoved:*'.

The nodes send the requests, wherever in their network the URL leads. So it needs the role owner
in all buckets.`,
		Args: cobra.RangeArgs(1, 2),
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		name, sets := bucketName(args[0]), len(args) == 2 || none
		b, err := api.Bucket{}, error(nil)
		if len(args) == 2 {
			h.URL = args[1]
		}
		filtered := len(h.Events) > 0 || h.Prefix+h.Suffix+words+secret != ""
		if none && len(args) == 2 || filtered && len(args) == 1 {
			return usagef("bucketdb bucket webhook", "give a URL with what it is to be told, or --none alone")
		}
		if h.Authorization, err = wordIn(words); err != nil {
			return err
		}
		if h.Secret, err = wordIn(secret); err != nil {
			return err
		}
		if sets {
			b, err = client.SetWebhook(ctx, name, h)
		} else {
			b, err = client.Bucket(ctx, name)
		}
		if err != nil || asJSON {
			return firstError(err, func() error { return a.printJSON(b) })
		}
		return a.table(describeWebhook(b.Webhook))
	})
	f := c.Flags()
	f.StringArrayVar(&h.Events, "event", nil, "tell events of this `NAME` only; repeat it for others")
	f.StringVar(&h.Prefix, "prefix", "", "tell of keys that begin so only")
	f.StringVar(&h.Suffix, "suffix", "", "tell of keys that end so only")
	f.StringVar(&words, "authorization-file", "", "`FILE` with the value of the requests' Authorization header, or a bearer token alone")
	f.StringVar(&secret, "secret-file", "", "`FILE` with the key that requests are signed with as Standard Webhooks has it: 24 to 64 bytes in base64 (openssl rand -base64 32)")
	f.BoolVar(&none, "none", false, "tell nobody any more; what waits to be told is not")
	f.BoolVar(&asJSON, "json", false, "print JSON")
	return c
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
		return [][2]string{{"webhook", "none that you may see"}}
	}
	rows, with := [][2]string{{"webhook", h.URL}}, []string{}
	for _, row := range [][2]string{{"events", strings.Join(h.Events, ", ")}, {"prefix", h.Prefix}, {"suffix", h.Suffix}} {
		if row[1] != "" {
			rows = append(rows, row)
		}
	}
	if h.Authorized {
		with = append(with, "an authorization")
	}
	if h.Signed {
		with = append(with, "a signature")
	}
	if len(with) > 0 {
		rows = append(rows, [2]string{"with", strings.Join(with, " and ")})
	}
	return rows
}
