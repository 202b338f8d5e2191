package main

import (
	"crypto/x509"
	"flag"
	"os"
	"os/exec"
	"testing"
)

// childEnv tells TestChildProcess what to do.
const childEnv = "TEST_CHILD"

// TestChildProcess is the other process of tests that need their own environment.
func TestChildProcess(t *testing.T) {
	switch os.Getenv(childEnv) {
	case "run":
		if code := run(t.Context(), flag.Args(), streams{out: os.Stdout, err: os.Stderr}, os.LookupEnv); code != exitOK {
			t.Fatalf("exit code %d", code)
		}
	case "roots":
		if pool, err := x509.SystemCertPool(); err != nil || pool.Equal(x509.NewCertPool()) {
			t.Fatalf("no root certificates: %v", err)
		}
	}
}

// The image has no file but the binary.
func TestRootCertificatesAreBuiltIn(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestChildProcess$")
	cmd.Env = []string{childEnv + "=roots", "SSL_CERT_FILE=" + os.DevNull, "SSL_CERT_DIR=" + t.TempDir(), "GORACE=atexit_sleep_ms=0"}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
