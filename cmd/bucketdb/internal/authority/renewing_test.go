package authority

import (
	"crypto/x509"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

const day = 24 * time.Hour

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func generate(t *testing.T) Files {
	files, err := Generate(time.Now())
	must(t, err)
	return files
}

func store(t *testing.T, dir string, files Files) {
	must(t, errors.Join(os.WriteFile(filepath.Join(dir, CertificateFile), files.Certificate, 0o600), os.WriteFile(filepath.Join(dir, KeyFile), files.Key, 0o600)))
}

func open(t *testing.T, dir string) *Renewing {
	r, err := Open(dir, []string{"10.0.0.1", "store.example"}, slog.New(slog.DiscardHandler))
	must(t, err)
	return r
}

// verify is what a client that trusts an authority makes of a handshake at a time.
func verify(r *Renewing, trusted Files, at time.Time) error {
	pair, err := r.Config().GetCertificate(nil)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trusted.Certificate)
	for _, name := range []string{"10.0.0.1", "store.example"} {
		_, refusal := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name, CurrentTime: at})
		err = errors.Join(err, refusal)
	}
	return err
}

func fingerprintOf(r *Renewing) string {
	pair, _ := r.current()
	return Fingerprint(pair.Leaf)
}

func TestCertificateRenewsItselfForYears(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, files := t.TempDir(), generate(t)
		store(t, dir, files)
		running, seen := open(t, dir), map[string]bool{}
		for end := time.Now().Add(9 * 365 * day); time.Now().Before(end); time.Sleep(23 * day) {
			must(t, verify(running, files, time.Now()))
			if warning := running.Expiry().Warning(time.Now()); warning != "" {
				t.Fatal(warning)
			}
			if fingerprintOf(running) != fingerprintOf(open(t, dir)) {
				t.Fatal("a restart changes the certificate, for which a browser may have an exception")
			}
			seen[fingerprintOf(running)] = true
		}
		if len(seen) < 18 || len(seen) > 20 {
			t.Errorf("nine years had %d certificates, want two a year", len(seen))
		}
	})
}

func TestNodeThatWasOffPastItsExpiryHasAValidCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, files := t.TempDir(), generate(t)
		store(t, dir, files)
		time.Sleep(time.Until(open(t, dir).Expiry().Expires) + day)
		must(t, verify(open(t, dir), files, time.Now()))
	})
}

func TestCertificateSurvivesAWrongClock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, files := t.TempDir(), generate(t)
		store(t, dir, files)
		time.Sleep(4 * 365 * day)
		r := open(t, dir)
		must(t, verify(r, files, time.Now().Add(-170*day)))
		must(t, verify(r, files, time.Now().Add(350*day)))

		trusted := func() time.Time { return time.Now().Add(3 * 365 * day) }
		if verify(r, files, trusted()) == nil {
			t.Fatal("the certificate is valid for years")
		}
		r.UseClock(trusted)
		time.Sleep(rereadEvery)
		must(t, verify(r, files, trusted()))
	})
}

func TestAuthorityIsReplacedWithoutAnInterruption(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, old, next := t.TempDir(), generate(t), generate(t)
		store(t, dir, old)
		r, both := open(t, dir), slices.Concat(old.Certificate, next.Certificate)
		for _, step := range []struct {
			name             string
			stored           Files
			signs, untrusted Files
		}{
			{"both certificates", Files{both, old.Key}, old, next},
			{"half of the new key", Files{both, next.Key[:50]}, old, next},
			{"the new key without its certificate", Files{old.Certificate, next.Key}, old, next},
			{"the new key", Files{both, next.Key}, next, old},
			{"only the new certificate", next, next, old},
		} {
			store(t, dir, step.stored)
			time.Sleep(rereadEvery)
			if err := verify(r, step.signs, time.Now()); err != nil || verify(r, step.untrusted, time.Now()) == nil {
				t.Errorf("with %s, the wrong authority signs: %v", step.name, err)
			}
		}
	})
}

func TestRenewalOutlivesTheAuthoritysFiles(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, files := t.TempDir(), generate(t)
		store(t, dir, files)
		r := open(t, dir)
		must(t, os.Remove(filepath.Join(dir, KeyFile)))
		time.Sleep(3 * 365 * day)
		must(t, verify(r, files, time.Now()))
	})
}

func TestEndOfTheAuthorityIsAnnounced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		store(t, dir, generate(t))
		r := open(t, dir)
		time.Sleep(Life - 20*day)
		if e := r.Expiry(); e.Warning(time.Now()) == "" || e.Expires.After(e.AuthorityExpires) {
			t.Errorf("20 days before the authority's end: %+v", e)
		}
	})
}
