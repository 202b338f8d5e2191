package authority

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"math/big"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// A node's certificate is a function of the authority, the node's names and the date. So nothing is
// stored that could expire while the node is off, and a restart keeps the certificate, for which a
// browser may have an exception.
//
// Time is divided into periods, and each has one certificate. That is valid from one period before its
// own to two after, so clients accept it even if the node's clock is wrong by months. The sum stays below
// 825 days, the most that Apple's systems accept.
const (
	period        = 180 * 24 * time.Hour
	periodsBefore = 1
	periodsAfter  = 2

	// rereadEvery is how often a handshake reads the authority's files again.
	rereadEvery = 2 * time.Second
)

// Renewing is the certificate that a node issues to itself. It is safe for concurrent use.
type Renewing struct {
	dir   string
	hosts []string
	log   *slog.Logger

	mu        sync.Mutex // guards the fields below
	now       func() time.Time
	authority *Authority
	pair      *tls.Certificate
	start     time.Time // of the period of pair
	readAt    time.Time
	warnedAt  time.Time
	refusal   string // why the files were last refused, so that it is logged once
}

// Open issues the first certificate for some names and addresses, from the authority in a directory.
func Open(dir string, hosts []string, log *slog.Logger) (*Renewing, error) {
	r := &Renewing{dir: dir, hosts: hosts, log: log, now: time.Now, readAt: time.Now()}
	a, err := Load(dir)
	if err == nil {
		err = r.issue(a)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot issue a TLS certificate from the authority in %s: %w", dir, err)
	}
	r.warnOfExpiry()
	return r, nil
}

// UseClock replaces the system's clock by the date that the cluster trusts.
func (r *Renewing) UseClock(now func() time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.now = now
}

// Config is for listeners: TLS 1.2 or newer, and HTTP/1.1 in it.
func (r *Renewing) Config() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			pair, _ := r.current()
			return pair, nil
		}}
}

// Expiry returns when the current certificate and its authority expire.
func (r *Renewing) Expiry() api.CertificateExpiry {
	pair, a := r.current()
	return api.CertificateExpiry{Expires: pair.Leaf.NotAfter, AuthorityExpires: a.Expires()}
}

// Files returns the authority's files, as they were last accepted.
func (r *Renewing) Files() Files {
	_, a := r.current()
	return a.Files
}

// Fingerprint returns the SHA-256 of a certificate, as browsers show it.
func Fingerprint(c *x509.Certificate) string {
	return strings.ReplaceAll(fmt.Sprintf("% X", sha256.Sum256(c.Raw)), " ", ":")
}

// Reload reads the authority's files now. It logs a failure.
func (r *Renewing) Reload() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refusal = ""
	r.refresh()
}

func (r *Renewing) current() (*tls.Certificate, *Authority) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.readAt) >= rereadEvery {
		r.refresh()
	}
	return r.pair, r.authority
}

// refresh takes up a changed authority or a new period. Files that cannot be used do not stop the
// renewal, which goes on from the previous authority. The caller holds mu.
func (r *Renewing) refresh() {
	r.readAt = time.Now()
	a, err := Load(r.dir)
	if err == nil {
		err = r.issue(a)
	}
	refusal := ""
	if err != nil {
		refusal = err.Error()
		if renewal := r.issue(r.authority); renewal != nil {
			refusal += "; the renewal failed too: " + renewal.Error()
		}
	}
	if refusal != "" && refusal != r.refusal {
		r.log.Warn("the changed TLS authority cannot be used yet; keeping the previous one", "dir", r.dir, "error", refusal)
	}
	r.refusal = refusal
	r.warnOfExpiry()
}

// issue makes a the authority, and its certificate for this period the current one.
func (r *Renewing) issue(a *Authority) error {
	now := r.now()
	start := now.Truncate(period)
	same := r.authority != nil && bytes.Equal(a.pair.Leaf.Raw, r.authority.pair.Leaf.Raw)
	if !same && r.authority != nil && isValid(r.authority, now) && !isValid(a, now) {
		return fmt.Errorf("it is valid only from %s to %s", a.pair.Leaf.NotBefore.Format(time.RFC3339), a.Expires().Format(time.RFC3339))
	}
	if !same || !start.Equal(r.start) {
		pair, err := a.derive(r.hosts, start)
		if err != nil {
			return err
		}
		r.pair, r.start = pair, start
		r.log.Info("the node has issued its TLS certificate", "names", r.hosts, "expires", pair.Leaf.NotAfter, "sha256", Fingerprint(pair.Leaf))
	}
	r.authority = a
	return nil
}

func isValid(a *Authority, now time.Time) bool {
	return !now.Before(a.pair.Leaf.NotBefore) && !now.After(a.Expires())
}

// warnOfExpiry logs once a day that the authority expires soon.
func (r *Renewing) warnOfExpiry() {
	warning := api.CertificateExpiry{AuthorityExpires: r.authority.Expires()}.Warning(r.now())
	if warning != "" && time.Since(r.warnedAt) >= 24*time.Hour {
		r.warnedAt = time.Now()
		r.log.Warn(warning, "dir", r.dir)
	}
}

// derive returns the key and the certificate of some hosts for the period that begins at start.
func (a *Authority) derive(hosts []string, start time.Time) (*tls.Certificate, error) {
	secret, err := x509.MarshalPKCS8PrivateKey(a.pair.PrivateKey)
	if err != nil {
		return nil, err
	}
	const keyBytes, serialBytes = 32, 16
	seed, err := hkdf.Key(sha256.New, secret, a.pair.Leaf.Raw, fmt.Sprintf("bucketdb node certificate 1 %d %q", start.Unix(), hosts), keyBytes+serialBytes)
	if err != nil {
		return nil, err
	}
	seed[0] &= 0x7f // below the order of the curve
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), seed[:keyBytes])
	if err != nil {
		return nil, err
	}
	c := a.template(hosts, start.Add((1+periodsAfter)*period))
	c.NotBefore, c.SerialNumber = start.Add(-periodsBefore*period), new(big.Int).SetBytes(seed[keyBytes:])
	// Without a source of randomness, ECDSA signs deterministically (RFC 6979).
	der, err := x509.CreateCertificate(nil, c, a.pair.Leaf, key.Public(), a.pair.PrivateKey)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der, a.pair.Leaf.Raw}, PrivateKey: key, Leaf: leaf}, err
}
