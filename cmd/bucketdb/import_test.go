package main

import (
	"crypto/md5"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// sourceKeys are the objects of a fake source. The content of each is its key.
var sourceKeys = []string{"a", "b", "c"}

// quirk answers the requests in which a fake source differs from S3, and reports whether it did.
// key is "" for the bucket.
type quirk func(w http.ResponseWriter, r *http.Request, key string) bool

func md5ETag(content string) string { return fmt.Sprintf(`"%x"`, md5.Sum([]byte(content))) }

func writeListing(w io.Writer, extra string, etag func(string) string, keys ...string) bool {
	fmt.Fprint(w, "<ListBucketResult><Name>src</Name>", extra)
	for _, key := range keys {
		fmt.Fprintf(w, "<Contents><Key>%s</Key><LastModified>2020-01-01T00:00:00Z</LastModified><ETag>%s</ETag><Size>%d</Size></Contents>", key, etag(key), len(key))
	}
	fmt.Fprint(w, "</ListBucketResult>")
	return true
}

func writeS3Error(w http.ResponseWriter, status int, code string) bool {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	return true
}

const (
	lastPage      = "<IsTruncated>false</IsTruncated>"
	truncatedPage = "<IsTruncated>true</IsTruncated>"
)

func fakeSource(t *testing.T, q quirk) string {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, key, _ := strings.Cut(r.URL.Path[1:], "/")
		switch query := r.URL.Query(); {
		case q(w, r, key):
		case query.Has("object-lock"), query.Has("retention"), query.Has("legal-hold"):
			writeS3Error(w, 404, "NoSuchObjectLockConfiguration")
		case query.Has("tagging"):
			fmt.Fprint(w, "<Tagging><TagSet/></Tagging>")
		case key == "":
			writeListing(w, lastPage, md5ETag, sourceKeys...)
		default:
			fmt.Fprint(w, key)
		}
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}

// pages is a source whose listing has the page that answer writes for each token or marker.
func pages(answer func(w http.ResponseWriter, token, marker string) bool) quirk {
	return func(w http.ResponseWriter, r *http.Request, key string) bool {
		q := r.URL.Query()
		return key == "" && !q.Has("object-lock") && answer(w, q.Get("continuation-token"), q.Get("marker"))
	}
}

// opaqueETags is a source whose ETags look like MD5 sums and are not.
func opaqueETags(header, value string) quirk {
	list := pages(func(w http.ResponseWriter, _, _ string) bool {
		return writeListing(w, lastPage, func(key string) string { return md5ETag("not " + key) }, sourceKeys...)
	})
	return func(w http.ResponseWriter, r *http.Request, key string) bool {
		w.Header().Set(header, value)
		return list(w, r, key)
	}
}

// proxyRefuses answers requests that have one of the parameters with a body that is no S3 error.
func proxyRefuses(status int, body string, parameters ...string) quirk {
	return func(w http.ResponseWriter, r *http.Request, _ string) bool {
		refused := slices.ContainsFunc(parameters, r.URL.Query().Has)
		if refused {
			http.Error(w, body, status)
		}
		return refused
	}
}

func runImport(t *testing.T, node, source, target string, flags ...string) (code int, said string) {
	var out, errs strings.Builder
	env := envOf(map[string]string{"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"})
	args := append([]string{"import", "--from-s3", source, "--endpoint", node, "src", target}, flags...)
	code = run(t.Context(), args, streams{out: &out, err: &errs}, env)
	return code, out.String() + errs.String()
}

func TestImportFromOddSources(t *testing.T) {
	t.Parallel()
	node := startSingleNode(t)
	var throttled atomic.Int32
	next := func(token string) string { return "<NextContinuationToken>" + token + "</NextContinuationToken>" }
	for name, c := range map[string]struct {
		quirk quirk
		flags []string
		has   string // the keys that arrive
		fails string // what the run says with exit code 1, also when it is repeated
	}{
		"unsorted": {has: "a b c", quirk: pages(func(w http.ResponseWriter, _, _ string) bool {
			return writeListing(w, lastPage, md5ETag, "c", "a", "b", "a")
		})},
		"no-token": {has: "a b c", quirk: pages(func(w http.ResponseWriter, _, marker string) bool {
			if marker == "b" {
				return writeListing(w, lastPage, md5ETag, "c")
			}
			return writeListing(w, truncatedPage, md5ETag, "a", "b")
		})},
		"empty-page-and-false-end": {has: "a b c", quirk: pages(func(w http.ResponseWriter, token, _ string) bool {
			switch token {
			case "":
				return writeListing(w, truncatedPage+next("1"), md5ETag)
			case "1":
				return writeListing(w, lastPage+next("2"), md5ETag, "a", "b")
			}
			return writeListing(w, lastPage+next("2"), md5ETag, "c")
		})},
		"early-end": {has: "a b c", quirk: pages(func(w http.ResponseWriter, _, marker string) bool {
			if marker == "b" {
				return writeListing(w, lastPage, md5ETag, "c")
			}
			return writeListing(w, lastPage, md5ETag, "b", "a")
		})},
		"early-ends-in-directory-order": {has: "a.txt a.zip a/x", quirk: pages(func(w http.ResponseWriter, _, marker string) bool {
			rest := []string{"a/x", "a.txt", "a.zip"}
			rest = rest[slices.Index(rest, marker)+1:]
			return writeListing(w, lastPage, md5ETag, rest[:min(1, len(rest))]...)
		})},
		"ignores-markers": {has: "a b c", quirk: pages(func(w http.ResponseWriter, token, _ string) bool {
			if token != "" {
				return writeListing(w, lastPage, md5ETag, "c")
			}
			return writeListing(w, truncatedPage+next("1"), md5ETag, "a", "b")
		})},
		"proxy-hides-a-page": {has: "a", fails: "listing src", quirk: pages(func(w http.ResponseWriter, _, marker string) bool {
			if marker != "" {
				w.WriteHeader(404)
				return true
			}
			return writeListing(w, lastPage, md5ETag, "a")
		})},
		"proxy-hides-tags":  {has: "a b c", fails: "missing: a: its tags", quirk: proxyRefuses(404, "<html><body>Not Found<hr></body></html>", "tagging")},
		"proxy-hides-locks": {has: "a b c", fails: "missing: a: its retention", quirk: proxyRefuses(400, "Bad Request", "object-lock", "retention")},
		"listing-denied": {fails: "--no-sign-request", quirk: func(w http.ResponseWriter, _ *http.Request, _ string) bool {
			return writeS3Error(w, 403, "InvalidAccessKeyId")
		}},
		"object-denied": {has: "a c", fails: "--no-sign-request", quirk: func(w http.ResponseWriter, _ *http.Request, key string) bool {
			return key == "b" && writeS3Error(w, 403, "AccessDenied")
		}},
		"public": {has: "a b c", flags: []string{"--no-sign-request"}, quirk: func(w http.ResponseWriter, r *http.Request, _ string) bool {
			return r.Header.Get("Authorization") != "" && writeS3Error(w, 403, "InvalidAccessKeyId")
		}},
		"token-after-the-end": {has: "a b c", quirk: pages(func(w http.ResponseWriter, token, _ string) bool {
			if token != "" {
				return writeS3Error(w, 400, "InvalidArgument")
			}
			return writeListing(w, lastPage+next("1"), md5ETag, sourceKeys...)
		})},
		"endless": {has: "a", fails: `truncated after "a"`, quirk: pages(func(w http.ResponseWriter, _, _ string) bool {
			return writeListing(w, truncatedPage+next("same"), md5ETag, "a")
		})},
		"cut-off": {fails: "listing src", quirk: pages(func(w http.ResponseWriter, _, _ string) bool {
			fmt.Fprint(w, "<ListBucketResult>"+lastPage+"<Contents><Key>a</Key></Contents>")
			return true
		})},
		"web-page": {fails: "not a listing", quirk: pages(func(w http.ResponseWriter, _, _ string) bool {
			fmt.Fprint(w, "<html><body>Log in</body></html>")
			return true
		})},
		"no-match": {fails: `begins with "x"`, flags: []string{"--prefix", "x"}, quirk: pages(func(w http.ResponseWriter, _, _ string) bool {
			return writeListing(w, lastPage, md5ETag)
		})},
		"throttles": {has: "a b c", quirk: func(w http.ResponseWriter, _ *http.Request, key string) bool {
			return key == "b" && throttled.Add(1) <= sourceTries && writeS3Error(w, 503, "SlowDown")
		}},
		"throttles-for-good": {fails: "--retry-for", flags: []string{"--retry-for", "1ms"}, quirk: func(w http.ResponseWriter, _ *http.Request, _ string) bool {
			return writeS3Error(w, 429, "TooManyRequests")
		}},
		"dsse":      {has: "a b c", quirk: opaqueETags("X-Amz-Server-Side-Encryption", "aws:kms:dsse")},
		"corrupt":   {fails: "MD5 of the received data differs", quirk: opaqueETags("X-Amz-Server-Side-Encryption", "AES256")},
		"no-md5":    {has: "a b c", flags: []string{"--no-md5"}, quirk: opaqueETags("Server", "other")},
		"checksums": {has: "a", fails: "checksum did not match", quirk: opaqueETags("X-Amz-Checksum-Crc32", "6Le+Qw==")}, // of "a"
		"wrong-size": {has: "a c", fails: "missing: b: the source sent 6 bytes", quirk: func(w http.ResponseWriter, _ *http.Request, key string) bool {
			if key == "b" {
				fmt.Fprint(w, "longer")
			}
			return key == "b"
		}},
		"no-tagging": {has: "a b c", quirk: func(w http.ResponseWriter, r *http.Request, _ string) bool {
			return r.URL.Query().Has("tagging") && writeS3Error(w, 501, "NotImplemented")
		}},
		"retained": {has: "a b c", fails: "missing: b: its retention until 2999", quirk: func(w http.ResponseWriter, _ *http.Request, key string) bool {
			if key == "b" {
				w.Header().Set("X-Amz-Object-Lock-Retain-Until-Date", "2999-01-01T00:00:00Z")
			}
			return false
		}},
		"locks-unreadable": {has: "a b c", fails: "missing: c: its retention and legal hold", quirk: func(w http.ResponseWriter, r *http.Request, _ string) bool {
			return (r.URL.Query().Has("object-lock") || r.URL.Query().Has("retention")) && writeS3Error(w, 403, "AccessDenied")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			source := fakeSource(t, c.quirk)
			for _, done := range []string{"3 objects copied, 0 already present", "0 objects copied, 3 already present"} {
				wantCode, want := exitOK, done
				if c.fails != "" {
					wantCode, want = exitFailure, c.fails
				}
				if code, said := runImport(t, node, source, name, c.flags...); code != wantCode || !strings.Contains(said, want) {
					t.Fatalf("exit code %d, want %d and %q in:\n%s", code, wantCode, want, said)
				}
			}
			if got := keysIn(t, node, name); got != c.has {
				t.Errorf("the bucket has %q, want %q", got, c.has)
			}
		})
	}

	t.Run("tags that become readable", func(t *testing.T) {
		var allowed atomic.Bool
		source := fakeSource(t, func(w http.ResponseWriter, r *http.Request, key string) bool {
			if key != "b" || !r.URL.Query().Has("tagging") {
				return false
			}
			if !allowed.Load() {
				return writeS3Error(w, 403, "AccessDenied")
			}
			fmt.Fprint(w, "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>")
			return true
		})
		for range 2 {
			if code, said := runImport(t, node, source, "tags"); code != exitFailure || !strings.Contains(said, "missing: b: its tags") || keysIn(t, node, "tags") != "a b c" {
				t.Fatalf("exit code %d:\n%s", code, said)
			}
		}
		if code, said := runImport(t, node, source, "without-tags", "--no-tags"); code != exitOK {
			t.Errorf("--no-tags: %s", said)
		}
		allowed.Store(true)
		if code, said := runImport(t, node, source, "tags"); code != exitOK || !strings.Contains(said, "1 objects copied") {
			t.Fatalf("exit code %d:\n%s", code, said)
		}
		n, err := clientOf(t, node).Attributes(t.Context(), "tags", "b")
		if err != nil || string(n.Xattrs[object.XattrTags]) != "k=v" || n.Xattrs[attrIncomplete] != nil {
			t.Errorf("%+v, %v", n, err)
		}
	})

	// The SDK reads the environment of the process, so these runs get a process of their own.
	t.Run("profiles", func(t *testing.T) {
		var signed atomic.Pointer[string]
		source := fakeSource(t, func(_ http.ResponseWriter, r *http.Request, _ string) bool {
			signed.Store(new(r.Header.Get("Authorization")))
			return false
		})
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
			cmd := exec.CommandContext(t.Context(), os.Args[0], slices.Concat([]string{"-test.run=^TestChildProcess$", "--", "import", "--endpoint", node, "src"}, c.args)...)
			cmd.Env = append(c.env, "HOME="+home, "AWS_EC2_METADATA_DISABLED=true", "GORACE=atexit_sleep_ms=0", childEnv+"=run")
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%q: %v\n%s", c.env, err, out)
			}
			got := *signed.Load()
			if (got == "") != (c.want == nil) || slices.ContainsFunc(c.want, func(s string) bool { return !strings.Contains(got, s) }) {
				t.Errorf("%q %q: signed as %q, want %q", c.env, c.args, got, c.want)
			}
		}
	})
}

func TestListedKeysAreBounded(t *testing.T) {
	t.Parallel()
	const n = 3*keysPerGeneration + 1
	var listed listedKeys
	for i := range n {
		if !listed.add(strconv.Itoa(i)) {
			t.Fatalf("key %d is not new", i)
		}
	}
	for i, want := range map[int]bool{0: false, keysPerGeneration: true, n - 2: false, n - 1: false} {
		if got := listed.add(strconv.Itoa(i)); got != want {
			t.Errorf("key %d is new: %v, want %v", i, got, want)
		}
	}
}

func clientOf(t *testing.T, node string) *api.Client {
	t.Helper()
	client, err := api.NewClient([]string{node}, api.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// keysIn lists a bucket; one that does not exist has no keys.
func keysIn(t *testing.T, node, bucket string) string {
	t.Helper()
	var keys []string
	for obj, err := range listing(t.Context(), clientOf(t, node), location{bucket: bucket}, "") {
		if object.IsKind(err, object.KindBucketNotFound) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, string(obj.Key))
	}
	return strings.Join(keys, " ")
}

// writeTree makes files below dir; a name that ends in / is a directory.
func writeTree(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		parent, file := filepath.Split(name)
		err := os.MkdirAll(filepath.Join(dir, parent), 0o755)
		if err == nil && file != "" {
			err = os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func envOf(vars map[string]string) lookupEnv {
	return func(name string) (string, bool) { v, ok := vars[name]; return v, ok }
}
