package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func TestBucketPolicy(t *testing.T) {
	s, file := newSession(t), filepath.Join(t.TempDir(), "policy.json")
	const document = `{"Version": "2012-10-17",
"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/*"}]}`
	if err := os.WriteFile(file, []byte("\ufeff"+strings.ReplaceAll(document, "\n", "\r\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	s.fails(exitFailure, "has no policy", "bucket", "policy", "box")
	s.ok("bucket", "policy", "s3://box", file)
	s.fails(exitFailure, "box", "bucket", "policy", "other", file) // its resource is in another bucket
	s.fails(exitFailure, "JSON", "bucket", "policy", "box", os.DevNull)
	s.fails(exitUsage, "not both", "bucket", "policy", "box", file, "--none")
	if got := s.ok("bucket", "policy", "box"); got != document+"\n" {
		t.Errorf("the policy is %q", got)
	}
	s.ok("bucket", "policy", "box", "--none")
	s.fails(exitFailure, "has no policy", "bucket", "policy", "box")

	wrapped := `{"Policy": ` + strconv.Quote(document)
	for rest, want := range map[string]string{`, "Statement": []}`: "Statement: unknown field", `, "policy": "{}"}`: "given twice"} {
		s.Check(os.WriteFile(file, []byte(wrapped+rest), 0o600))
		s.fails(exitFailure, want, "bucket", "policy", "box", file)
	}
	s.Check(os.WriteFile(file, []byte(wrapped+"}"), 0o600))
	s.ok("bucket", "policy", "box", file)
	if got := s.ok("bucket", "policy", "box"); got != document+"\n" {
		t.Errorf("the policy from Amazon's form is %q", got)
	}
	s.ok("bucket", "policy", "box", "--none")
	s.Check(s.Client.SetPolicy(t.Context(), "box", []byte(wrapped+"}")))
	if got := s.ok("bucket", "policy", "box"); got != document+"\n" {
		t.Errorf("through REST it is %q", got)
	}
}
