package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// as is the header of HTTP Basic.
func as(c api.Credentials) string {
	r := &http.Request{Header: http.Header{}}
	r.SetBasicAuth(c.AccessKey, c.SecretKey)
	return "Authorization: " + r.Header.Get("Authorization")
}

// user makes a user with a key.
func (f *fixture) user(name string) api.Credentials {
	f.t.Helper()
	if err := f.client.AddUser(f.t.Context(), name); err != nil {
		f.t.Fatal(err)
	}
	c, err := f.client.AddKey(f.t.Context(), name, "")
	if err != nil {
		f.t.Fatal(err)
	}
	return c
}

// TestEveryRouteAsks goes through all routes there are: without credentials each refuses, but for
// those that everybody may know, and who has no grant learns nothing of a bucket through any of them.
func TestEveryRouteAsks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		f.want(201, "PUT", "/objects/assets/hidden-name", "hidden-content", as(f.root))
		eve := f.user("eve")
		root, err := f.client.Bucket(t.Context(), "assets")
		if err != nil {
			t.Fatal(err)
		}
		open := map[string]bool{"/healthz": true, "/readyz": true, "/openapi.json": true, "/": true, "/dashboard/*file": true}
		fill := strings.NewReplacer(":bucket", "assets", "*key", "hidden-name", ":inode", object.InodeID(root.Root).String(), ":node", "node1", ":partition", "1",
			"*file", "app.js", ":snapshot", "s", ":session", strings.Repeat("1", 32), ":provider", "corp", ":user", "root", ":key", f.root.AccessKey)
		for _, r := range f.s.engine.Routes() {
			if strings.HasPrefix(r.Path, "/login") { // where everybody may try: TestLogin, TestSignInRefusals
				continue
			}
			target := fill.Replace(r.Path)
			if open[r.Path] {
				f.want(200, r.Method, target, "")
				continue
			}
			if r.Path == "/invitations/:id" && r.Method != "DELETE" { // an invitation's secret stands for credentials
				f.want(403, r.Method, "/invitations/"+api.InvitationID("a guess"), map[string]string{"POST": `{"secret":"a guess"}`}[r.Method])
				continue
			}
			a := f.ask(r.Method, target, "")
			if a.status != 401 || !strings.HasPrefix(a.header.Get("Www-Authenticate"), "Basic") || strings.Contains(a.body, "hidden") {
				t.Errorf("%s %s without credentials: %d %s", r.Method, target, a.status, a.body)
			}
			a = f.ask(r.Method, target, "", as(eve))
			if r.Path == "/buckets" || r.Path == "/usage" || r.Method+r.Path == "GET/limits" || r.Path == "/keys" || r.Path == "/permissions" { // it shows and makes one's own
				if r.Method == "GET" && (a.status != 200 || strings.Contains(a.body, "assets")) {
					t.Errorf("the buckets of somebody without any: %d %s", a.status, a.body)
				}
				continue
			}
			if a.status != 403 || strings.Contains(a.body, "hidden") || a.header.Get("Etag") != "" {
				t.Errorf("%s %s without a grant: %d %s", r.Method, target, a.status, a.body)
			}
		}
		missing, there := f.ask("GET", "/objects/nowhere/x", "", as(eve)), f.ask("GET", "/objects/assets/x", "", as(eve))
		tidy := func(a answered, bucket string) string {
			return strings.ReplaceAll(strings.ReplaceAll(a.body, bucket, "B"), a.header.Get(api.HeaderRequestID), "ID")
		}
		if missing.status != there.status || tidy(missing, "nowhere") != tidy(there, "assets") {
			t.Errorf("a bucket that is there can be told from one that is not: %s, %s", missing.body, there.body)
		}
	})
}

// TestWaysIn: each way to prove who one is works, and none of them with anything that is wrong.
func TestWaysIn(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		const path = "/objects/assets/x"
		f.want(201, "PUT", path, "hello", as(f.root))
		f.want(200, "GET", path, "", "Authorization: Bearer "+f.root.Token(time.Now().Add(time.Minute)))
		wrong, unknown := f.root, f.root
		wrong.SecretKey, unknown.AccessKey = wrong.SecretKey[1:], "nobody"
		expires := time.Now().Add(time.Minute)
		token := f.root.Token(expires)
		later := strings.Replace(token, fmt.Sprint(expires.Unix()/10), fmt.Sprint(time.Now().Add(time.Hour).Unix()/10), 1)
		for what, header := range map[string]string{
			"a wrong secret": as(wrong), "an unknown key": as(unknown), "nothing": as(api.Credentials{}), "half of a header": "Authorization: Basic", "another scheme": "Authorization: Digest x",
			"an expired token": "Authorization: Bearer " + f.root.Token(time.Now().Add(-time.Second)), "a token for ever": "Authorization: Bearer " + f.root.Token(time.Now().Add(2*api.MaxTokenLife)),
			"a cut token": "Authorization: Bearer " + token[:len(token)-1], "a longer token": "Authorization: Bearer " + later, "another's token": "Authorization: Bearer " + wrong.Token(time.Now().Add(time.Minute)),
			"no token": "Authorization: Bearer ", "dots": "Authorization: Bearer bdt1...", "a token of nobody": "Authorization: Bearer " + unknown.Token(time.Now().Add(time.Minute)),
		} {
			if a := f.want(401, "GET", path, "", header); strings.Contains(a.body, f.root.SecretKey[1:]) {
				t.Errorf("%s: %s shows a secret", what, a.body)
			}
		}
		unknownSays, wrongSays := f.ask("GET", path, "", as(unknown)), f.ask("GET", path, "", as(wrong))
		if a, b := strings.ReplaceAll(unknownSays.body, unknownSays.header.Get(api.HeaderRequestID), ""), strings.ReplaceAll(wrongSays.body, wrongSays.header.Get(api.HeaderRequestID), ""); a != b {
			t.Errorf("an unknown key can be told from a wrong secret: %s, %s", a, b)
		}
	})
}

// signed sends a request with a signature of the AWS SDK, and another body than the signed one if alter is not "".
func (f *fixture) signed(c api.Credentials, method, target, body, hash, alter string, at time.Time) answered {
	f.t.Helper()
	r, err := http.NewRequest(method, "http://"+f.addr+target, strings.NewReader(body))
	if err != nil {
		f.t.Fatal(err)
	}
	r.Header.Set("X-Amz-Content-Sha256", hash)
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	if err := signer.SignHTTP(context.Background(), aws.Credentials{AccessKeyID: c.AccessKey, SecretAccessKey: c.SecretKey}, r, hash, "bucketdb", "us-east-1", at); err != nil {
		f.t.Fatal(err)
	}
	var headers []string
	for name := range r.Header {
		headers = append(headers, name+": "+r.Header.Get(name))
	}
	if alter != "" {
		body = alter
	}
	return f.ask(method, target, body, headers...)
}

// TestSignatures: REST takes signatures of AWS; an altered request, body or time is refused.
func TestSignatures(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		now := time.Now()
		const ofHello = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824"
		for what, c := range map[string]struct {
			a    answered
			want int
		}{
			"a put":           {f.signed(f.root, "PUT", "/objects/assets/a", "hello", ofHello, "", now), 201},
			"an unsigned one": {f.signed(f.root, "PUT", "/objects/assets/b", "hello", "UNSIGNED-PAYLOAD", "", now), 201},
			"another body":    {f.signed(f.root, "PUT", "/objects/assets/c", "hello", ofHello, "hullo", now), 400},
			"another bucket":  {f.signed(f.root, "POST", "/buckets", `{"name":"aa"}`, strings.Repeat("0", 64), "", now), 400},
			"an old one":      {f.signed(f.root, "GET", "/objects/assets/a", "", "UNSIGNED-PAYLOAD", "", now.Add(-16*time.Minute)), 401},
			"an early one":    {f.signed(f.root, "GET", "/objects/assets/a", "", "UNSIGNED-PAYLOAD", "", now.Add(17*time.Minute)), 401},
			"a wrong secret":  {f.signed(api.Credentials{AccessKey: f.root.AccessKey, SecretKey: "something"}, "GET", "/objects/assets/a", "", "UNSIGNED-PAYLOAD", "", now), 401},
		} {
			if c.a.status != c.want {
				t.Errorf("%s: %d %s, want %d", what, c.a.status, c.a.body, c.want)
			}
		}
		f.want(404, "GET", "/objects/assets/c", "", as(f.root))
		f.want(404, "GET", "/buckets/aa", "", as(f.root))
		presigned := func(service string) string {
			t.Helper()
			r, err := http.NewRequest("GET", "http://"+f.addr+"/objects/assets/a?X-Amz-Expires=60", nil)
			if err != nil {
				t.Fatal(err)
			}
			link, _, err := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }).PresignHTTP(t.Context(),
				aws.Credentials{AccessKeyID: f.root.AccessKey, SecretAccessKey: f.root.SecretKey}, r, "UNSIGNED-PAYLOAD", service, "us-east-1", now)
			if err != nil {
				t.Fatal(err)
			}
			return strings.TrimPrefix(link, "http://"+f.addr)
		}
		f.want(400, "GET", presigned("s3"), "") // there it is the key assets/a of a bucket named objects
		link := presigned("bucketdb")
		if a := f.want(200, "GET", link, ""); a.body != "hello" {
			t.Errorf("a presigned link gives %q", a.body)
		}
		f.want(401, "GET", strings.Replace(link, "/a?", "/b?", 1), "")
		f.want(401, "DELETE", link, "")
	})
}

// TestKeyRates: a key that asks too often is told to wait, and nobody else is.
func TestKeyRates(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true, Rates: auth.NewRates(5)})
		ana := f.user("ana")
		for range 5 {
			f.want(200, "GET", "/buckets", "", as(ana))
		}
		if a := f.want(503, "GET", "/buckets", "", as(ana)); a.header.Get("Retry-After") == "" {
			t.Errorf("the refusal has the headers %v", a.header)
		}
		f.want(200, "GET", "/buckets", "", as(f.root))
		time.Sleep(time.Second / 5)
		f.want(200, "GET", "/buckets", "", as(ana))
	})
}

// TestGrants: users do what they were granted, in the buckets that they were granted it for, and with what is theirs.
func TestGrants(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ctx := t.Context()
		grant := func(user, bucket, role string) {
			t.Helper()
			if err := f.client.Grant(ctx, user, api.Grant{Bucket: api.Name(bucket), Role: role}); err != nil {
				t.Fatal(err)
			}
		}
		ana, bob := f.user("ana"), f.user("bob")
		f.want(201, "PUT", "/objects/assets/x", "hello", as(f.root))
		f.want(201, "POST", "/buckets", `{"name":"anas"}`, as(ana))
		f.want(403, "POST", "/buckets", `{"name":"bobs","owner":"bob"}`, as(ana))
		f.want(201, "PUT", "/objects/anas/x", "mine", as(ana))
		f.want(403, "GET", "/objects/anas/x", "", as(bob))
		f.want(403, "GET", "/objects/assets/x", "", as(ana))

		copyOut := func(status int) {
			t.Helper()
			f.want(status, "POST", "/objects/assets/x?copy", `{"bucket":"anas","key":"copied"}`, as(ana))
		}
		copyOut(403)
		grant("ana", "assets", "read")
		f.want(200, "GET", "/objects/assets/x", "", as(ana))
		copyOut(201)
		for _, body := range []string{`{"bucket":"anas","key":"y"}`, `{"key":"y"}`} {
			f.want(403, "POST", "/objects/assets/x?rename", body, as(ana))
			f.want(403, "POST", "/objects/assets/x?link", body, as(ana))
		}
		f.want(403, "POST", "/objects/anas/x?copy", `{"bucket":"assets","key":"x"}`, as(ana))
		f.want(403, "PUT", "/objects/assets/y", "y", as(ana))
		grant("ana", "assets", "write")
		f.want(201, "PUT", "/objects/assets/y", "y", as(ana))
		f.want(403, "DELETE", "/buckets/assets", "", as(ana))
		if a := f.want(200, "GET", "/buckets", "", as(ana)); !strings.Contains(a.body, "assets") || !strings.Contains(a.body, "anas") {
			t.Errorf("%s", a.body)
		}
		grant("ana", "assets", "none")
		f.want(403, "GET", "/objects/assets/x", "", as(ana))

		// A bucket that is deleted and made anew by somebody else is another one.
		grant("bob", "anas", "write")
		for _, key := range []string{"x", "copied"} {
			f.want(204, "DELETE", "/objects/anas/"+key, "", as(bob))
		}
		f.want(204, "DELETE", "/buckets/anas", "", as(ana))
		f.want(201, "POST", "/buckets", `{"name":"anas"}`, as(f.root))
		eventually(t, "grants of the old bucket are no grants of the new one", func() bool {
			return f.ask("GET", "/buckets/anas/objects", "", as(bob)).status == 403 && f.ask("GET", "/buckets/anas/objects", "", as(ana)).status == 403
		})

		// All buckets: the routes by inode, which a mount uses.
		f.want(403, "GET", "/fs/usage", "", as(bob))
		grant("bob", api.AllBuckets, "write")
		f.want(200, "GET", "/fs/usage", "", as(bob))
		f.want(403, "GET", "/users", "", as(bob))
		f.want(403, "GET", "/cluster/clients", "", as(bob))
		f.want(403, "DELETE", "/cluster/clients/"+strings.Repeat("1", 32), "", as(bob))
		b, err := f.client.Bucket(ctx, "assets")
		if err != nil {
			t.Fatal(err)
		}
		top, file := "/fs/inodes/"+object.InodeID(b.Root).String(), "/fs/inodes/"+f.file("a-file").String()
		for _, body := range []string{`{"meta":{"bucketdb-owner":"bob"}}`, `{"meta":{}}`} { // who owns the bucket
			f.want(403, "PATCH", top, body, as(bob))
			f.want(200, "PATCH", file, body, as(bob))
		}
		f.want(200, "PATCH", top, `{"mode":448}`, as(bob))
		f.want(403, "DELETE", "/fs/dirs/"+object.RootInode.String()+"/entry?name=anas&dir", "", as(bob))
		grant("bob", api.AllBuckets, "owner")
		if a := f.want(200, "GET", "/users", "", as(bob)); strings.Contains(a.body, ana.SecretKey) || !strings.Contains(a.body, ana.AccessKey) {
			t.Errorf("%s", a.body)
		}

		// A key that is replaced or removed, and its tokens.
		token := "Authorization: Bearer " + ana.Token(time.Now().Add(time.Hour))
		f.want(200, "GET", "/buckets", "", token)
		next, err := f.client.AddKey(ctx, "ana", ana.AccessKey)
		if err != nil {
			t.Fatal(err)
		}
		f.want(401, "GET", "/buckets", "", as(ana))
		f.want(401, "GET", "/buckets", "", token)
		f.want(200, "GET", "/buckets", "", as(next))
		if err := f.client.RemoveKey(ctx, "ana", next.AccessKey); err != nil {
			t.Fatal(err)
		}
		f.want(401, "GET", "/buckets", "", as(next))
		limit, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		req, err := http.NewRequestWithContext(limit, "GET", "http://"+f.addr+"/events", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth(bob.AccessKey, bob.SecretKey)
		events, err := f.http.Transport.RoundTrip(req)
		if err != nil || events.StatusCode != 200 {
			t.Fatalf("%+v, %v", events, err)
		}
		defer events.Body.Close()
		if err := f.client.RemoveUser(ctx, "bob"); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, events.Body); limit.Err() != nil {
			t.Errorf("events went on for a minute after their reader was removed: %v", err)
		}
		f.want(401, "GET", "/buckets", "", as(bob))
	})
}

// Who deletes their bucket and asks again, as the answer was lost, is told that it happened; nobody else is.
func TestABucketsDeletionIsRepeated(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana, eve := f.user("ana"), f.user("eve")
		first := []string{as(ana), api.HeaderSession + ": " + strings.Repeat("a", 32), api.HeaderSeq + ": 1"}
		f.want(201, "POST", "/buckets", `{"name":"anas"}`, as(ana))
		f.want(403, "DELETE", "/buckets/anas", "", as(eve))
		f.want(204, "DELETE", "/buckets/anas", "", first...)
		f.want(403, "GET", "/buckets/anas", "", as(eve)) // the node has forgotten whose it was
		f.want(204, "DELETE", "/buckets/anas", "", append(first, api.HeaderRetry+": 1")...)
		f.want(403, "DELETE", "/buckets/anas", "", as(ana))
	})
}
