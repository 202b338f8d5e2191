package main

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) policyCommand() *cobra.Command {
	var none bool
	c := &cobra.Command{
		Use:   "policy BUCKET [FILE | --none]",
		Short: "Show or set a bucket's policy",
		Long: `Print a bucket's policy, or replace it with the JSON document in FILE ("-" is standard input). It
is the policy that S3 clients see. This one lets everybody read what is below public/:

  {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
    "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/public/*"}]}`,
		Args: cobra.RangeArgs(1, 2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			name := bucketName(args[0])
			switch {
			case none && len(args) == 2:
				return usagef("bucketdb bucket policy", "give a file or --none, not both")
			case none:
				return client.DeletePolicy(ctx, name)
			case len(args) == 2:
				document, err := a.readText(args[1])
				if err != nil {
					return err
				}
				return client.SetPolicy(ctx, name, document)
			}
			document, err := client.Policy(ctx, name)
			if object.IsKind(err, object.KindNoAttr) {
				return advise(err, "Set one with 'bucketdb bucket policy %s FILE'.", name)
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
