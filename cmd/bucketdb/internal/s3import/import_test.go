package s3import

import (
	"cmp"
	"crypto/md5"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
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

// settings are all that a test may change about an import.
type settings struct {
	SourceOptions
	Options
}

// runImport imports the bucket "src", and returns whether the copy is complete and all messages.
func runImport(n testnode.Node, source, target string, change func(*settings)) (complete bool, said string) {
	s := settings{SourceOptions{Endpoint: source, AccessKey: "key", SecretKey: "secret", RetryFor: time.Minute, Logger: slog.New(slog.DiscardHandler)},
		Options{Skip: []string{"encryption"}, Jobs: 8, PartSize: 5 << 30}}
	if change != nil {
		change(&s)
	}
	from, err := OpenSource(n.Context(), "src", s.SourceOptions)
	n.Check(err)
	var out strings.Builder
	result, err := Run(n.Context(), from, n.Client, target, s.Options, cli.NewProgress(&out, "import", true))
	fmt.Fprintf(&out, "%d objects copied, %d already present\n", result.Copied, result.Present)
	if err = cmp.Or(err, result.Err()); err != nil {
		out.WriteString(cli.Format(err))
	}
	return err == nil, out.String()
}

func TestImportFromOddSources(t *testing.T) {
	node := testnode.New(t)
	var throttled atomic.Int32
	next := func(token string) string { return "<NextContinuationToken>" + token + "</NextContinuationToken>" }
	for name, c := range map[string]struct {
		quirk  quirk
		change func(*settings)
		has    string // the keys that arrive
		fails  string // what the run says as it fails, also when it is repeated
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
		"public": {has: "a b c", change: func(s *settings) { s.Unsigned = true }, quirk: func(w http.ResponseWriter, r *http.Request, _ string) bool {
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
		"no-match": {fails: `begins with "x"`, change: func(s *settings) { s.Prefix = "x" }, quirk: pages(func(w http.ResponseWriter, _, _ string) bool {
			return writeListing(w, lastPage, md5ETag)
		})},
		"throttles": {has: "a b c", quirk: func(w http.ResponseWriter, _ *http.Request, key string) bool {
			return key == "b" && throttled.Add(1) <= sourceTries && writeS3Error(w, 503, "SlowDown")
		}},
		"throttles-for-good": {fails: "--retry-for", change: func(s *settings) { s.RetryFor = time.Millisecond }, quirk: func(w http.ResponseWriter, _ *http.Request, _ string) bool {
			return writeS3Error(w, 429, "TooManyRequests")
		}},
		"dsse":      {has: "a b c", quirk: opaqueETags("X-Amz-Server-Side-Encryption", "aws:kms:dsse")},
		"corrupt":   {fails: "MD5 of the received data differs", quirk: opaqueETags("X-Amz-Server-Side-Encryption", "AES256")},
		"no-md5":    {has: "a b c", change: func(s *settings) { s.NoMD5 = true }, quirk: opaqueETags("Server", "other")},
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
				wantComplete, want := true, done
				if c.fails != "" {
					wantComplete, want = false, c.fails
				}
				if complete, said := runImport(node, source, name, c.change); complete != wantComplete || !strings.Contains(said, want) {
					t.Fatalf("complete: %v, want %v and %q in:\n%s", complete, wantComplete, want, said)
				}
			}
			if got := node.Keys(name); got != c.has {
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
			if complete, said := runImport(node, source, "tags", nil); complete || !strings.Contains(said, "missing: b: its tags") || node.Keys("tags") != "a b c" {
				t.Fatalf("complete: %v:\n%s", complete, said)
			}
		}
		if complete, said := runImport(node, source, "without-tags", func(s *settings) { s.NoTags = true }); !complete {
			t.Errorf("--no-tags: %s", said)
		}
		allowed.Store(true)
		if complete, said := runImport(node, source, "tags", nil); !complete || !strings.Contains(said, "1 objects copied") {
			t.Fatalf("complete: %v:\n%s", complete, said)
		}
		n, err := node.Client.Attributes(t.Context(), "tags", "b")
		if err != nil || string(n.Xattrs[object.XattrTags]) != "k=v" || n.Xattrs[attrIncomplete] != nil {
			t.Errorf("%+v, %v", n, err)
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
