package integration

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the record kinds that configure a bucket or the cluster.

// writeUser adds a user, named like the bucket, with the read role, a key and a revoked key.
func writeUser(t *testing.T, f recordFixture) {
	f.put(t, "object", f.content("object", 10))
	check(t, f.rest.AddUser(t.Context(), f.bucket))
	check(t, f.rest.Grant(t.Context(), f.bucket, api.Grant{Bucket: api.Name(f.bucket), Role: "read"}))
	var err error
	f.revoked, err = f.rest.AddKey(t.Context(), f.bucket, "")
	check(t, err)
	f.key, err = f.rest.AddKey(t.Context(), f.bucket, f.revoked.AccessKey)
	check(t, err)
}

func verifyUser(t *testing.T, f recordFixture) {
	f.wantReadRole(t, s3Client(f.s3Address, f.key))
	_, err := s3Client(f.s3Address, f.revoked).GetObject(t.Context(), &s3.GetObjectInput{Bucket: &f.bucket, Key: aws.String("object")})
	wantS3ErrorCode(t, "read with the revoked key", err, "InvalidAccessKeyId")
}

// wantReadRole checks that a user can read the key "object", and cannot delete it.
func (f recordFixture) wantReadRole(t *testing.T, user *s3.Client) {
	t.Helper()
	get := &s3.GetObjectInput{Bucket: &f.bucket, Key: aws.String("object")}
	got, err := user.GetObject(t.Context(), get)
	check(t, err)
	wantStream(t, "object", got.Body, f.content("object", 10))
	_, err = user.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: get.Bucket, Key: get.Key})
	wantS3ErrorCode(t, "delete with the read role", err, "AccessDenied")
}

func smallQuota() api.Quota { return api.Quota{Bytes: 50_000, Files: 10} }

func writeQuota(t *testing.T, f recordFixture) {
	_, err := f.rest.SetQuota(t.Context(), f.bucket, smallQuota())
	check(t, err)
	f.put(t, "object", f.content("object", 30_000))
}

func verifyQuota(t *testing.T, f recordFixture) {
	b, quota := f.bucketInfo(t), smallQuota()
	wantSame(t, "quota", b.Quota, &quota)
	wantSame(t, "usage", b.Usage, &api.BucketUsage{Bytes: 30_000, Files: 1})
	_, err := f.rest.Put(t.Context(), f.bucket, "excess", bytes.NewReader(make([]byte, 30_000)), api.PutOptions{})
	wantErrorKind(t, "write over the quota", err, object.KindQuota)
}

// The sizes of writeQuotaGrant.
const grantQuota, grantSize, grantSpending = 100_000, 50_000, 10_000

// asGrantee returns a context for the requests of the client that has the record's quota grant.
func (f recordFixture) asGrantee(t *testing.T) context.Context {
	return api.WithGrant(t.Context(), fmt.Sprintf("%x", f.content("grant", 16)))
}

// spend writes a file by its inode, as a mount does: a PUT spends no client's grant.
func (f recordFixture) spend(ctx context.Context, key string, size int) error {
	file, err := f.rest.Put(ctx, f.bucket, key, bytes.NewReader(nil), api.PutOptions{})
	if err == nil {
		_, _, err = f.rest.Write(ctx, object.InodeID(file.Inode), 0, bytes.NewReader(f.content(key, size)), api.WriteOptions{})
	}
	return err
}

// writeQuotaGrant leaves what a mount leaves that has accepted data under a quota: a grant in the
// ledger, and a share of it that is partly spent.
func writeQuotaGrant(t *testing.T, f recordFixture) {
	_, err := f.rest.SetQuota(t.Context(), f.bucket, api.Quota{Bytes: grantQuota})
	check(t, err)
	got, err := f.rest.Reserve(f.asGrantee(t), object.InodeID(f.bucketInfo(t).Root), grantSize, grantSize)
	if check(t, err); !got.Granted || got.Bytes != grantSize {
		t.Fatalf("the reservation is no grant of %d bytes: %+v", grantSize, got)
	}
	check(t, f.spend(f.asGrantee(t), "spent", grantSpending))
}

// verifyQuotaGrant lets others fill the quota, which they can once the grant has lapsed. Only the
// stored grant then admits a write.
func verifyQuotaGrant(t *testing.T, f recordFixture) {
	if !f.finished {
		check(t, harness.Poll(t.Context(), upgradeTimeout, func() error { return f.spend(t.Context(), "rest", grantQuota-grantSpending) }))
	}
	wantErrorKind(t, "write without the grant", f.spend(t.Context(), "excess", grantSpending), object.KindQuota)
	check(t, f.spend(f.asGrantee(t), f.phase(), grantSpending))
	wantErrorKind(t, "write of more than is left of the grant", f.spend(f.asGrantee(t), "excess", grantSize), object.KindQuota)
	for _, key := range []string{"spent", f.phase()} {
		f.wantObject(t, key, f.content(key, grantSpending))
	}
}

// anonymousS3 sends an unsigned request to the S3 API and discards the response's body.
func (f recordFixture) anonymousS3(t *testing.T, method, key string, header http.Header) *http.Response {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+f.s3Address+"/"+f.bucket+"/"+key, nil)
	check(t, err)
	request.Header, request.Close = header, true
	response, err := http.DefaultClient.Do(request)
	check(t, err)
	check(t, response.Body.Close())
	return response
}

func writePolicy(t *testing.T, f recordFixture) {
	f.put(t, "public/object", nil)
	f.put(t, "private/object", nil)
	policy := fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
		"Action": "s3:GetObject", "Resource": "arn:aws:s3:::%s/public/*"}]}`, f.bucket)
	_, err := f.s3.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: &f.bucket, Policy: &policy})
	check(t, err)
}

func verifyPolicy(t *testing.T, f recordFixture) {
	for key, status := range map[string]int{"public/object": http.StatusOK, "private/object": http.StatusForbidden} {
		wantSame(t, "anonymous read of "+key, f.anonymousS3(t, http.MethodGet, key, http.Header{}).StatusCode, status)
	}
}

const corsOrigin = "https://app.example"

func writeCORS(t *testing.T, f recordFixture) {
	rule := types.CORSRule{AllowedOrigins: []string{corsOrigin}, AllowedMethods: []string{"PUT"}, MaxAgeSeconds: aws.Int32(77)}
	_, err := f.s3.PutBucketCors(t.Context(), &s3.PutBucketCorsInput{Bucket: &f.bucket,
		CORSConfiguration: &types.CORSConfiguration{CORSRules: []types.CORSRule{rule}}})
	check(t, err)
}

func verifyCORS(t *testing.T, f recordFixture) {
	preflight := f.anonymousS3(t, http.MethodOptions, "object",
		http.Header{"Origin": {corsOrigin}, "Access-Control-Request-Method": {"PUT"}})
	wantSame(t, "allowed origin", preflight.Header.Get("Access-Control-Allow-Origin"), corsOrigin)
	wantSame(t, "maximum age", preflight.Header.Get("Access-Control-Max-Age"), "77")
}

// century is a number of days that no archived store outlives.
const century = 36500

func lifecycleRules() []api.LifecycleRule {
	return []api.LifecycleRule{
		{ID: "logs", Prefix: "logs/", Days: century, UploadDays: 2},
		{ID: "large", Off: true, Tags: map[string]string{"tier": "cold"}, Above: aws.Int64(1000), VersionDays: 7, KeepVersions: 3},
	}
}

func writeLifecycle(t *testing.T, f recordFixture) {
	_, err := f.rest.SetLifecycle(t.Context(), f.bucket, lifecycleRules())
	check(t, err)
	f.put(t, "logs/object", nil)
}

func verifyLifecycle(t *testing.T, f recordFixture) {
	wantSame(t, "rules", f.bucketInfo(t).Lifecycle, lifecycleRules())
	got := f.wantS3Object(t, "logs/object", nil, s3.GetObjectInput{})
	wantWords(t, aws.ToString(got.Expiration), `rule-id="logs"`)
}

// writeSettings changes other settings in each place, so that neither write hides the other.
func writeSettings(t *testing.T, f recordFixture) {
	change := api.SettingsChange{GoneAfter: aws.String("47m0s")}
	if f.place == inWAL {
		change = api.SettingsChange{RepairRate: aws.Int64(77 << 20)}
	}
	_, err := f.rest.Configure(t.Context(), change)
	check(t, err)
	check(t, f.rest.ChangeNode(t.Context(), f.zonedNode(), api.NodeChange{Zone: aws.String("rack-" + f.place)}))
}

func (f recordFixture) zonedNode() string {
	return map[string]string{inTables: "n1", inWAL: "n2"}[f.place]
}

func verifySettings(t *testing.T, f recordFixture) {
	c, err := f.rest.Cluster(t.Context())
	check(t, err)
	wantSame(t, "gone_after", c.Settings.GoneAfter, "47m0s")
	wantSame(t, "repair_rate", c.Settings.RepairRate, 77<<20)
	zones := map[string]string{}
	for _, n := range c.Nodes {
		zones[n.ID] = n.Zone
	}
	wantSame(t, "zone", zones[f.zonedNode()], "rack-"+f.place)
}

const (
	webhookAuthorization = "Bearer upgrade"
	webhookSecret        = "a secret of the data upgrade test"
)

// webhookSink refuses all events until accept, and then records those that are authenticated.
type webhookSink struct {
	url string

	mu        sync.Mutex // guards the fields below
	accepting bool
	events    []string // "NAME BUCKET/KEY"
}

func startWebhookSink(t *testing.T, env inject.Env) *webhookSink {
	verifier, err := standardwebhooks.NewWebhookRaw([]byte(webhookSecret))
	check(t, err)
	sink := &webhookSink{}
	listener, err := env.ListenTCP(t.Context(), "127.0.0.1:0")
	check(t, err)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var event struct{ EventName, Key string }
		payload, err := io.ReadAll(r.Body)
		sink.mu.Lock()
		defer sink.mu.Unlock()
		switch {
		case err != nil || !sink.accepting:
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.Header.Get("Authorization") != webhookAuthorization || verifier.Verify(payload, r.Header) != nil:
			t.Errorf("webhook request with wrong credentials: %v", r.Header)
		case json.Unmarshal(payload, &event) != nil:
			t.Errorf("malformed webhook event: %s", payload)
		default:
			sink.events = append(sink.events, event.EventName+" "+event.Key)
		}
	})
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)
	sink.url = server.URL
	return sink
}

func (s *webhookSink) accept() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accepting = true
}

func (s *webhookSink) await(t *testing.T, event string) {
	t.Helper()
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !slices.Contains(s.events, event) {
			return fmt.Errorf("event %q is not among %q", event, s.events)
		}
		return nil
	}))
}

// writeWebhook leaves an event in the outbox, and a file whose event is still being debounced.
func writeWebhook(t *testing.T, f recordFixture) {
	f.url = f.webhooks.url
	_, err := f.rest.SetWebhook(t.Context(), f.bucket, api.Webhook{URL: f.url, Suffix: ".txt",
		Authorization: webhookAuthorization, Secret: base64.StdEncoding.EncodeToString([]byte(webhookSecret))})
	check(t, err)
	f.put(t, "queued.txt", nil)
	content := f.content("debounced", inlineSize)
	check(t, os.WriteFile(f.path("debounced.txt"), content, 0o644))
	patchFile(t, f.path("debounced.txt"), content, 0)
}

func verifyWebhookSettings(t *testing.T, f recordFixture) {
	hook := f.bucketInfo(t).Webhook
	if hook == nil {
		t.Fatal("the webhook is gone")
	}
	wantSame(t, "webhook", *hook, api.Webhook{URL: f.url, Suffix: ".txt", Authorized: true, Signed: true})
}

func verifyWebhook(t *testing.T, f recordFixture) {
	verifyWebhookSettings(t, f)
	f.put(t, f.phase()+".txt", nil)
	for _, key := range []string{"queued.txt", "debounced.txt", f.phase() + ".txt"} {
		f.webhooks.await(t, "s3:ObjectCreated:Put "+f.bucket+"/"+key)
	}
}
