package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestRequestIsHonoredWholeOrRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		const a, b = "/objects/assets/a", "/objects/assets/b"
		f.want(201, "PUT", a, "first")
		content := "/fs/inodes/" + f.want(200, "HEAD", a, "").header.Get(api.HeaderInode) + "/content"
		f.want(201, "PUT", b, "second")
		for _, tc := range []struct {
			status                       int
			method, target, body, header string
			cause                        string
		}{
			{400, "POST", a + "?rename", `{"key":"c","Key":"b"}`, "", "twice"},
			{400, "POST", a + "?rename", `{"key":{"base64":"Yw==","Base64":"Yg=="}}`, "", "twice"},
			{400, "POST", a + "?rename", `{"key":"b","noreplace":true}`, "", "noreplace"},
			{400, "POST", a + "?rename", `{"key":"\udcff"}`, "", "surrogate"},
			{400, "POST", a + "?rename", `{"key":"b","source_match":["other"]}`, "", "source_match"},
			{400, "POST", a + "?link", `{"key":"c","exchange":true}`, "", "exchange"},
			{400, "POST", a + "?copy", `{"key":"b","replace":true,"meta":{"x":"y","X":"z"}}`, "", "twice"},
			{412, "POST", a + "?copy", `{"key":"b","no_replace":true}`, "", ""},
			{400, "POST", a + "?rename", `{"key":"b"}`, "Content-MD5: AAAAAAAAAAAAAAAAAAAAAA==", "MD5"},
			{400, "PATCH", a + "?attributes", `{"meta":{"x":"y","X":"z"}}`, "", "twice"},
			{400, "PATCH", "/buckets/assets", `{"quota":{"bytes":1,"Bytes":0}}`, "", "twice"},
			{400, "PATCH", "/buckets/assets", `{"lifecycle":[{"prefix":"log/","Prefix":"","days":1}]}`, "", "twice"},
			{400, "PUT", a, "x", `Bucketdb-Node: {"etag":"1","ETag":"2"}`, "twice"},
			{400, "GET", "/buckets/assets/objects?prefx=log/", "", "", "prefx"},
			{400, "GET", "/buckets/assets/objects?prefix=a&prefix=b", "", "", "2 times"},
			{400, "DELETE", "/buckets/assets?dry-run", "", "", "dry-run"},
			{400, "PUT", content + "?offset=0&truncate=false", "x", "", "flag"},
			{400, "POST", a + "?rename=0", `{"key":"b"}`, "", "flag"},
			{400, "PATCH", a + "?truncate=0", "lost", "", "body"},
			{501, "POST", a, "", "X-HTTP-Method-Override: GET", "Override"},
			{501, "PUT", a, "", "x-amz-copy-source: assets/b", "Copy-Source"},
			{501, "PUT", a, "x", "x-amz-server-side-encryption: AES256", "S3"},
			{501, "PUT", a, "x", "Range: bytes=0-0", "Range"},
			{501, "PUT", a, "x", "Bucketdb-Meta-Color: red", "Bucketdb-Meta-Color"},
			{501, "PUT", a, "x", "Bucketdb-Seq: 1", "Session"},
			{501, "DELETE", a, "", "Content-Range: bytes 0-0/*", "Content-Range"},
			{501, "PATCH", a + "?append", "x", "X-Bucketdb-Meta-Color: red", "attributes"},
			{501, "POST", a + "?copy", `{"key":"b"}`, "Bucketdb-Mode: 600", "attributes"},
			{501, "GET", a + "?attributes", "", `If-Match: "other"`, "If-Match"},
			{200, "GET", "/buckets?_=123", "", "X-Amzn-Trace-Id: Root=1", ""},
			{200, "GET", a + "?_=123", "", "", "first"},
			{200, "GET", "/healthz?probe=lb", "", "", ""},
			{404, "GET", "/prefix" + a, "", "", `"kind":"NotSupported"`},
		} {
			var headers []string
			if tc.header != "" {
				headers = append(headers, tc.header)
			}
			if got := f.ask(tc.method, tc.target, tc.body, headers...); got.status != tc.status || !strings.Contains(got.body, tc.cause) {
				t.Errorf("%s %s %s %s: %d %s; want %d with %q", tc.method, tc.target, tc.header, tc.body, got.status, got.body, tc.status, tc.cause)
			}
		}
		f.want(400, "PUT", a, "x", "Bucketdb-Mode: 644", "Bucketdb-Mode: 600")
		if got := f.want(200, "GET", a, "").body + " " + f.want(200, "GET", b, "").body; got != "first second" {
			t.Errorf("refused requests changed the objects to %q", got)
		}
	})
}

func TestCopyWithoutReplaceKeepsTheSourcesMetadata(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		f.want(201, "PUT", "/objects/assets/a", "x", "Content-Type: text/source", api.HeaderMeta+"From: source")
		to := api.Target{Key: "b", ContentType: "text/target", Meta: map[string]string{"from": "target"}}
		got, err := f.client.Copy(t.Context(), "assets", "a", to, api.Conditions{})
		if err != nil || got.ContentType != "text/source" || got.Meta["from"] != "source" {
			t.Errorf("%+v, %v", got, err)
		}
	})
}

// Each name of user metadata is a header line, and net/http accepts only 500 by default.
func TestRequestMayHaveThousandsOfHeaders(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		headers := make([]string, maxHeaders+1)
		for i := range headers {
			headers[i] = fmt.Sprint(api.HeaderMeta, i, ": x")
		}
		const allowed = maxHeaders - 10 // the client adds its own
		f.want(201, "PUT", "/objects/assets/a", "", headers[:allowed]...)
		stored := f.want(200, "HEAD", "/objects/assets/a", "").header
		if last := fmt.Sprint(api.HeaderMeta, allowed-1); stored.Get(last) != "x" {
			t.Errorf("the object lacks %s", last)
		}
		refusal := f.want(400, "PUT", "/objects/assets/a", "", headers...).body
		if !strings.Contains(refusal, "up to 4096 are allowed") {
			t.Errorf("the refusal does not name the limit: %s", refusal)
		}
	})
}
