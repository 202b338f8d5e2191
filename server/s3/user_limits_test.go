package s3

import (
	"strings"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
)

func TestUserLimitsApplyToBucketsAndACLs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx, mine := newFixture(t), t.Context(), "mine"
		guest := f.client("guest")
		limit := func(l control.Limits) {
			wantCode(t, "limits", f.node.SetLimits(ctx, control.SetLimits{User: "guest", Set: l}), "")
		}
		create := func(name string, acl types.BucketCannedACL) error {
			_, err := guest.CreateBucket(ctx, &sdk.CreateBucketInput{Bucket: &name, ACL: acl})
			return err
		}
		putPublic := func() error {
			_, err := guest.PutObject(ctx, &sdk.PutObjectInput{Bucket: &mine, Key: new("x"), Body: strings.NewReader("12345"), ACL: types.ObjectCannedACLPublicRead})
			return err
		}
		anonymous := func(status int) {
			t.Helper()
			for _, target := range []string{"/mine", "/mine/x"} {
				if a := f.unsigned("GET", target, ""); a.status != status {
					t.Errorf("GET %s: %d, want %d", target, a.status, status)
				}
			}
		}
		wantDenial := func(what string, err error, cause string) {
			t.Helper()
			if wantCode(t, what, err, "AccessDenied"); err != nil && !strings.Contains(err.Error(), cause) {
				t.Errorf("%s: %v, want %q", what, err, cause)
			}
		}
		limit(control.Limits{control.LimitBuckets: 0})
		wantDenial("no buckets", create(mine, ""), "may not create buckets")
		limit(control.Limits{control.LimitBuckets: 1, control.LimitQuotaBytes: 1 << 20})
		wantCode(t, "the first", create(mine, types.BucketCannedACLPublicRead), "")
		wantCode(t, "the same", create(mine, ""), "BucketAlreadyOwnedByYou")
		wantCode(t, "the second", create("second", ""), "TooManyBuckets")
		if b, err := f.node.Bucket(ctx, mine); err != nil || b.Quota.Bytes != 1<<20 {
			t.Errorf("the quota is %+v: %v", b.Quota, err)
		}
		wantCode(t, "a public object", putPublic(), "")
		anonymous(200)
		time.Sleep(time.Millisecond) // requests are recorded after their responses
		if users, buckets := f.node.TrafficTotals(10); users.ByName["guest"].Requests != 5 || buckets.ByName[mine].Received < 5 || buckets.ByName["second"].Requests > 0 {
			t.Errorf("the traffic is %+v and %+v", users, buckets)
		}

		limit(control.Limits{control.LimitBuckets: 2, control.LimitPublic: 0})
		anonymous(403)
		f.want(200, "GET", "/mine?policyStatus", "", "<IsPublic>false<")
		wantDenial("a public object", putPublic(), "may not make anything public")
		_, err := guest.PutBucketPolicy(ctx, &sdk.PutBucketPolicyInput{Bucket: &mine, Policy: new(`{"Statement":{"Effect":"Allow","Principal":"*",
			"Action":"s3:GetObject","Resource":"arn:aws:s3:::mine/*","Condition":{"IpAddress":{"aws:SourceIp":"127.0.0.0/8"}}}}`)})
		wantDenial("a policy for a network", err, "may not make anything public")
		wantDenial("a bucket for all users", create("second", types.BucketCannedACLAuthenticatedRead), "may not make anything public")
		wantCode(t, "a private one of that name", create("second", ""), "")
	})
}
