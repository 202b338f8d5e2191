package main

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/certs"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
)

// authorityFile follows the file of --ca-file. A mount whose authority has expired could otherwise
// never store its data, since an upgrade has to store that first. It is safe for concurrent use.
type authorityFile struct {
	path string

	mu      sync.Mutex // guards the fields below
	pool    *x509.CertPool
	readAt  time.Time
	reading bool
}

func followAuthorities(path string) (*authorityFile, error) {
	pool, err := readAuthorities(path)
	if err != nil {
		return nil, err
	}
	path, err = filepath.Abs(path) // a mount in the background leaves its directory
	return &authorityFile{path: path, pool: pool, readAt: time.Now()}, err
}

func readAuthorities(path string) (*x509.CertPool, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no PEM certificate", path)
	}
	return pool, nil
}

// current is api.ClientOptions.CurrentRootCAs. It reads in the background, for the next connection,
// since the file's filesystem may hang.
func (f *authorityFile) current() *x509.CertPool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.reading && time.Since(f.readAt) >= rereadEvery {
		f.reading = true
		go f.reread()
	}
	return f.pool
}

// reread keeps the previous authorities unless the file has some.
func (f *authorityFile) reread() {
	var pool *x509.CertPool
	if !isStream(f.path) {
		pool, _ = readAuthorities(f.path) // if those no longer serve, the connections report that
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reading, f.readAt = false, time.Now()
	if pool != nil {
		f.pool = pool
	}
}

// authorityWarning is "" unless all authorities in --ca-file expire soon. The nodes may not have them.
func (a *app) authorityWarning() string {
	var last time.Time
	for _, c := range certs.InFile(a.caFile) {
		if c.NotAfter.After(last) {
			last = c.NotAfter
		}
	}
	return certs.Warning("the certificate authority in --ca-file", last, time.Now())
}

// isStream reports whether a path is a pipe, a terminal or the like, which can be read only once.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}
