package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// backupKey is the file with the key of an encrypted backup, or "".
type backupKey string

func (k *backupKey) flag(c *cobra.Command) {
	c.Flags().Var(k, "backup-key", "`FILE` with the key of an encrypted backup")
}

// Set implements pflag.Value. It refuses "", as from a variable that is not set, which would start a
// backup without encryption.
func (k *backupKey) Set(file string) error {
	if *k = backupKey(file); file == "" {
		return errors.New("give the name of a file")
	}
	return nil
}

// Type implements pflag.Value.
func (k *backupKey) Type() string { return "string" }

// String implements pflag.Value.
func (k *backupKey) String() string { return string(*k) }

// read returns nil if no file was named.
func (k backupKey) read() (*backup.Key, error) {
	if k == "" {
		return nil, nil
	}
	text, err := os.ReadFile(string(k))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, cli.Advise(err, "'bucketdb backup key FILE' creates the key for a new backup.")
	} else if err != nil {
		return nil, err
	}
	key, err := backup.ParseKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", k, err)
	}
	return key, nil
}

func (k backupKey) open(dir string) (*backup.Dir, error) {
	key, err := k.read()
	if err != nil {
		return nil, err
	}
	return backup.OpenWith(dir, backup.DirOptions{Key: key})
}

func (a *app) backupKeyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "key FILE",
		Short: "Create a key for encrypted backups",
		Long: `Create a file with a new key, like 'age-keygen -pq'. 'bucketdb backup create --backup-key FILE'
encrypts a new directory with it: contents, attributes, and the names of files and buckets. Every
command for that directory then needs the key. An existing file is never replaced.`,
		Args: asUsage(cobra.ExactArgs(1)),
		RunE: func(_ *cobra.Command, args []string) error {
			text, err := backup.NewKey()
			if err != nil {
				return err
			}
			if err := createSecretFile(args[0], text); err != nil {
				return err
			}
			_, err = fmt.Fprintf(a.io.out, "Created %s. Keep a copy away from this machine and from the backup: nothing can be restored without it.\n", cli.Quote(args[0]))
			return err
		},
	}
}
