package integration

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestImport copies a bucket from another S3 store, again when that has changed, and leaves alone what is newer here.
func TestImport(t *testing.T) {
	address := addresses(t, 2)
	there, here := startNode(t, "-s3", address[0]), startNode(t, "-s3", address[1])
	creds := rootOf(t, there)
	from, to, box := s3Client(address[0], creds), s3Client(address[1], rootOf(t, here)), aws.String("box")
	_, err := from.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: box})
	check(t, err)
	put := func(key, text string) {
		_, err := from.PutObject(t.Context(), &s3.PutObjectInput{Bucket: box, Key: &key, Body: strings.NewReader(text), ContentType: aws.String("text/x-test"), CacheControl: aws.String("no-store"),
			Metadata: map[string]string{"who": "ana"}, Tagging: aws.String("a=b&c=d+e")})
		check(t, err)
	}
	large := string(bytes.Repeat([]byte("0123456789abcdef"), 150_000))
	all := map[string]string{"a": "one", "a/b": "two", "with blank+plus/ü%": "three", "empty": "", "large": large}
	for key, text := range all {
		put(key, text)
	}
	run := func() (string, error) {
		cmd := exec.CommandContext(t.Context(), bin(t), "import", "--from-s3", "http://"+address[0], "--parts-from", "1M", "box", "mine")
		cmd.Env = append(os.Environ(), "BUCKETDB_ENDPOINT="+here.URL(), "AWS_ACCESS_KEY_ID="+creds.AccessKey, "AWS_SECRET_ACCESS_KEY="+creds.SecretKey)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	want := func(words string) {
		t.Helper()
		if out, err := run(); err != nil || !strings.Contains(out, words) {
			t.Fatalf("%v, and not %q:\n%s", err, words, out)
		}
	}
	want("mine: 5 objects copied, 0 already present")
	want("mine: 0 objects copied, 5 already present")
	for key, text := range all {
		was, err := from.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: box, Key: &key})
		check(t, err)
		is, err := to.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: aws.String("mine"), Key: &key})
		check(t, err)
		if *is.ContentType != "text/x-test" || *is.CacheControl != "no-store" || is.Metadata["who"] != "ana" || *is.TagCount != 2 || *is.ETag != *was.ETag || !is.LastModified.Equal(*was.LastModified) {
			t.Errorf("%s was %+v, and is %+v", key, was, is)
		}
		if got := cli(t, here, "cat", "mine/"+key); got != text {
			t.Errorf("%s has %d bytes", key, len(got))
		}
	}

	put("a", "newer there")
	want("mine: 1 objects copied, 4 already present")
	if got := cli(t, here, "cat", "mine/a"); got != "newer there" {
		t.Errorf("%q", got)
	}
	_, err = client(t, here, api.ClientOptions{}).Put(t.Context(), "mine", "a/b", strings.NewReader("newer here"), api.PutOptions{})
	check(t, err)
	if out, err := run(); err == nil || !strings.Contains(out, "missing: a/b: skipped because it is newer here") {
		t.Errorf("%v %s", err, out)
	}
	if got := cli(t, here, "cat", "mine/a/b"); got != "newer here" {
		t.Errorf("%q", got)
	}
}

// A byte that changes on its way is noticed in parts, too, which have no checksum of their own.
func TestImportOfWrongParts(t *testing.T) {
	address := addresses(t, 1)[0]
	there, here := startNode(t, "-s3", address), startNode(t)
	creds := rootOf(t, there)
	from, box := s3Client(address, creds), aws.String("box")
	_, err := from.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: box})
	check(t, err)
	_, err = from.PutObject(t.Context(), &s3.PutObjectInput{Bucket: box, Key: aws.String("large"), Body: bytes.NewReader(make([]byte, 3<<20))})
	check(t, err)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	proxy.ModifyResponse = func(r *http.Response) error {
		if strings.HasPrefix(r.Request.Header.Get("Range"), "bytes=1048576-") {
			body, err := io.ReadAll(r.Body)
			body[0] ^= 1
			r.Body = io.NopCloser(bytes.NewReader(body))
			return err
		}
		return nil
	}
	liar := httptest.NewServer(proxy)
	defer liar.Close()
	cmd := exec.CommandContext(t.Context(), bin(t), "import", "--from-s3", liar.URL, "--parts-from", "1M", "box", "mine")
	cmd.Env = append(os.Environ(), "BUCKETDB_ENDPOINT="+here.URL(), "AWS_ACCESS_KEY_ID="+creds.AccessKey, "AWS_SECRET_ACCESS_KEY="+creds.SecretKey)
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "MD5 of the received data differs") {
		t.Errorf("%v %s", err, out)
	}
	if _, err := client(t, here, api.ClientOptions{}).Head(t.Context(), "mine", "large", api.Conditions{}); !object.IsKind(err, object.KindNotFound) {
		t.Errorf("it is there: %v", err)
	}
}
