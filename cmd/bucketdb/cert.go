package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/authority"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/certs"
)

const certLife = 365 * 24 * time.Hour

// certCommand makes certificates for those who have no authority of their own.
func (a *app) certCommand() *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   "cert [HOST...]",
		Short: "Create a TLS certificate for a node, and a CA that signs it",
		Long: `Create a TLS certificate for a node, valid for localhost and the given names and addresses.
It is signed by the certificate authority (CA) in the directory, which is created if needed.
Use it for testing and private networks; for a public name, use a public CA. A node that is given
the directory as --tls-authority issues and renews its certificate by itself.

  bucketdb cert 10.0.0.1 store.example
  bucketdb server --tls-cert certs/server.crt --tls-key certs/server.key
  bucketdb ls --endpoint https://10.0.0.1:9080 --ca-file certs/ca.crt`,
		RunE: func(_ *cobra.Command, hosts []string) error {
			if err := makeCertificates(dir, append(loopbackNames(), hosts...), time.Now()); err != nil {
				return err
			}
			if ca := certs.InFile(filepath.Join(dir, "ca.crt")); len(ca) > 0 && time.Until(ca[0].NotAfter) < certLife {
				fmt.Fprintf(a.io.err, "bucketdb: warning: the certificate expires with its CA, on %s; create a new CA in another directory with --dir\n",
					ca[0].NotAfter.Format(time.DateOnly))
			}
			_, err := fmt.Fprintf(a.io.out, "%s and server.key are for --tls-cert and --tls-key, ca.crt is for clients (--ca-file)\n", cli.Quote(filepath.Join(dir, "server.crt")))
			return err
		},
	}
	c.Flags().StringVar(&dir, "dir", "certs", "write the files to this `DIR`")
	return c
}

func makeCertificates(dir string, hosts []string, now time.Time) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, authority.CertificateFile)); errors.Is(err, fs.ErrNotExist) {
		files, err := authority.Generate(now)
		if err == nil {
			err = writeKeyPair(dir, "ca", files)
		}
		if err != nil {
			return fmt.Errorf("the CA in %s: %w", dir, err)
		}
	}
	ca, err := authority.Load(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist): // clients trust it: another one in its place would shut them out
		return cli.Advise(fmt.Errorf("the CA in %s has no key: %w", dir, err), "Restore its ca.key, or create a new CA in another directory with --dir.")
	case err != nil:
		return fmt.Errorf("the CA in %s: %w", dir, err)
	case now.After(ca.Expires()):
		return cli.Advise(fmt.Errorf("the CA in %s expired on %s", dir, ca.Expires().Format(time.DateOnly)),
			"Create a new CA in another directory with --dir, and give its ca.crt to the clients.")
	}
	files, err := ca.Issue(hosts, now, now.Add(certLife))
	if err != nil {
		return err
	}
	return writeKeyPair(dir, "server", files)
}

// writeKeyPair writes NAME.key, and then NAME.crt.
func writeKeyPair(dir, name string, files authority.Files) error {
	if err := os.WriteFile(filepath.Join(dir, name+".key"), files.Key, 0o600); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, name+".crt"), files.Certificate, 0o644)
}
