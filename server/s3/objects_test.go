package s3

import (
	"bufio"
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var box = aws.String("box")

func TestObjects(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		body := strings.Repeat("0123456789", 60000) // more than a chunk
		for _, key := range []string{"plain", "a/b c/ü+%&=?.txt", "a//b", "dots/../x", "~(tilde)'"} {
			out := f.put(key, body)
			sum := md5.Sum([]byte(body))
			if *out.ETag != `"`+hex.EncodeToString(sum[:])+`"` {
				t.Errorf("%s: ETag %s", key, *out.ETag)
			}
			if f.get(key) != body {
				t.Errorf("%s: another body", key)
			}
			head, err := f.HeadObject(ctx, &sdk.HeadObjectInput{Bucket: box, Key: &key, ChecksumMode: types.ChecksumModeEnabled})
			if err != nil || *head.ContentLength != int64(len(body)) || head.ChecksumCRC32 == nil || head.ChecksumType != types.ChecksumTypeFullObject {
				t.Errorf("%s: %+v, %v", key, head, err)
			}
			if _, err := f.DeleteObject(ctx, &sdk.DeleteObjectInput{Bucket: box, Key: &key}); err != nil {
				t.Error(err)
			}
			_, err = f.GetObject(ctx, &sdk.GetObjectInput{Bucket: box, Key: &key})
			wantCode(t, "a deleted object", err, "NoSuchKey")
		}
		f.put("empty", "")
		if f.get("empty") != "" {
			t.Error("an empty object is not empty")
		}
	})
}

func TestWhatComesWithAnObject(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		expires := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
		_, err := f.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: aws.String("o"), Body: strings.NewReader("hello"), ContentType: aws.String("text/x"), CacheControl: aws.String("no-cache"),
			ContentDisposition: aws.String("inline"), ContentEncoding: aws.String("identity"), ContentLanguage: aws.String("de"), Expires: &expires,
			Metadata: map[string]string{"color": "blue"}, Tagging: aws.String("a=1&b=x%20y"), ChecksumAlgorithm: types.ChecksumAlgorithmSha256})
		if err != nil {
			t.Fatal(err)
		}
		check := func(key, contentType, color string, tags int) {
			t.Helper()
			o, err := f.GetObject(ctx, &sdk.GetObjectInput{Bucket: box, Key: &key, ChecksumMode: types.ChecksumModeEnabled})
			if err != nil {
				t.Fatal(err)
			}
			defer o.Body.Close()
			got := fmt.Sprint(*o.ContentType, aws.ToString(o.CacheControl), aws.ToString(o.ContentDisposition), aws.ToString(o.ContentEncoding), aws.ToString(o.ContentLanguage), o.Metadata, aws.ToInt32(o.TagCount), o.ChecksumSHA256 != nil)
			want := fmt.Sprint(contentType, "no-cache", "inline", "identity", "de", map[string]string{"color": color}, tags, true)
			if got != want || aws.ToString(o.ExpiresString) != expires.Format(http.TimeFormat) {
				t.Errorf("%s: %s, want %s (%v)", key, got, want, aws.ToString(o.ExpiresString))
			}
		}
		check("o", "text/x", "blue", 2)
		if _, err := f.CopyObject(ctx, &sdk.CopyObjectInput{Bucket: box, Key: aws.String("copy"), CopySource: aws.String("box/o")}); err != nil {
			t.Fatal(err)
		}
		check("copy", "text/x", "blue", 2)
		_, err = f.CopyObject(ctx, &sdk.CopyObjectInput{Bucket: box, Key: aws.String("o"), CopySource: aws.String("/box/o")})
		wantCode(t, "a copy onto itself that changes nothing", err, "InvalidRequest")

		// Tags change by themselves.
		tags := &types.Tagging{TagSet: []types.Tag{{Key: aws.String("k"), Value: aws.String("v")}}}
		if _, err := f.PutObjectTagging(ctx, &sdk.PutObjectTaggingInput{Bucket: box, Key: aws.String("copy"), Tagging: tags}); err != nil {
			t.Fatal(err)
		}
		check("copy", "text/x", "blue", 1)
		got, err := f.GetObjectTagging(ctx, &sdk.GetObjectTaggingInput{Bucket: box, Key: aws.String("o")})
		if err != nil || len(got.TagSet) != 2 || *got.TagSet[1].Value != "x y" {
			t.Errorf("%+v, %v", got, err)
		}

		// A change through another door ends the checksum, which would be wrong.
		obj, err := f.node.Stat(ctx, "box", "o")
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := f.node.Write(ctx, obj.Inode.ID, 0, strings.NewReader("J"), replication.WriteOptions{Size: 1}); err != nil {
			t.Fatal(err)
		}
		head, err := f.HeadObject(ctx, &sdk.HeadObjectInput{Bucket: box, Key: aws.String("o"), ChecksumMode: types.ChecksumModeEnabled})
		if err != nil || head.ChecksumSHA256 != nil || !strings.Contains(*head.ETag, "-") || *head.CacheControl != "no-cache" {
			t.Errorf("%+v, %v", head, err)
		}
		if f.get("o") != "Jello" {
			t.Error("the change is not there")
		}
		// Who may write attributes through REST chooses no other headers.
		if err := f.node.SetXattr(ctx, obj.Inode.ID, attrRecord, []byte(`{"headers":{"Set-Cookie":"a=b","Cache-Control":"private"}}`), false, false); err != nil {
			t.Fatal(err)
		}
		if a := f.ask("GET", "/box/o", ""); a.header.Get("Set-Cookie") != "" || a.header.Get("Cache-Control") != "private" {
			t.Errorf("headers from an attribute: %v", a.header)
		}
	})
}

func TestRangesAndConditions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		etag := *f.put("o", "0123456789").ETag
		for _, c := range []struct {
			headers, body, contentRange string
			status                      int
		}{
			{"Range: bytes=2-4", "234", "bytes 2-4/10", 206},
			{"Range: bytes=-3", "789", "bytes 7-9/10", 206},
			{"Range: bytes=8-100", "89", "bytes 8-9/10", 206},
			{"Range: bytes=2-4\nIf-Range: " + etag, "234", "bytes 2-4/10", 206},
			{"Range: bytes=2-4\nIf-Range: \"other\"", "0123456789", "", 200},
			{"Range: bytes=10-", "<Code>InvalidRange</Code>", "", 416},
			{"Range: bytes=4-2", "0123456789", "", 200},
			{"Range: bytes=0-1,3-4", "0123456789", "", 200},
			{"If-Match: " + etag, "0123456789", "", 200},
			{"If-Match: " + strings.Trim(etag, `"`), "0123456789", "", 200},
			{`If-Match: "other"`, "<Code>PreconditionFailed</Code>", "", 412},
			{"If-None-Match: " + etag, "", "", 304},
			{"If-Modified-Since: Sat, 02 Jan 1999 15:04:05 GMT", "0123456789", "", 200},
			{"If-Unmodified-Since: Sat, 02 Jan 1999 15:04:05 GMT", "<Code>PreconditionFailed</Code>", "", 412},
		} {
			a := f.ask("GET", "/box/o", "", strings.Split(c.headers, "\n")...)
			if a.status != c.status || !strings.Contains(a.body, c.body) || a.header.Get("Content-Range") != c.contentRange {
				t.Errorf("%s: %d %s %s", c.headers, a.status, a.header, a.body)
			}
			if a.status == 304 && (a.body != "" || a.header.Get("Etag") != etag || a.header.Get("Last-Modified") == "") {
				t.Errorf("a 304 without its headers: %v", a.header)
			}
		}
		for _, c := range []struct {
			key, header string
			status      int
		}{
			{"o", "If-None-Match: *", 412}, {"o", `If-Match: "other"`, 412}, {"o", `If-Match: ""`, 412}, {"o", "If-Match: ", 412}, {"o", `If-None-Match: "x"`, 501}, {"new", `If-Match: "x"`, 404},
			{"new", "If-None-Match: *", 200}, {"o", "If-Match: " + etag, 200},
		} {
			if a := f.ask("PUT", "/box/"+c.key, "0123456789", c.header); a.status != c.status {
				t.Errorf("PUT %s, %s: %d %s", c.key, c.header, a.status, a.body)
			}
		}
		if a := f.ask("DELETE", "/box/o", "", `If-Match: ""`); a.status != 412 {
			t.Errorf("DELETE with an empty tag: %d %s", a.status, a.body)
		}
		f.want(200, "POST", "/box?delete", "<Delete><Object><Key>o</Key><ETag></ETag></Object></Delete>", "<Code>PreconditionFailed</Code>")
	})
}

func TestDigests(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		for _, c := range []struct {
			header, code string
		}{
			{"Content-MD5: XUFAKrxLKna5cZ2REBfFkg==", ""},
			{"Content-MD5: XUFAKrxLKna5cZ2REBfFkQ==", "BadDigest"},
			{"Content-MD5: nonsense", "InvalidDigest"},
			{"x-amz-checksum-crc32: NhCmhg==", ""},
			{"x-amz-checksum-crc32: NhCmhQ==", "BadDigest"},
			{"x-amz-checksum-crc32: x", "InvalidRequest"},
			{"x-amz-checksum-crc33: NhCmhg==", "InvalidRequest"},
			{"x-amz-server-side-encryption: aws:kms", "NotImplemented"},
			{"x-amz-write-offset-bytes: 5", "NotImplemented"},
			{"x-amz-acl: nonsense", "InvalidArgument"},
			{"x-amz-acl: private", ""},
		} {
			a := f.ask("PUT", "/box/o", "hello", c.header)
			if c.code == "" && a.status != 200 || c.code != "" && !strings.Contains(a.body, "<Code>"+c.code+"</Code>") {
				t.Errorf("%s: %d %s", c.header, a.status, a.body)
			}
			if c.code == "" {
				f.want(204, "DELETE", "/box/o", "")
			} else {
				f.want(404, "GET", "/box/o", "")
			}
		}
	})
}

func TestListings(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		keys := []string{"a", "b/1", "b/2", "c d+e", "z/y/x"}
		for _, k := range keys {
			f.put(k, k)
		}
		var got []string
		p := sdk.NewListObjectsV2Paginator(f.Client, &sdk.ListObjectsV2Input{Bucket: box, MaxKeys: aws.Int32(2)})
		for p.HasMorePages() {
			page, err := p.NextPage(ctx)
			if err != nil {
				t.Fatal(err)
			}
			for _, o := range page.Contents {
				got = append(got, *o.Key)
			}
		}
		if !slices.Equal(got, keys) {
			t.Errorf("%v", got)
		}
		f.want(200, "GET", "/box?delimiter=/&encoding-type=url", "", "<Prefix></Prefix><Marker></Marker><MaxKeys>1000</MaxKeys>", "<IsTruncated>false</IsTruncated>",
			"<Key>a</Key>", "<Key>c%20d%2Be</Key>", "<CommonPrefixes><Prefix>b/</Prefix></CommonPrefixes>", "<CommonPrefixes><Prefix>z/</Prefix></CommonPrefixes>")
		f.want(200, "GET", "/box?max-keys=0", "", "<MaxKeys>0</MaxKeys>", "<IsTruncated>false</IsTruncated>")
		f.want(200, "GET", "/box?versions&prefix=a", "", "<VersionId>null</VersionId><IsLatest>true</IsLatest>")
		f.want(400, "GET", "/box?max-keys=-1", "", "InvalidArgument")
		f.want(400, "GET", "/box?list-type=2&continuation-token=%21", "", "InvalidArgument")
		f.want(404, "GET", "/none", "", "<Code>NoSuchBucket</Code>")

		out, err := f.DeleteObjects(ctx, &sdk.DeleteObjectsInput{Bucket: box, Delete: &types.Delete{Objects: []types.ObjectIdentifier{
			{Key: aws.String("a")}, {Key: aws.String("never was")}, {Key: aws.String("b/1"), VersionId: aws.String("7")}, {Key: aws.String("b/2"), VersionId: aws.String("../7")}}}})
		if err != nil || len(out.Deleted) != 3 || len(out.Errors) != 1 || *out.Errors[0].Code != "InvalidArgument" || f.get("b/1")+f.get("b/2") != "b/1b/2" {
			t.Errorf("%+v, %v", out, err)
		}
	})
}

func TestBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		_, err := f.CreateBucket(ctx, &sdk.CreateBucketInput{Bucket: box})
		wantCode(t, "a bucket of one's own, again", err, "BucketAlreadyOwnedByYou")
		f.want(400, "PUT", "/No", "", "<Code>InvalidBucketName</Code>")
		f.put("o", "x")
		_, err = f.DeleteBucket(ctx, &sdk.DeleteBucketInput{Bucket: box})
		wantCode(t, "a bucket with an object", err, "BucketNotEmpty")
		f.want(200, "PUT", "/open", "")
		open, err := f.node.Bucket(ctx, "open")
		if err != nil {
			t.Fatal(err)
		}
		if err := f.node.Grant(ctx, "guest", open.Root, control.RoleRead); err != nil {
			t.Fatal(err)
		}
		f.want(200, "GET", "/", "", "<Owner><ID>root</ID><DisplayName>root</DisplayName></Owner><Buckets><Bucket><Name>box</Name>", "<Name>open</Name>")
		f.want(200, "GET", "/box?location", "", `<LocationConstraint xmlns="http://s3.amazonaws.com/doc/2006-03-01/"></LocationConstraint>`)
		f.want(200, "GET", "/box?versioning", "", `<VersioningConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"></VersioningConfiguration>`)
		f.want(200, "GET", "/box?acl", "", "<Permission>FULL_CONTROL</Permission>")
		f.want(404, "GET", "/box?cors", "", "<Code>NoSuchCORSConfiguration</Code>")
		f.want(501, "PUT", "/box?website", "", "<Code>NotImplemented</Code>", "PUT bucket website is not implemented")
		f.want(405, "POST", "/", "", "<Code>MethodNotAllowed</Code>")

		// Who may read one bucket sees that one and reads it, and no more.
		guest := f.client("guest")
		list, err := guest.ListBuckets(ctx, &sdk.ListBucketsInput{})
		if err != nil || len(list.Buckets) != 1 || *list.Buckets[0].Name != "open" {
			t.Errorf("%+v, %v", list, err)
		}
		_, err = guest.GetObject(ctx, &sdk.GetObjectInput{Bucket: box, Key: aws.String("o")})
		wantCode(t, "another's object", err, "AccessDenied")
		_, err = guest.PutObject(ctx, &sdk.PutObjectInput{Bucket: aws.String("open"), Key: aws.String("o")})
		wantCode(t, "a write of a reader", err, "AccessDenied")
		f.audit.await(t, `"msg":"refusal","user":"guest","access_key":"guest"`)
		f.audit.await(t, `"msg":"change","user":"root","access_key":"root"`)
		_, err = guest.CopyObject(ctx, &sdk.CopyObjectInput{Bucket: aws.String("open"), Key: aws.String("o"), CopySource: aws.String("box/o")})
		wantCode(t, "a copy of another's object", err, "AccessDenied")
		_, err = f.client("nobody").ListBuckets(ctx, &sdk.ListBucketsInput{})
		wantCode(t, "an unknown key", err, "InvalidAccessKeyId")
		resp, err := f.http.Get("http://" + f.addr + "/open")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != 403 {
			t.Errorf("without credentials: %d", resp.StatusCode)
		}

		// The bucket in the name of the host. Go's resolver may not know names below localhost, so it stands in the header alone.
		req, err := http.NewRequest("GET", "http://"+f.addr+"/o", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = "box.localhost:9000"
		req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
		if err := v4.NewSigner().SignHTTP(ctx, aws.Credentials{AccessKeyID: "root", SecretAccessKey: "root-secret"}, req, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now()); err != nil {
			t.Fatal(err)
		}
		if resp, err = f.http.Do(req); err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if raw, err := io.ReadAll(resp.Body); string(raw) != "x" || err != nil {
			t.Errorf("%q, %v", raw, err)
		}
	})
}

func TestPresignedURLs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		p := sdk.NewPresignClient(f.Client)
		put, err := p.PresignPutObject(t.Context(), &sdk.PutObjectInput{Bucket: box, Key: aws.String("a b")})
		if err != nil {
			t.Fatal(err)
		}
		req, err := http.NewRequest(put.Method, put.URL, strings.NewReader("signed by somebody else"))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := f.http.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != 200 {
			t.Fatalf("PUT: %s", resp.Status)
		}
		get, err := p.PresignGetObject(t.Context(), &sdk.GetObjectInput{Bucket: box, Key: aws.String("a b"), ResponseContentType: aws.String("text/html")})
		if err != nil {
			t.Fatal(err)
		}
		if resp, err = f.http.Get(get.URL); err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		raw, err := io.ReadAll(resp.Body)
		if err != nil || string(raw) != "signed by somebody else" || resp.Header.Get("Content-Type") != "text/html" {
			t.Errorf("%q %v, %v", raw, resp.Header, err)
		}
	})
}

// TestHeadersInTheQuery: JavaScript's SDK presigns a copy so, with the checksum of a body that it does not have.
func TestHeadersInTheQuery(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("a b", "source")
		f.put("to", "target")
		for _, c := range []struct{ query, body, want string }{
			{"x-amz-copy-source=box%2Fa%2520b&x-id=CopyObject", "", "source"},
			{"x-amz-meta-color=blue&x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32", "a body", "a body"},
		} {
			req, err := http.NewRequest("PUT", "http://"+f.addr+"/box/to?X-Amz-Expires=900&"+c.query, strings.NewReader(c.body))
			if err != nil {
				t.Fatal(err)
			}
			target, _, err := v4.NewSigner().PresignHTTP(t.Context(), aws.Credentials{AccessKeyID: "root", SecretAccessKey: "root-secret"}, req, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now())
			if err != nil {
				t.Fatal(err)
			}
			if req.URL, err = url.Parse(target); err != nil {
				t.Fatal(err)
			}
			resp, err := f.http.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			raw, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if resp.StatusCode != 200 || err != nil {
				t.Errorf("%s: %s %s, %v", c.query, resp.Status, raw, err)
			}
			if got := f.get("to"); got != c.want {
				t.Errorf("%s: %q, want %q", c.query, got, c.want)
			}
		}
		if a := f.ask("HEAD", "/box/to", ""); a.header.Get("X-Amz-Meta-Color") != "blue" {
			t.Errorf("%v", a.header)
		}
	})
}

// TestElements: a document of many elements would take far more memory than it has bytes.
func TestElements(t *testing.T) {
	t.Parallel()
	part := "<Part><PartNumber>1</PartNumber><ETag>x</ETag>"
	for _, a := range []string{"CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"} {
		part += "<Checksum" + a + ">x</Checksum" + a + ">"
	}
	var in completion
	if err := decode([]byte("<C>"+strings.Repeat(part+"</Part>", maxParts)+"</C>"), "", &in); err != nil || len(in.Parts) != maxParts || in.Parts[9].SHA256 != "x" {
		t.Errorf("%d parts, %v", len(in.Parts), err)
	}
	for _, many := range []string{strings.Repeat("<Part/>", maxElements), strings.Repeat("<a>", maxElements) + strings.Repeat("</a>", maxElements), "<a" + strings.Repeat(" b=''", maxElements) + "/>"} {
		if err := decode([]byte("<C>"+many+"</C>"), "", &in); err == nil || strings.Contains(err.Error(), "syntax") {
			t.Errorf("%.9s…: %v", many, err)
		}
	}
}

// TestRetriedErrors: SDKs repeat a 503 by themselves, and no 409.
func TestRetriedErrors(t *testing.T) {
	t.Parallel()
	for kind, want := range map[object.Kind]int{object.KindConflict: 503, object.KindUnavailable: 503, object.KindBusy: 409} {
		if _, status := describe(object.Errorf(kind, "no")); status != want {
			t.Errorf("%v: %d, want %d", kind, status, want)
		}
	}
}

// TestExpectOfNothing: a PUT of no bytes that waits for "100 Continue", as boto3 sends it, gets one, and does not hold up the next request of its connection.
func TestExpectOfNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		conn := sim.Dial(t, f.addr)
		if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		in := bufio.NewReader(conn)
		for i := range 3 {
			req, err := http.NewRequest("PUT", "http://"+f.addr+"/box/empty"+fmt.Sprint(i), http.NoBody)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
			if err := v4.NewSigner().SignHTTP(t.Context(), aws.Credentials{AccessKeyID: "root", SecretAccessKey: "root-secret"}, req, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now()); err != nil {
				t.Fatal(err)
			}
			var text bytes.Buffer
			fmt.Fprintf(&text, "PUT %s HTTP/1.1\r\nHost: %s\r\nContent-Length: 0\r\nExpect: 100-continue\r\n", (&url.URL{Path: req.URL.Path}).EscapedPath(), f.addr)
			if err := req.Header.Write(&text); err != nil {
				t.Fatal(err)
			}
			text.WriteString("\r\n")
			if _, err := conn.Write(text.Bytes()); err != nil {
				t.Fatal(err)
			}
			resp, err := http.ReadResponse(in, req)
			if err != nil || resp.StatusCode != http.StatusContinue {
				t.Fatalf("request %d is not to go on: %+v, %v", i, resp, err)
			}
			resp, err = http.ReadResponse(in, req)
			if err != nil || resp.StatusCode != 200 || resp.Close {
				t.Fatalf("request %d: %+v, %v", i, resp, err)
			}
		}
	})
}

// TestAskedAmiss: what a request says beside its operation is done or refused, and never passed over.
func TestAskedAmiss(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		f.put("o", "whole")
		f.want(400, "PUT", "/box/o?partNumber=2", "a part", "without uploadId")
		if got := f.get("o"); got != "whole" {
			t.Errorf("%q", got)
		}
		f.want(400, "GET", "/box/none?partNumber=0", "", "<Code>InvalidArgument</Code>")
		if _, err := f.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: aws.String("m"), Metadata: map[string]string{"empty": "", "full": "x"}}); err != nil {
			t.Fatal(err)
		}
		if h := f.ask("HEAD", "/box/m", "").header; len(h["X-Amz-Meta-Empty"]) != 1 || h.Get("X-Amz-Meta-Full") != "x" {
			t.Errorf("%v", h)
		}

		for _, tags := range []string{"a=b", "c=d", ""} { // the marker of a directory is there already
			if _, err := f.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: aws.String("dir/"), Tagging: &tags}); err != nil {
				t.Fatal(err)
			}
			got, err := f.GetObjectTagging(ctx, &sdk.GetObjectTaggingInput{Bucket: box, Key: aws.String("dir/")})
			if err != nil || len(got.TagSet) != len(tags)/3 || tags != "" && *got.TagSet[0].Key != tags[:1] {
				t.Errorf("a directory put with the tags %q: %+v, %v", tags, got, err)
			}
		}

		up, err := f.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: aws.String("up")})
		if err != nil {
			t.Fatal(err)
		}
		abort := sdk.AbortMultipartUploadInput{Bucket: box, Key: aws.String("up"), UploadId: up.UploadId, IfMatchInitiatedTime: aws.Time(time.Unix(0, 0))}
		_, err = f.AbortMultipartUpload(ctx, &abort)
		wantCode(t, "the end of an upload that began at another time", err, "PreconditionFailed")
		list, err := f.ListMultipartUploads(ctx, &sdk.ListMultipartUploadsInput{Bucket: box})
		if err != nil || len(list.Uploads) != 1 {
			t.Fatalf("%+v, %v", list, err)
		}
		abort.IfMatchInitiatedTime = list.Uploads[0].Initiated
		_, err = f.AbortMultipartUpload(ctx, &abort)
		wantCode(t, "its end", err, "")

		tags := []types.Tag{{Key: aws.String("a"), Value: aws.String("b")}}
		_, err = f.CreateBucket(ctx, &sdk.CreateBucketInput{Bucket: aws.String("tagged"), CreateBucketConfiguration: &types.CreateBucketConfiguration{Tags: tags}})
		wantCode(t, "a bucket with tags", err, "")
		if got, err := f.GetBucketTagging(ctx, &sdk.GetBucketTaggingInput{Bucket: aws.String("tagged")}); err != nil || len(got.TagSet) != 1 || *got.TagSet[0].Value != "b" {
			t.Errorf("%+v, %v", got, err)
		}
		_, err = f.CreateBucket(ctx, &sdk.CreateBucketInput{Bucket: aws.String("twice"), CreateBucketConfiguration: &types.CreateBucketConfiguration{Tags: append(tags, tags...)}})
		wantCode(t, "one with a tag twice", err, "InvalidTag")
	})
}

// TestAlgorithms: a checksum of each kind is verified, kept, and told with the object; the values are those of their makers' examples.
func TestAlgorithms(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		for algorithm, sum := range map[string]string{ // of nothing, in hex
			"MD5": "d41d8cd98f00b204e9800998ecf8427e", "SHA1": "da39a3ee5e6b4b0d3255bfef95601890afd80709", "CRC64NVME": "0000000000000000",
			"XXHASH64": "ef46db3751d8e999", "XXHASH3": "2d06800538d394c2", "XXHASH128": "99aa06d3014798d86001c324468d497f",
			"SHA512": "cf83e1357eefb8bdf1542850d66d8007d620e4050b5715dc83f4a921d36ce9ce47d0d13c5d85f2b0ff8318d2877eec2f63b931bd47417a81a538327af927da3e",
		} {
			if got := hex.EncodeToString(newSum(algorithm).Sum(nil)); got != sum {
				t.Errorf("%s of nothing: %s, want %s", algorithm, got, sum)
			}
			h := newSum(algorithm)
			h.Write([]byte("hello"))
			right, header := base64.StdEncoding.EncodeToString(h.Sum(nil)), "X-Amz-Checksum-"+algorithm
			if a := f.ask("PUT", "/box/"+algorithm, "hello", header+": "+right); a.status != 200 || a.header.Get(header) != right {
				t.Errorf("%s: %d %v %s", algorithm, a.status, a.header, a.body)
			}
			if a := f.ask("PUT", "/box/"+algorithm, "hullo", header+": "+right); a.status != 400 || !strings.Contains(a.body, "BadDigest") {
				t.Errorf("a wrong %s: %d %s", algorithm, a.status, a.body)
			}
			if a := f.ask("HEAD", "/box/"+algorithm, "", "X-Amz-Checksum-Mode: ENABLED"); a.header.Get(header) != right {
				t.Errorf("%s is not told: %v", algorithm, a.header)
			}
		}
	})
}

// TestDeletionOnWhatWasJudged: what comes to a key between the look at its size or time and its deletion is not deleted unjudged.
func TestDeletionOnWhatWasJudged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		for _, versioned := range []bool{false, true} {
			if versioned {
				f.versioned(types.BucketVersioningStatusEnabled)
			}
			f.put("o", "12")
			const at = "as it is"
			for _, c := range []struct{ key, size, modified string }{{"o", "2", ""}, {"o", "", at}, {"o", "2", at}, {"none", "99", ""}, {"none", "", at}} {
				if c.modified == at { // each round puts the object anew
					c.modified = f.want(200, "HEAD", "/box/o", "").header.Get("Last-Modified")
				}
				x, cond := &call{node: f.node, ctx: t.Context(), bucket: "box", key: c.key}, replication.Conditions{}
				if err := (objectCall{x}).onlyIf(x.key, c.size, c.modified, &cond); err != nil {
					t.Fatalf("%+v: %v", c, err)
				}
				f.put(c.key, "12") // the tag is the same
				if _, err := (objectCall{x}).remove(c.key, "", cond); !object.IsKind(err, object.KindPrecondition) {
					t.Errorf("%+v: %v", c, err)
				}
				if got := f.get(c.key); got != "12" {
					t.Errorf("%+v: %q", c, got)
				}
				if c.key == "none" {
					f.drop("none", "")
				}
			}
			_, err := f.DeleteObject(t.Context(), &sdk.DeleteObjectInput{Bucket: box, Key: aws.String("o"), IfMatchSize: aws.Int64(3)})
			wantCode(t, "another size", err, "PreconditionFailed")
			for range 2 { // the second time it is gone
				if _, err := f.DeleteObject(t.Context(), &sdk.DeleteObjectInput{Bucket: box, Key: aws.String("o"), IfMatchSize: aws.Int64(2)}); err != nil {
					t.Error(err)
				}
			}
		}
	})
}
