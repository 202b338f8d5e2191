// Package certs reads certificates, and warns of their expiry.
package certs

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
)

// WarnBefore is how long before an expiry the warnings begin. Automatic renewals are commonly due 30
// days before it, and should raise none. The alert and the dashboard use the same time.
const WarnBefore = 28 * 24 * time.Hour

// Warning returns a sentence if its subject has expired or expires soon, and otherwise "". A zero time
// is unknown.
func Warning(subject string, expires, now time.Time) string {
	date := expires.UTC().Format("2006-01-02 15:04 MST")
	switch {
	case expires.IsZero() || expires.Sub(now) >= WarnBefore:
		return ""
	case now.After(expires):
		return subject + " expired at " + date + ": renew it"
	}
	return subject + " expires at " + date + ": renew it"
}

// InFile returns the PEM certificates that can be read from a file. It leaves a pipe alone.
func InFile(path string) []*x509.Certificate {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	text, _ := textfile.Read(path) // there are none then
	return InText(text)
}

// InText returns the PEM certificates that can be read from a text.
func InText(text []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, c)
		}
	}
	return all
}
