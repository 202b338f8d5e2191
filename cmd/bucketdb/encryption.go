package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/replication/sse"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// encryptionKeyCommand makes a master key of server-side encryption.
func (a *app) encryptionKeyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "encryption-key",
		Short: "Print a new master key for server-side encryption",
		Long: `Print a new master key for server-side encryption: one line for the key file that every node
reads with --encryption-key-file. The first key in the file encrypts new data; the others decrypt
older data. Data cannot be recovered without its key, so back up the file.

  bucketdb encryption-key >encryption.keys
  bucketdb server --encryption-key-file encryption.keys`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprintln(a.io.out, sse.NewKey(time.Now()))
			return err
		},
	}
}

func (a *app) encryptionCommand() *cobra.Command {
	c := a.switchCommand("encryption", (*api.Client).SetEncryption, func(b api.Bucket) string {
		if b.Encryption {
			return "on"
		}
		return "off"
	})
	c.Short = "Show or set a bucket's default encryption"
	c.Long = "Show or set whether new data in a bucket is encrypted, whether it is written through S3, REST or\n" +
		"a mount. Existing data is not changed. The nodes must run with --encryption-key-file."
	return c
}
