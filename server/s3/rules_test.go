package s3

import (
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rest is a client of REST at the gateway's server, with somebody's credentials.
func (f *fixture) rest(user string) *api.Client {
	f.t.Helper()
	c, err := api.NewClient([]string{f.serveREST()}, api.ClientOptions{Env: sim.Env(f.t), Authorize: credentials(user).Authorize()})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(c.Close)
	return c
}

func credentials(user string) api.Credentials {
	return api.Credentials{AccessKey: user, SecretKey: user + "-secret"}
}

func (f *fixture) serveREST() (address string) {
	f.t.Helper()
	l, err := f.env.ListenTCP(f.t.Context(), "127.0.0.1:0")
	if err != nil {
		f.t.Fatal(err)
	}
	go f.s.Serve(l) // the fixture's end ends it, and looks at errors
	return l.Addr().String()
}

// TestLifecycleOverREST: rules that REST takes are those that S3 shows, and the other way round; both refuse the same; who may not change them does not.
func TestLifecycleOverREST(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, func(o *server.Options) { o.RequireAuth, o.Lifecycle = true, Lifecycle() })
		ctx, c := t.Context(), f.rest("root")
		size, yes := int64(5), true
		rules := []api.LifecycleRule{
			{ID: "logs", Prefix: "log/", Days: 30, UploadDays: 2},
			{Tags: map[string]string{"b": "2", "a": "1"}, Prefix: "a<b&c \n/", Above: &size, Date: time.Date(2030, 1, 2, 0, 0, 0, 0, time.UTC), Off: true},
			{VersionDays: 7, KeepVersions: 3, Markers: &yes},
			{Below: &size, Days: 1},
		}
		b, err := c.SetLifecycle(ctx, "box", rules)
		for i := range rules[1:] { // who has no ID gets one
			if i++; i < len(b.Lifecycle) && b.Lifecycle[i].ID != "" {
				rules[i].ID = b.Lifecycle[i].ID
			}
		}
		if err != nil || !reflect.DeepEqual(b.Lifecycle, rules) {
			t.Errorf("%+v, %v", b.Lifecycle, err)
		}
		seen, err := f.GetBucketLifecycleConfiguration(ctx, &sdk.GetBucketLifecycleConfigurationInput{Bucket: box})
		if err != nil || len(seen.Rules) != 4 || *seen.Rules[0].Filter.Prefix != "log/" || len(seen.Rules[1].Filter.And.Tags) != 2 || *seen.Rules[2].NoncurrentVersionExpiration.NewerNoncurrentVersions != 3 {
			t.Errorf("%+v, %v", seen, err)
		}
		for want, wrong := range map[string]api.LifecycleRule{
			"At least one action": {Prefix: "a"}, "positive": {Days: -1}, "midnight": {Date: time.Date(2030, 1, 2, 3, 0, 0, 0, time.UTC)}, "either Days or a Date": {Days: 1, Date: rules[1].Date},
			"NoncurrentDays": {KeepVersions: 3}, "no object is larger": {Above: &size, Below: &size, Days: 1}, "cannot represent": {Prefix: "a\x01", Days: 1}, "the limit is": {Prefix: strings.Repeat("a", maxLifecycle), Days: 1},
		} {
			if _, err := c.SetLifecycle(ctx, "box", []api.LifecycleRule{wrong}); !object.IsKind(err, object.KindInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: %v, want %q", wrong, err, want)
			}
		}
		if _, err := c.SetLifecycle(ctx, "box", []api.LifecycleRule{{Days: 1}, {ID: "logs", Days: -1}}); err == nil || !strings.Contains(err.Error(), "rule 2 (logs): ") {
			t.Errorf("%v does not name the rule", err)
		}
		f.want(200, "PUT", "/box?lifecycle", lifecycleXML("<Status>Enabled</Status><Prefix>old/</Prefix><Expiration><Days>5</Days></Expiration>"))
		if b, err = c.Bucket(ctx, "box"); err != nil || len(b.Lifecycle) != 1 || b.Lifecycle[0].Prefix != "old/" || b.Lifecycle[0].Days != 5 {
			t.Errorf("%+v, %v", b.Lifecycle, err)
		}

		guest := f.rest("guest")
		if err := c.Grant(ctx, "guest", api.Grant{Bucket: "box", Role: "write"}); err != nil {
			t.Fatal(err)
		}
		if _, err := guest.SetLifecycle(ctx, "box", nil); !object.IsKind(err, object.KindPermission) {
			t.Errorf("who may write: %v", err)
		}
		if err := c.Grant(ctx, "guest", api.Grant{Bucket: "box", Role: "owner"}); err != nil {
			t.Fatal(err)
		}
		f.want(204, "PUT", "/box?policy", `{"Statement":[{"Effect":"Deny","Principal":{"AWS":"guest"},"Action":["s3:PutLifecycleConfiguration","s3:GetLifecycleConfiguration"],"Resource":"arn:aws:s3:::box"}]}`)
		if _, err := guest.SetLifecycle(ctx, "box", nil); !object.IsKind(err, object.KindPermission) {
			t.Errorf("whom the policy denies it: %v", err)
		}
		if b, err := guest.Bucket(ctx, "box"); err != nil || b.Lifecycle != nil { // not that there are none
			t.Errorf("whom the policy denies to see them: %+v, %v", b.Lifecycle, err)
		}
		for range 2 { // also where there are none
			if b, err := c.SetLifecycle(ctx, "box", nil); err != nil || b.Lifecycle == nil || len(b.Lifecycle) > 0 {
				t.Errorf("%+v, %v", b.Lifecycle, err)
			}
		}
		f.want(404, "GET", "/box?lifecycle", "", "NoSuchLifecycleConfiguration")
	})
}

// TestNoRuleForMore: REST refuses rules with something in them that it would not keep. Without it they would end more than they say.
func TestNoRuleForMore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, func(o *server.Options) { o.Lifecycle = Lifecycle() })
		address := f.serveREST()
		patch := func(body string) (int, string) {
			t.Helper()
			r, err := http.NewRequestWithContext(t.Context(), "PATCH", "http://"+address+"/buckets/box", strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			answer, err := f.http.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close()
			text, err := io.ReadAll(answer.Body)
			if err != nil {
				t.Fatal(err)
			}
			return answer.StatusCode, string(text)
		}
		for body, want := range map[string]string{
			`{"lifecycle": [{"filter": {"prefix": "log/"}, "days": 30}]}`:   "filter",
			`{"lifecycle": [{"tag": {"a": "b"}, "days": 30}]}`:              "tag",
			`{"lifecycle": [{"prefix": null, "days": 30}]}`:                 "null",
			`{"lifecycle": [{"prefix": "log/", "days": 30, "prefix": ""}]}`: "twice",
			`{"lifecycle": [{"tags": {"a": "b", "a": "c"}, "days": 30}]}`:   "twice",
			`{"lifecycle": [null]}`:                                         "null",
			`{"lifecycle": [{"prefix": "log/", "days": 30}], "prefix": ""}`: "prefix",
			`{"lifecycle": [{"prefix": "log/", "days": 30}]} and more`:      "after top-level value",
		} {
			if status, text := patch(body); status != 400 || !strings.Contains(text, want) {
				t.Errorf("%s: %d %s, want 400 and %q", body, status, text, want)
			}
		}
		if status, text := patch(`{"lifecycle": [{"prefix": "log/", "tags": {"A": "b", "a": "b"}, "days": 30}, {"prefix": "log/", "days": 31}]}`); status != 200 {
			t.Errorf("%d %s", status, text)
		}
	})
}
