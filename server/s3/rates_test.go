package s3

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

// Anonymous clients together have the default limits.
func TestUserRatesSlowS3Down(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("k", strings.Repeat("x", 110_000))
		f.rule(`"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/*"`)
		rates := control.Limits{control.LimitRequests: 1, control.LimitBytes: 10_000}
		if err := f.node.SetLimits(t.Context(), control.SetLimits{User: "*", Set: rates}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		start := time.Now()
		if a := f.unsigned("GET", "/box/k", ""); len(a.body) != 110_000 || time.Since(start).Round(time.Second) != 10*time.Second {
			t.Errorf("%d bytes took %v", len(a.body), time.Since(start))
		}
		f.unsigned("HEAD", "/box/k", "")
		if a := f.unsigned("GET", "/box/k", ""); a.status != 503 || !strings.Contains(a.body, "<Code>SlowDown</Code>") {
			t.Errorf("the second request of a second: %d %.200s", a.status, a.body)
		}
		page := httptest.NewRecorder()
		promhttp.HandlerFor(f.s.Metrics().(prometheus.Gatherer), promhttp.HandlerOpts{}).ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
		if want := `route="GetObject",status="4xx"} 1`; !strings.Contains(page.Body.String(), want) {
			t.Errorf("the refusal counts as the node's failure: the metrics lack %s", want)
		}
	})
}

func TestBucketWithAPublicObjectCountsAsPublicOnceItIsRead(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("private", "x")
		f.put("open", "x")
		_, err := f.PutObjectAcl(t.Context(), &sdk.PutObjectAclInput{Bucket: new("box"), Key: new("open"), ACL: types.ObjectCannedACLPublicRead})
		wantCode(t, "public-read", err, "")
		authority := auth.New(f.node)
		read := func(key string) error {
			n, err := f.node.Resolve(t.Context(), "box", key)
			if err != nil {
				t.Fatal(err)
			}
			list := func() []byte { return n.Xattrs[policy.ListAttribute] }
			return authority.Permit(t.Context(), auth.Identity{}, auth.Read, policy.Request{Bucket: "box", Key: key, Action: "s3:GetObject", List: list})
		}
		for _, key := range []string{"private", "open"} {
			err := read(key)
			time.Sleep(10 * time.Second)
			_ = read("private") // it reads the bucket again
			if _, public := authority.Exposure(t.Context(), "box"); public != (key == "open") {
				t.Errorf("after the result %v for %s, the bucket counts as public: %v", err, key, public)
			}
		}
	})
}
