package sigv4

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"pgregory.net/rapid"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	keyID  = "AKIAIOSFODNN7EXAMPLE"
	secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"
)

var (
	credentials = aws.Credentials{AccessKeyID: keyID, SecretAccessKey: secret}
	today       = time.Date(2013, 5, 24, 0, 0, 0, 0, time.UTC)
)

func verifierAt(now time.Time) *Verifier {
	return &Verifier{Now: func() time.Time { return now }, Secret: func(_ context.Context, id string) (string, error) {
		if id != keyID {
			return "", object.Errorf(object.KindPermission, "no such key")
		}
		return secret, nil
	}}
}

func sdkSigner() *v4.Signer {
	return v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
}

// received is what a server sees of a request that a client made.
func received(t rapid.TB, method, target string, h http.Header) *http.Request {
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest(method, u.RequestURI(), http.NoBody)
	r.Host, r.Header = u.Host, h.Clone()
	return r
}

func codeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// signedBySDK makes a request with the SDK's signer, as the SDK's S3 client does.
func signedBySDK(t rapid.TB, method, target, payload string, h http.Header) *http.Request {
	r, err := http.NewRequest(method, target, nil)
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(r.Header, h)
	r.Header.Set("X-Amz-Content-Sha256", payload)
	if err := sdkSigner().SignHTTP(context.Background(), credentials, r, payload, "s3", "eu-central-1", today); err != nil {
		t.Fatal(err)
	}
	return received(t, method, r.URL.String(), r.Header)
}

// TestAgainstTheSDK signs arbitrary requests with the SDK; each is taken, and refused once anything of it changed.
func TestAgainstTheSDK(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		target := url.URL{Scheme: "http", Host: "127.0.0.1:9000", Path: "/bucket/" + rapid.String().Draw(t, "key")}
		target.RawPath = escape(target.Path, true)
		q := url.Values{}
		for range rapid.IntRange(0, 4).Draw(t, "parameters") {
			q.Add(rapid.StringN(1, 8, -1).Draw(t, "name"), rapid.String().Draw(t, "value"))
		}
		target.RawQuery = q.Encode()
		h := http.Header{"X-Amz-Meta-Note": {rapid.StringMatching(`[ -~]{0,20}`).Draw(t, "meta")}, "Content-Type": {"text/plain"}, "User-Agent": {"x"}}
		r := signedBySDK(t, "PUT", target.String(), UnsignedPayload, h)
		s, err := verifierAt(today).Verify(r)
		if err != nil {
			t.Fatalf("%s: %v", target.String(), err)
		}
		if s.AccessKey != keyID || s.Presigned || s.Payload != UnsignedPayload {
			t.Fatalf("%+v", s)
		}
		for name, change := range map[string]func(r *http.Request){
			"method": func(r *http.Request) { r.Method = "GET" },
			"path":   func(r *http.Request) { r.URL.Path += "x"; r.URL.RawPath = "" },
			"query":  func(r *http.Request) { r.URL.RawQuery += "&uploads" },
			"host":   func(r *http.Request) { r.Host = "elsewhere" },
			"header": func(r *http.Request) { r.Header.Set("Content-Type", "text/html") },
			"body":   func(r *http.Request) { r.Header.Set("X-Amz-Content-Sha256", emptyHash) },
		} {
			forged := r.Clone(context.Background())
			change(forged)
			if _, err := verifierAt(today).Verify(forged); codeOf(err) != Mismatch {
				t.Fatalf("another %s: %v", name, err)
			}
		}
	})
}

func TestPresigned(t *testing.T) {
	r, err := http.NewRequest("GET", "https://example.com/b/a%20key?X-Amz-Expires=600&response-content-type=text%2Fplain", nil)
	if err != nil {
		t.Fatal(err)
	}
	signed, _, err := sdkSigner().PresignHTTP(context.Background(), credentials, r, UnsignedPayload, "s3", "us-east-1", today)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		at     time.Duration
		change func(string) string
		code   Code
	}{
		{"good", 599 * time.Second, nil, ""},
		{"clock behind", -14 * time.Minute, nil, ""},
		{"not yet", -16 * time.Minute, nil, AccessDenied},
		{"expired", 601 * time.Second, nil, AccessDenied},
		{"longer", 700 * time.Second, func(s string) string { return strings.Replace(s, "Expires=600", "Expires=6000", 1) }, Mismatch},
		{"too long", 0, func(s string) string { return strings.Replace(s, "Expires=600", "Expires=604801", 1) }, QueryMalformed},
		{"twice", 0, func(s string) string { return s + "&X-Amz-Expires=600" }, QueryMalformed},
		{"another key", 0, func(s string) string { return strings.Replace(s, "a%20key", "b%20key", 1) }, Mismatch},
		{"cut", 0, func(s string) string { return s[:len(s)-1] }, QueryMalformed},
	} {
		target := signed
		if c.change != nil {
			target = c.change(signed)
		}
		s, err := verifierAt(today.Add(c.at)).Verify(received(t, "GET", target, http.Header{}))
		if codeOf(err) != c.code || (err == nil) != (c.code == "") || err == nil && !s.Presigned {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(r *http.Request)
		code   Code
	}{
		{"none", func(r *http.Request) { r.Header.Del("Authorization") }, AccessDenied},
		{"old signature", func(r *http.Request) { r.Header.Set("Authorization", "AWS key:sig") }, InvalidRequest},
		{"no date", func(r *http.Request) { r.Header.Del("X-Amz-Date") }, AccessDenied},
		{"added header", func(r *http.Request) { r.Header.Set("X-Amz-Acl", "public-read") }, AccessDenied},
		{"unknown payload", func(r *http.Request) { r.Header.Set("X-Amz-Content-Sha256", "STREAMING-WHATEVER") }, InvalidArgument},
		{"no payload", func(r *http.Request) { r.Header.Del("X-Amz-Content-Sha256") }, InvalidRequest},
		{"unknown key", replaced("Credential=AKIA", "Credential=BKIA"), UnknownKey},
		{"another service", replaced("/s3/", "/ec2/"), HeaderMalformed},
		{"another region", replaced("/eu-central-1/", "/eu-central-2/"), Mismatch},
		{"another day", replaced("/20130524/", "/20130525/"), HeaderMalformed},
		{"no credential", replaced("Credential", "Credentials"), HeaderMalformed},
		{"cut", func(r *http.Request) { r.Header["Authorization"][0] = r.Header["Authorization"][0][:150] }, HeaderMalformed},
		{"host unsigned", replaced("host;", ""), HeaderMalformed},
		{"broken query", func(r *http.Request) { r.URL.RawQuery = "a=%zz" }, InvalidURI},
	} {
		r := signedBySDK(t, "GET", "http://h/b/k", emptyHash, nil)
		c.change(r)
		if _, err := verifierAt(today).Verify(r); codeOf(err) != c.code {
			t.Errorf("%s: %q, want %q: %v", c.name, codeOf(err), c.code, err)
		}
	}
	for _, off := range []time.Duration{-16 * time.Minute, 16 * time.Minute} {
		if _, err := verifierAt(today.Add(off)).Verify(signedBySDK(t, "GET", "http://h/", emptyHash, nil)); codeOf(err) != Skewed {
			t.Errorf("%v off: %v", off, err)
		}
	}
	v := verifierAt(today)
	v.Secret = func(context.Context, string) (string, error) {
		return "", object.Errorf(object.KindUnavailable, "no quorum")
	}
	if _, err := v.Verify(signedBySDK(t, "GET", "http://h/", emptyHash, nil)); !object.IsKind(err, object.KindUnavailable) {
		t.Errorf("keys that cannot be read: %v", err)
	}
}

func replaced(old, with string) func(r *http.Request) {
	return func(r *http.Request) {
		r.Header["Authorization"][0] = strings.Replace(r.Header["Authorization"][0], old, with, 1)
	}
}

// TestZeroLength is what s3cmd and the Java SDK sign, and the SDK's signer never does.
func TestZeroLength(t *testing.T) {
	r := received(t, "PUT", "http://h/b/k", http.Header{"X-Amz-Date": {today.Format(timeFormat)}, "X-Amz-Content-Sha256": {emptyHash}})
	r.ContentLength = 0
	headers := "content-length;host;x-amz-content-sha256;x-amz-date"
	c := claim{date: "20130524", region: "us-east-1", service: "s3", scope: "20130524/us-east-1/s3/aws4_request", at: today}
	s := newSigner(secret, c, nil)
	want := s.sign(algorithm, hashOf("PUT\n/b/k\n\ncontent-length:0\nhost:h\nx-amz-content-sha256:"+emptyHash+"\nx-amz-date:20130524T000000Z\n\n"+headers+"\n"+emptyHash))
	r.Header.Set("Authorization", algorithm+" Credential="+keyID+"/"+c.scope+",SignedHeaders="+headers+",Signature="+want)
	if _, err := verifierAt(today).Verify(r); err != nil {
		t.Error(err)
	}
}

func FuzzAuthorization(f *testing.F) {
	f.Add("AWS4-HMAC-SHA256 Credential=" + keyID + "/20130524/us-east-1/s3/aws4_request,SignedHeaders=host,Signature=" + emptyHash)
	f.Add("AWS4-HMAC-SHA256 Credential=a/b/c,=,")
	f.Fuzz(func(t *testing.T, header string) {
		c, err := parseAuthorization(header, "s3")
		if err != nil {
			if codeOf(err) == "" {
				t.Fatalf("an error without a code: %v", err)
			}
			return
		}
		if c.accessKey == "" || c.service != "s3" || len(c.signature) != 64 {
			t.Fatalf("%q gave %+v", header, c)
		}
	})
}
