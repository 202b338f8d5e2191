package sigv4

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestVersion2: what boto3 and Amazon's documentation made is taken, and refused once anything of it changed, or was added.
func TestVersion2(t *testing.T) {
	v := &Verifier{Now: func() time.Time { return time.Unix(1797976000, 0) }, Secret: func(context.Context, string) (string, error) { return "s", nil }}
	const get = "http://127.0.0.1:9/b/a%20b%2B%C3%BC/c?response-content-type=text%2Fx&AWSAccessKeyId=k&Signature=DpaFN8Qz%2FHmhCKd1TJLLVsin%2FsI%3D&Expires=1797976328"
	const put = "http://127.0.0.1:9/b/a?AWSAccessKeyId=k&Signature=E%2B%2F7XH1S%2F5qIFzXMLP%2FscvHGQvM%3D&content-type=x%2Fy&x-amz-meta-m=v%20w&x-amz-acl=private&Expires=1797976328"
	const part = "http://127.0.0.1:9/b/a?uploadId=u&partNumber=1&AWSAccessKeyId=k&Signature=FwMhRDqjLvfLFTEtyVeNtqUL7Ts%3D&Expires=1797976328"
	const other = "http://127.0.0.1:9/b?list-type=2&prefix=a&encoding-type=url&AWSAccessKeyId=k&Signature=pLqdvgf9kAYOeQONy7ZhB0Jrx%2Bw%3D&Expires=1797976328"
	for _, c := range []struct {
		name, method, target string
		header               http.Header
		code                 Code
	}{
		{"get", "GET", get, nil, ""},
		{"put", "PUT", put, nil, ""},
		{"put, with the headers", "PUT", put, http.Header{"Content-Type": {"x/y"}, "X-Amz-Acl": {"private"}}, ""},
		{"part", "PUT", part, nil, ""},
		{"another method", "DELETE", get, nil, Mismatch},
		{"another key", "GET", strings.Replace(get, "/c?", "/d?", 1), nil, Mismatch},
		{"another type", "GET", strings.Replace(get, "text%2Fx", "text%2Fhtml", 1), nil, Mismatch},
		{"later", "GET", strings.Replace(get, "Expires=1797976328", "Expires=1797976329", 1), nil, Mismatch},
		{"much later", "GET", strings.Replace(get, "Expires=1797976328", "Expires=2797976328", 1), nil, AccessDenied},
		{"expired", "GET", strings.Replace(get, "Expires=1797976328", "Expires=1797970000", 1), nil, AccessDenied},
		{"a subresource more", "GET", get + "&acl", nil, Mismatch},
		{"another header", "PUT", put, http.Header{"X-Amz-Acl": {"public-read"}}, Mismatch},
		{"a header more", "PUT", put, http.Header{"X-Amz-Tagging": {"a=b"}}, Mismatch},
		{"a copy", "PUT", put + "&x-amz-copy-source=b%2Fsecret", nil, AccessDenied},
		{"two headers in one", "PUT", strings.Replace(put, "x-amz-acl=private&x", "x", 1) + "&x-amz-a=%0Ab", nil, AccessDenied},
		{"a header in the name of another", "PUT", strings.Replace(put, "x-amz-meta-m=v%20w&x-amz-acl=private", "X-Amz-Acl%3Aprivate%0Ax-amz-meta-m=v%20w", 1), nil, AccessDenied},
		{"what is not signed", "GET", other, nil, AccessDenied},
		{"no time", "GET", strings.Replace(get, "&Expires=1797976328", "", 1), nil, AccessDenied},
		{"signed twice", "GET", get, http.Header{"Authorization": {"AWS k:s"}}, InvalidRequest},
	} {
		if c.header == nil {
			c.header = http.Header{}
		}
		r := received(t, c.method, c.target, c.header)
		s, err := v.Verify(r)
		if codeOf(err) != c.code || (err == nil) != (c.code == "") {
			t.Errorf("%s: %q, want %q: %v", c.name, codeOf(err), c.code, err)
		}
		if err == nil && (s.AccessKey != "k" || !s.Presigned || s.Payload != UnsignedPayload || c.target == put && r.Header.Get("X-Amz-Meta-M") != "v w") {
			t.Errorf("%s: %+v %v", c.name, s, r.Header)
		}
	}
	if _, err := (&Verifier{Service: "bucketdb", Now: v.Now, Secret: v.Secret}).Verify(received(t, "GET", get, http.Header{})); codeOf(err) != InvalidRequest {
		t.Errorf("at another service: %v", err)
	}

	documented := verifierAt(time.Unix(1175139000, 0))
	documented.Path = func(r *http.Request) string { return "/johnsmith" + r.URL.EscapedPath() }
	const puppy = "http://johnsmith.s3.amazonaws.com/photos/puppy.jpg?AWSAccessKeyId=" + keyID + "&Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D&Expires=1175139620"
	if _, err := documented.Verify(received(t, "GET", puppy, http.Header{})); err != nil {
		t.Error(err)
	}
}
