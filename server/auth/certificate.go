package auth

import (
	"bytes"
	"crypto/tls"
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

// current is the newest pair that could be read. While one file is new and the other old, the pair from before stays.
func (c *Certificate) current(now time.Time) *tls.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.looked) < lookEvery {
		return c.pair
	}
	c.looked = now
	if seen := c.stamps(); seen != c.seen {
		c.read(seen)
	}
	c.warnOfExpiry(now)
	return c.pair
}

// Reload reads the files now, even if their sizes and times are unchanged. It logs a failure.
func (c *Certificate) Reload() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read(c.stamps())
}

// read takes up the files, which have these stamps. The caller holds mu.
func (c *Certificate) read(seen [3]stamp) {
	if seen[0].stream || seen[1].stream {
		return
	}
	pair, err := textfile.KeyPair(c.cert, c.key)
	if err != nil {
		c.log.Warn("the changed TLS certificate cannot be used yet; keeping the previous one", "cert", c.cert, "error", err)
		return
	}
	if !bytes.Equal(pair.Certificate[0], c.pair.Certificate[0]) {
		c.log.Info("the TLS certificate has changed", "cert", c.cert)
	}
	c.pair, c.seen, c.expiry, c.warned = &pair, seen, c.expiryOf(&pair), time.Time{}
}

func (c *Certificate) stamps() (s [3]stamp) {
	for i, name := range []string{c.cert, c.key, c.authorityFile()} {
		if info, err := os.Stat(name); err == nil {
			s[i] = stamp{info.ModTime(), info.Size(), !info.Mode().IsRegular()}
		}
	}
	return s
}
