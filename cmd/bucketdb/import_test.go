package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// oneObjectSource serves a bucket with the object "a", which has a wrong MD5, unreadable tags and a
// legal hold. It records how the last request was signed.
func oneObjectSource(t *testing.T, signed *atomic.Pointer[string]) string {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signed.Store(new(r.Header.Get("Authorization")))
		switch q := r.URL.Query(); {
		case q.Has("tagging"), q.Has("object-lock"), q.Get("prefix") == "denied":
			w.WriteHeader(http.StatusForbidden)
		case q.Get("prefix") == "busy":
			w.WriteHeader(http.StatusTooManyRequests)
		case strings.HasSuffix(r.URL.Path, "/a"):
			w.Header().Set("X-Amz-Object-Lock-Legal-Hold", "ON")
			fmt.Fprint(w, "a")
		default:
			fmt.Fprintf(w, "<ListBucketResult><Name>src</Name><Contents><Key>a</Key><LastModified>2020-01-01T00:00:00Z</LastModified>"+
				"<ETag>%032d</ETag><Size>1</Size></Contents></ListBucketResult>", 0)
		}
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}

func TestImportFlagsReachTheImporter(t *testing.T) {
	s := newSession(t)
	args := []string{"import", "--no-sign-request", "--from-s3", oneObjectSource(t, new(atomic.Pointer[string])), "src", "bd://box"}
	s.fails(exitUsage, "--parts-from is 0", append(args, "--parts-from=0")...)
	s.fails(exitFailure, "denies access", append(args, "--prefix=denied")...)
	s.fails(exitFailure, "--retry-for (1ms)", append(args, "--prefix=busy", "--retry-for=1ms")...)
	s.fails(exitFailure, "MD5 of the received data", args...)
	s.fails(exitFailure, "missing: a: its tags", append(args, "--no-md5", "--no-locks")...)
	s.fails(exitFailure, "legal hold", append(args, "--no-md5", "--no-tags")...)
	if got := s.ok(append(args, "--no-md5", "--no-tags", "--no-locks")...); got != "box: 1 objects copied, 0 already present\n" {
		t.Errorf("it printed %q", got)
	}
}

// The SDK reads the environment of the process, so these runs get a process of their own.
func TestImportFindsCredentialsAsAWSToolsDo(t *testing.T) {
	var signed atomic.Pointer[string]
	node, source := newSession(t).Addr, oneObjectSource(t, &signed)
	home := t.TempDir()
	writeTree(t, home, map[string]string{
		".aws/credentials": "[work]\naws_access_key_id = WORKKEY\naws_secret_access_key = secret\n",
		".aws/config":      "[profile work]\nregion = eu-west-3\nendpoint_url = " + source + "\n",
	})
	for _, c := range []struct{ env, args, want []string }{
		{[]string{"AWS_PROFILE=work"}, nil, []string{"=WORKKEY/", "/eu-west-3/"}},
		{[]string{"AWS_REGION=ap-south-1", "AWS_ACCESS_KEY_ID=ENVKEY", "AWS_SECRET_ACCESS_KEY=s"}, []string{"--profile", "work"}, []string{"=WORKKEY/", "/ap-south-1/"}},
		{nil, []string{"--from-s3", source}, nil},
		{[]string{"AWS_PROFILE=work"}, []string{"--from-s3", source, "--no-sign-request"}, nil},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], slices.Concat([]string{"-test.run=^TestChildProcess$", "--", "import", "--endpoint", node, "--no-md5", "--no-tags", "--no-locks", "src"}, c.args)...)
		cmd.Env = append(c.env, "HOME="+home, "AWS_EC2_METADATA_DISABLED=true", "GORACE=atexit_sleep_ms=0", childEnv+"=run")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", c.env, err, out)
		}
		got := *signed.Load()
		if (got == "") != (c.want == nil) || slices.ContainsFunc(c.want, func(s string) bool { return !strings.Contains(got, s) }) {
			t.Errorf("%q %q: signed as %q, want %q", c.env, c.args, got, c.want)
		}
	}
}

func TestImportRefusesFlagsWithoutEffect(t *testing.T) {
	s := newSession(t)
	args := []string{"import", "--no-sign-request", "--from-s3", oneObjectSource(t, new(atomic.Pointer[string]))}
	for flags, want := range map[string]string{
		"":                                  "arg",
		"--all src":                         "give no BUCKET",
		"--all --prefix=a":                  "--prefix is for one bucket",
		"--all --skip=versioning":           `--skip names "versioning"`,
		"--all --dry-run --version-map=ids": "--dry-run does not make",
		"--verify src":                      "need --history or --all",
		"--history --iam=export.zip src":    "--iam needs --all",
	} {
		s.fails(exitUsage, want, append(args, strings.Fields(flags)...)...)
	}
	s.fails(exitFailure, "not the ZIP file", append(args, "--all", "--iam", "import_test.go")...)
	wantRun(t, s.Addr, strings.Join(args, " ")+" --all --iam -", exitFailure, ".*not the ZIP file.*")
	s.fails(exitFailure, "no bucket", append(args, "--all")...)
	s.fails(exitFailure, "--version-map", append(args, "--all", "--version-map", t.TempDir())...)
}
