package auth

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/certs"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// authorityName is the file beside a certificate in which 'bucketdb cert' and Kubernetes keep its authority.
const authorityName = "ca.crt"

// Expiry returns when the current certificate and its authorities expire. It knows the authorities that
// follow the certificate in its file, and those in a file ca.crt beside it.
func (c *Certificate) Expiry() api.CertificateExpiry {
	c.current(time.Now())
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.expiry
}

func (c *Certificate) authorityFile() string {
	return filepath.Join(filepath.Dir(c.cert), authorityName)
}

// expiryOf follows a certificate's chain upwards. Of an authority that was renewed, the latest
// certificate counts.
func (c *Certificate) expiryOf(pair *tls.Certificate) (e api.CertificateExpiry) {
	chain, err := x509.ParseCertificates(slices.Concat(pair.Certificate...))
	if err != nil { // no client accepts it either
		return e
	}
	e.Expires = chain[0].NotAfter
	authorities := slices.Concat(chain[1:], certs.InFile(c.authorityFile()))
	for signed := chain[0]; ; {
		signs := func(a *x509.Certificate) bool { return signed.CheckSignatureFrom(a) == nil }
		var issuer *x509.Certificate
		for _, a := range authorities {
			if signs(a) && (issuer == nil || a.NotAfter.After(issuer.NotAfter)) {
				issuer = a
			}
		}
		if issuer == nil {
			return e
		}
		if e.AuthorityExpires.IsZero() || issuer.NotAfter.Before(e.AuthorityExpires) {
			e.AuthorityExpires = issuer.NotAfter
		}
		authorities = slices.DeleteFunc(authorities, signs)
		signed = issuer
	}
}

// warnOfExpiry logs once a day that the certificate expires soon. The caller holds mu.
func (c *Certificate) warnOfExpiry(now time.Time) {
	if warning := c.expiry.Warning(now); warning != "" && now.Sub(c.warned) >= 24*time.Hour {
		c.warned = now
		c.log.Warn(warning, "cert", c.cert)
	}
}
