package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/certs"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
)

const (
	caLife   = 10 * 365 * 24 * time.Hour
	certLife = 365 * 24 * time.Hour
)

// certCommand makes certificates for those who have no authority of their own.
func (a *app) certCommand() *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   "cert [HOST...]",
		Short: "Create a TLS certificate for a node, and a CA that signs it",
		Long: `Create a TLS certificate for a node, valid for localhost and the given names and addresses.
It is signed by the certificate authority (CA) in the directory, which is created if needed.
Use it for testing and private networks; for a public name, use a public CA.

  bucketdb cert 10.0.0.1 store.example
  bucketdb server --tls-cert certs/server.crt --tls-key certs/server.key
  bucketdb ls --endpoint https://10.0.0.1:9080 --ca-file certs/ca.crt`,
		RunE: func(_ *cobra.Command, hosts []string) error {
			if err := makeCertificates(dir, append([]string{"localhost", "127.0.0.1", "::1"}, hosts...), time.Now()); err != nil {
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
	authority, err := textfile.KeyPair(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))
	_, missing := os.Stat(filepath.Join(dir, "ca.crt"))
	switch {
	case errors.Is(err, fs.ErrNotExist) && missing == nil: // clients trust it: another one in its place would shut them out
		return cli.Advise(fmt.Errorf("the CA in %s has no key: %w", dir, err), "Restore its ca.key, or create a new CA in another directory with --dir.")
	case errors.Is(err, fs.ErrNotExist):
		authority, err = certify(dir, "ca", nil, &x509.Certificate{Subject: pkix.Name{CommonName: "BucketDB authority"}, NotAfter: now.Add(caLife),
			IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}, now)
	}
	if err != nil {
		return fmt.Errorf("the CA in %s: %w", dir, err)
	}
	if now.After(authority.Leaf.NotAfter) {
		return cli.Advise(fmt.Errorf("the CA in %s expired on %s", dir, authority.Leaf.NotAfter.Format(time.DateOnly)),
			"Create a new CA in another directory with --dir, and give its ca.crt to the clients.")
	}
	server := &x509.Certificate{Subject: pkix.Name{CommonName: hosts[len(hosts)-1]}, NotAfter: now.Add(certLife),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	if server.NotAfter.After(authority.Leaf.NotAfter) { // so that a node without ca.crt warns in time
		server.NotAfter = authority.Leaf.NotAfter
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			server.IPAddresses = append(server.IPAddresses, ip)
		} else {
			server.DNSNames = append(server.DNSNames, h)
		}
	}
	_, err = certify(dir, "server", &authority, server, now)
	return err
}

// certify makes a key, has an authority (nil: itself) sign a certificate for it, and writes both.
func certify(dir, name string, authority *tls.Certificate, c *x509.Certificate, now time.Time) (made tls.Certificate, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return made, err
	}
	if c.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return made, err
	}
	c.NotBefore = now.Add(-time.Hour) // clocks differ
	parent, signer := c, any(key)
	if authority != nil {
		parent, signer = authority.Leaf, authority.PrivateKey
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	if err != nil {
		return made, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return made, err
	}
	public, secret := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})
	if err := os.WriteFile(filepath.Join(dir, name+".key"), secret, 0o600); err != nil {
		return made, err
	}
	if err := os.WriteFile(filepath.Join(dir, name+".crt"), public, 0o644); err != nil {
		return made, err
	}
	return tls.X509KeyPair(public, secret)
}
