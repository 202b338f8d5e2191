// Package authority is a cluster's own certificate authority, and the certificates that nodes issue to
// themselves from it.
package authority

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
	"net"
	"path/filepath"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
)

// The files in an authority's directory.
const (
	// CertificateFile has the authority's certificate. While the authority is replaced it has both.
	CertificateFile = "ca.crt"
	KeyFile         = "ca.key"
)

// Life is the validity of a new authority.
const Life = 10 * 365 * 24 * time.Hour

// Files are the contents of a certificate's file and of its key's, in PEM.
type Files struct{ Certificate, Key []byte }

// Authority signs certificates.
type Authority struct {
	Files // as they were read
	pair  tls.Certificate
}

// Generate creates an authority.
func Generate(now time.Time) (Files, error) {
	// The name is unique, because some clients try only the first authority that has the issuer's name.
	name := "BucketDB authority " + rand.Text()[:8]
	return certify(nil, &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: now.Add(Life),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}, now)
}

// Load reads the authority in a directory. Of several certificates, it takes the key's that expires last.
// The error for a missing file wraps fs.ErrNotExist.
func Load(dir string) (*Authority, error) {
	certificates, err := textfile.Read(filepath.Join(dir, CertificateFile))
	if err != nil {
		return nil, err
	}
	key, err := textfile.Read(filepath.Join(dir, KeyFile))
	if err != nil {
		return nil, err
	}
	a := &Authority{Files: Files{Certificate: certificates, Key: key}}
	refusal := errors.New("it has no certificate of a CA")
	for block, rest := pem.Decode(certificates); block != nil; block, rest = pem.Decode(rest) {
		switch pair, err := tls.X509KeyPair(pem.EncodeToMemory(block), key); {
		case err != nil:
			refusal = err
		case pair.Leaf.IsCA && (a.pair.Leaf == nil || pair.Leaf.NotAfter.After(a.Expires())):
			a.pair = pair
		}
	}
	if a.pair.Leaf == nil {
		return nil, fmt.Errorf("%s cannot be used with %s: %w", filepath.Join(dir, CertificateFile), KeyFile, refusal)
	}
	return a, nil
}

// Expires returns the end of the authority's validity.
func (a *Authority) Expires() time.Time { return a.pair.Leaf.NotAfter }

// Issue creates a key and a server's certificate for some names and addresses.
func (a *Authority) Issue(hosts []string, now, until time.Time) (Files, error) {
	return certify(&a.pair, a.template(hosts, until), now)
}

// template describes a server's certificate. It never outlives the authority, so that a node that has
// only the certificate warns in time.
func (a *Authority) template(hosts []string, until time.Time) *x509.Certificate {
	if until.After(a.Expires()) {
		until = a.Expires()
	}
	c := &x509.Certificate{Subject: pkix.Name{CommonName: hosts[len(hosts)-1]}, NotAfter: until,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	return c
}

// certify creates a key, and a certificate for it that issuer signs. With a nil issuer it signs itself.
func certify(issuer *tls.Certificate, c *x509.Certificate, now time.Time) (Files, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Files{}, err
	}
	c.NotBefore = now.Add(-time.Hour) // clocks differ
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: c, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, issuer.Leaf, key.Public(), issuer.PrivateKey)
	if err != nil {
		return Files{}, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	return Files{Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})}, err
}
