package integration

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// TestCredentials: a node that asks for credentials makes root's and shows them once; with them, and with what root gives
// others, command line and mount do what they did without, and nobody else does anything.
func TestCredentials(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit")
	s3, err := harness.FreeAddress()
	check(t, err)
	n := startNode(t, "--require-auth", "--audit-log", audit, "-s3", s3)
	kept := filepath.Join(n.Metadata(), "root.credentials")
	info, err := os.Stat(kept)
	check(t, err)
	text, err := os.ReadFile(kept)
	check(t, err)
	root, err := api.ParseCredentials(string(text))
	check(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("%s has mode %v", kept, info.Mode())
	}
	dir := t.TempDir()
	asRoot, asAna := "--credentials-file="+kept, "--credentials-file="+filepath.Join(dir, "ana")
	refusedTo := func(word string, args ...string) {
		t.Helper()
		out, err := tryCLI(t, n, args...)
		if err == nil || !strings.Contains(out, word) || strings.Contains(out, root.SecretKey) {
			t.Errorf("bucketdb %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	refusedTo("--credentials-file", "ls")
	cli(t, n, "mb", "box", asRoot)
	check(t, os.WriteFile(filepath.Join(dir, "ana"), []byte(cli(t, n, "user", "add", "ana", asRoot)), 0o600))
	refusedTo("the read role", "ls", "box", asAna)
	cli(t, n, "grant", "ana", "box", "read", asRoot)
	cli(t, n, "ls", "box", asAna)
	refusedTo("write role", "cp", filepath.Join(dir, "ana"), "bd://box/x", asAna)
	if got := cli(t, n, "user", "list", asRoot); !strings.Contains(got, "box:read") {
		t.Error(got)
	}

	// The same key, refused the same through S3.
	ana, err := os.ReadFile(filepath.Join(dir, "ana"))
	check(t, err)
	hers, err := api.ParseCredentials(string(ana))
	check(t, err)
	put, err := http.NewRequest("PUT", "http://"+s3+"/box/through-s3", http.NoBody)
	check(t, err)
	put.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	check(t, v4.NewSigner().SignHTTP(t.Context(), aws.Credentials{AccessKeyID: hers.AccessKey, SecretAccessKey: hers.SecretKey}, put, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now()))
	resp, err := http.DefaultTransport.RoundTrip(put)
	check(t, err)
	resp.Body.Close()
	if resp.StatusCode != 403 {
		t.Errorf("a write through S3 without a grant: %s", resp.Status)
	}

	said, err := os.ReadFile(audit)
	check(t, err)
	wantWords(t, string(said), `"msg":"change","user":"root"`, `"path":"/users/ana/grants"`, `"bucket":["box"],"role":["read"]`, `"msg":"refusal","user":"ana"`, `"kind":"Unauthenticated"`, `"path":"/box/through-s3"`)
	if strings.Contains(string(said), root.SecretKey) {
		t.Error("the audit log has a secret in it")
	}

	m := mount(t, n, "box", asRoot)
	check(t, os.WriteFile(filepath.Join(m.Dir, "hello"), []byte("hello"), 0o644))
	if got := cli(t, n, "cat", "box/hello", asAna); got != "hello" {
		t.Errorf("%q", got)
	}

	// The next start makes no others.
	check(t, n.Stop())
	check(t, n.Start(t.Context()))
	cli(t, n, "ls", "box", asRoot)
}

// TestTLS: with the certificates that bucketdb makes, command line and mount speak TLS to a node; who does not know the authority, or
// speaks plain HTTP, gets nothing.
func TestTLS(t *testing.T) {
	need.Command(t, "curl")
	dir, s3 := t.TempDir(), addresses(t, 1)[0]
	n := newNode(t, "-s3", s3, "--tls-cert", filepath.Join(dir, "server.crt"), "--tls-key", filepath.Join(dir, "server.key"))
	cli(t, n, "cert", "--dir", dir)
	check(t, n.Launch())
	secure, trust := "--endpoint=https://"+n.API, "--ca-file="+filepath.Join(dir, "ca.crt")
	cli(t, n, "health", "--wait", "2m", secure, trust)
	cli(t, n, "mb", "box", secure, trust)
	cli(t, n, "cp", filepath.Join(dir, "ca.crt"), "bd://box/ca", secure, trust)
	if got := cli(t, n, "cat", "box/ca", secure, trust); !strings.Contains(got, "BEGIN CERTIFICATE") {
		t.Errorf("%q", got)
	}
	root := rootOf(t, n)
	sh(t, dir, `curl -sS --fail --cacert ca.crt --aws-sigv4 aws:amz:us-east-1:s3 -u "$1" -H "x-amz-content-sha256: $(sha256sum </dev/null | cut -c-64)" "https://$2/box/ca" | cmp - ca.crt
curl -sS --fail --cacert ca.crt "https://$3/" | grep -c "<title>BucketDB"`, root.AccessKey+":"+root.SecretKey, s3, n.API)
	for word, args := range map[string][]string{"--ca-file": {"ls", secure}, "400": {"ls"}} {
		if out, err := tryCLI(t, n, args...); err == nil || !strings.Contains(out, word) || strings.Contains(out, "box") {
			t.Errorf("%s: %v\n%s", word, err, out)
		}
	}
}
