package s3

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

// unsigned sends a request without credentials. Headers are "Name: value".
func (f *fixture) unsigned(method, target, body string, headers ...string) answered {
	f.t.Helper()
	req, err := http.NewRequest(method, "http://"+f.addr+target, strings.NewReader(body))
	if err != nil {
		f.t.Fatal(err)
	}
	return f.send(req, headers)
}

func TestCORS(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		f.put("o", "hello")
		forbidden := f.unsigned("OPTIONS", "/box/o", "", "Origin: https://a.example", "Access-Control-Request-Method: GET")
		if forbidden.status != 403 || !strings.Contains(forbidden.body, "CORS is not enabled") {
			t.Errorf("without a configuration: %d %s", forbidden.status, forbidden.body)
		}
		rules := []types.CORSRule{
			{AllowedOrigins: []string{"https://*.example"}, AllowedMethods: []string{"GET", "PUT"}, AllowedHeaders: []string{"Content-*", "X-Amz-Date"}, ExposeHeaders: []string{"ETag"}, MaxAgeSeconds: aws.Int32(600)},
			{AllowedOrigins: []string{"*"}, AllowedMethods: []string{"HEAD"}, ID: aws.String("all")},
		}
		if _, err := f.PutBucketCors(ctx, &sdk.PutBucketCorsInput{Bucket: box, CORSConfiguration: &types.CORSConfiguration{CORSRules: rules}}); err != nil {
			t.Fatal(err)
		}
		got, err := f.GetBucketCors(ctx, &sdk.GetBucketCorsInput{Bucket: box})
		if err != nil || len(got.CORSRules) != 2 || *got.CORSRules[0].MaxAgeSeconds != 600 || got.CORSRules[1].MaxAgeSeconds != nil || *got.CORSRules[1].ID != "all" || got.CORSRules[0].AllowedHeaders[0] != "Content-*" {
			t.Errorf("%+v, %v", got, err)
		}

		for _, c := range []struct {
			origin, method, headers string
			status                  int
			allowed                 string // Allow-Origin, -Methods, -Headers, -Credentials and Max-Age
		}{
			{"https://a.example", "PUT", "content-type, X-Amz-Date", 200, "https://a.example|GET, PUT|content-type, x-amz-date|true|600"},
			{"https://a.example", "GET", "", 200, "https://a.example|GET, PUT||true|600"},
			{"https://a.example", "PUT", "authorization", 403, "||||"},
			{"https://a.example", "DELETE", "", 403, "||||"},
			{"http://a.example", "GET", "", 403, "||||"},
			{"http://anywhere", "HEAD", "", 200, "*|HEAD|||"},
			{"", "GET", "", 400, "||||"},
			{"http://anywhere", "", "", 400, "||||"},
		} {
			a := f.unsigned("OPTIONS", "/box/o?uploadId=x&partNumber=1", "", "Origin: "+c.origin, "Access-Control-Request-Method: "+c.method, "Access-Control-Request-Headers: "+c.headers)
			h := a.header
			allowed := strings.Join([]string{h.Get("Access-Control-Allow-Origin"), h.Get("Access-Control-Allow-Methods"), h.Get("Access-Control-Allow-Headers"),
				h.Get("Access-Control-Allow-Credentials"), h.Get("Access-Control-Max-Age")}, "|")
			if a.status != c.status || allowed != c.allowed || !strings.Contains(h.Get("Vary"), "Origin") {
				t.Errorf("%s %s %s: %d %s, want %d %s (%v)", c.origin, c.method, c.headers, a.status, allowed, c.status, c.allowed, h)
			}
		}

		// Answers themselves, errors as well.
		for target, status := range map[string]int{"/box/o": 200, "/box/none": 404} {
			a := f.ask("GET", target, "", "Origin: https://a.example")
			if a.status != status || a.header.Get("Access-Control-Allow-Origin") != "https://a.example" || a.header.Get("Access-Control-Expose-Headers") != "ETag" || a.header.Get("Vary") != "Origin" {
				t.Errorf("%s: %d %v", target, a.status, a.header)
			}
		}
		if a := f.unsigned("GET", "/box/o", "", "Origin: https://a.example"); a.status != 403 || a.header.Get("Access-Control-Allow-Origin") == "" {
			t.Errorf("a refusal: %d %v", a.status, a.header)
		}
		for _, origin := range []string{"http://a.example", ""} {
			if a := f.ask("GET", "/box/o", "", "Origin: "+origin); a.status != 200 || a.header.Get("Access-Control-Allow-Origin") != "" || a.header.Get("Vary") != "Origin" {
				t.Errorf("from %q: %d %v", origin, a.status, a.header)
			}
		}

		if _, err := f.DeleteBucketCors(ctx, &sdk.DeleteBucketCorsInput{Bucket: box}); err != nil {
			t.Error(err)
		}
		_, err = f.GetBucketCors(ctx, &sdk.GetBucketCorsInput{Bucket: box})
		wantCode(t, "after the deletion", err, "NoSuchCORSConfiguration")
		f.want(204, "DELETE", "/box?cors", "")
		f.want(404, "PUT", "/nowhere?cors", corsXML("<AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin>"), "NoSuchBucket")
	})
}

// TestPreflightsAreCounted: they have the limit of all requests without credentials.
func TestPreflightsAreCounted(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, func(o *server.Options) { o.Rates = auth.NewRates(2) })
		for i, want := range []int{403, 403, 503} {
			if a := f.unsigned("OPTIONS", "/box/o", "", "Origin: https://a.example", "Access-Control-Request-Method: GET"); a.status != want {
				t.Errorf("preflight %d: %d, want %d", i, a.status, want)
			}
		}
	})
}

func corsXML(rule string) string {
	return "<CORSConfiguration><CORSRule>" + rule + "</CORSRule></CORSConfiguration>"
}

func TestWrongCORS(t *testing.T) {
	t.Parallel()
	const good = "<AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin>"
	for doc, want := range map[string]string{
		corsXML(good): "",
		corsXML(good + "<AllowedHeader>*</AllowedHeader>"):       "",
		corsXML("<AllowedMethod>GET</AllowedMethod>"):            "needs an AllowedOrigin",
		corsXML(good + "<AllowedMethod>PATCH</AllowedMethod>"):   "method is PATCH",
		corsXML(good + "<AllowedOrigin>*.*</AllowedOrigin>"):     "more than one wildcard",
		corsXML(good + "<AllowedHeader>x**</AllowedHeader>"):     "more than one wildcard",
		corsXML(good + "<ExposeHeader>*</ExposeHeader>"):         "contains invalid character",
		corsXML(good + "<ExposeHeader>a\r\nb: c</ExposeHeader>"): "contains invalid character",
		corsXML(good + "<MaxAgeSeconds>long</MaxAgeSeconds>"):    "MaxAgeSeconds: expected a whole number",
		corsXML(good + "<AllowPrivate/>"):                        `"AllowPrivate" is not implemented`,
		"<CORSConfiguration/>":                                   "0 rules",
		"<Tagging/>":                                             "not a CORSConfiguration",
		"":                                                       "no XML element",
		"<CORSConfiguration>" + strings.Repeat("<CORSRule>"+good+"</CORSRule>", maxCORSRules+1) + "</CORSConfiguration>": "101 rules",
	} {
		if _, err := checkCORS([]byte(doc)); fmt.Sprint(err) == "<nil>" != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s: %v, want %s", doc, err, want)
		}
	}
}

// FuzzCORS: what is taken stays the same when it is read again, and never allows what no origin in it fits.
func FuzzCORS(f *testing.F) {
	f.Add([]byte(corsXML("<AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://*.example</AllowedOrigin><MaxAgeSeconds>5</MaxAgeSeconds>")), "https://a.example")
	f.Fuzz(func(t *testing.T, raw []byte, origin string) {
		kept, err := checkCORS(raw)
		if err != nil {
			return
		}
		again, err := checkCORS(kept)
		if err != nil || string(again) != string(kept) {
			t.Fatalf("%s became %s: %v", kept, again, err)
		}
		c, err := parseCORS(kept)
		if err != nil {
			t.Fatal(err)
		}
		if r, by := c.ruleFor(origin, "GET", nil); r != nil && by != origin && !strings.Contains(by, "*") {
			t.Fatalf("%q was allowed by %q", origin, by)
		}
	})
}
