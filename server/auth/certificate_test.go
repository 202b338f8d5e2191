package auth

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// writePair writes a certificate with a serial number and its key.
func writePair(t *testing.T, cert, key string, serial int64) {
	t.Helper()
	writeDatedPair(t, cert, key, serial, time.Time{}, time.Now().Add(time.Hour))
}

func writeDatedPair(t *testing.T, cert, key string, serial int64, from, to time.Time) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(serial), NotBefore: from, NotAfter: to}
	der, err := x509.CreateCertificate(rand.Reader, c, c, k.Public(), k)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: der}, key: {Type: "PRIVATE KEY", Bytes: private}} {
		if err := os.WriteFile(name, pem.EncodeToMemory(b), 0o600); err != nil {
			t.Fatal(err)
		}
		at := time.Unix(1_700_000_000+serial, 0) // whatever the clock's grain is
		if err := os.Chtimes(name, at, at); err != nil {
			t.Fatal(err)
		}
	}
}

// TestCertificateIsRenewed: new files are taken into use, but neither half a renewal nor a
// certificate outside its dates.
func TestCertificateIsRenewed(t *testing.T) {
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	if _, err := OpenCertificate(cert, key, slog.New(slog.DiscardHandler)); !object.IsKind(err, object.KindInvalid) {
		t.Errorf("no files: %v", err)
	}
	writePair(t, cert, key, 1)
	c, err := OpenCertificate(cert, key, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	serial := func(want int64) {
		t.Helper()
		now = now.Add(lookEvery)
		if got := c.current(now).Leaf.SerialNumber.Int64(); got != want {
			t.Errorf("certificate %d is in use, not %d", got, want)
		}
	}
	serial(1)
	writePair(t, cert, filepath.Join(dir, "later"), 2)
	serial(1)
	if err := os.Rename(filepath.Join(dir, "later"), key); err != nil {
		t.Fatal(err)
	}
	serial(2)

	writeDatedPair(t, cert, key, 3, time.Time{}, now.Add(-time.Minute))
	serial(2)
	writeDatedPair(t, cert, key, 4, now.Add(time.Minute), now.Add(time.Hour))
	serial(2)
	now = now.Add(time.Minute)
	serial(4)
}
