package auth

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lookEvery is how often a handshake looks whether the files have changed.
const lookEvery = 2 * time.Second

// Certificate is a certificate and its key in two files, read again when they change: a renewal
// needs no restart. It is safe for concurrent use.
type Certificate struct {
	cert, key string
	log       *slog.Logger

	mu     sync.Mutex // guards the rest
	pair   *tls.Certificate
	looked time.Time
	seen   [3]stamp
	expiry api.CertificateExpiry // of pair
	warned time.Time
	// refusal says why the files were last refused. They are read again and again, and it is logged once.
	refusal string
}

// stamp tells one content of a file from the next.
type stamp struct {
	changed time.Time
	size    int64
	stream  bool // it is a pipe or the like, which can be read only once
}

// OpenCertificate reads the files, in PEM.
func OpenCertificate(cert, key string, logger *slog.Logger) (*Certificate, error) {
	c := &Certificate{cert: cert, key: key, log: logger}
	c.seen, c.looked = c.stamps(), time.Now()
	pair, err := textfile.KeyPair(cert, key)
	if err != nil {
		return nil, object.Errorf(object.KindInvalid, "the TLS certificate %s and its key %s cannot be used: %w", cert, key, err)
	}
	c.pair, c.expiry = &pair, c.expiryOf(&pair)
	c.warnOfExpiry(c.looked)
	return c, nil
}

// Config is for listeners: TLS 1.2 or newer, and HTTP/1.1 in it.
func (c *Certificate) Config() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.current(time.Now()), nil }}
}

// current returns the newest pair that could be read. The previous one stays while one file is new and
// the other old, and while it is valid and the new one is not.
func (c *Certificate) current(now time.Time) *tls.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.looked) < lookEvery {
		return c.pair
	}
	c.looked = now
	if seen := c.stamps(); seen != c.seen {
		c.read(seen, now)
	}
	c.warnOfExpiry(now)
	return c.pair
}

// Reload reads the files now, even if their sizes and times are unchanged. It logs a failure.
func (c *Certificate) Reload() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refusal = ""
	c.read(c.stamps(), time.Now())
}

// read takes up the files, which have these stamps. The caller holds mu.
func (c *Certificate) read(seen [3]stamp, now time.Time) {
	if seen[0].stream || seen[1].stream {
		return
	}
	pair, err := textfile.KeyPair(c.cert, c.key)
	if err == nil && checkDates(c.pair, now) == nil {
		err = checkDates(&pair, now)
	}
	if err != nil {
		if err.Error() != c.refusal {
			c.log.Warn("the changed TLS certificate cannot be used yet; keeping the previous one", "cert", c.cert, "error", err)
		}
		c.refusal = err.Error()
		return
	}
	c.refusal = ""
	if !bytes.Equal(pair.Certificate[0], c.pair.Certificate[0]) {
		c.log.Info("the TLS certificate has changed", "cert", c.cert)
	}
	c.pair, c.seen, c.expiry, c.warned = &pair, seen, c.expiryOf(&pair), time.Time{}
}

// checkDates returns why clients refuse a certificate at a time, if its dates are the reason.
func checkDates(pair *tls.Certificate, now time.Time) error {
	leaf, err := x509.ParseCertificate(pair.Certificate[0])
	if err == nil && (now.Before(leaf.NotBefore) || now.After(leaf.NotAfter)) {
		return fmt.Errorf("it is valid only from %s to %s", leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339))
	}
	return err
}

func (c *Certificate) stamps() (s [3]stamp) {
	for i, name := range []string{c.cert, c.key, c.authorityFile()} {
		if info, err := os.Stat(name); err == nil {
			s[i] = stamp{info.ModTime(), info.Size(), !info.Mode().IsRegular()}
		}
	}
	return s
}
