package server

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestWebhookOverREST: it is set and shown without its secrets, by administrators only, and what is wrong with one is said.
func TestWebhookOverREST(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		came := make(chan string, 100)
		to := sim.HTTPServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			event, _ := io.ReadAll(r.Body) // the test fails if it is cut off
			came <- r.Header.Get("Authorization") + " " + string(event)
		}))
		const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
		set := func(status int, body string, want ...string) {
			t.Helper()
			a := f.want(status, "PATCH", "/buckets/assets", `{"webhook":`+body+`}`, as(f.root))
			for _, w := range want {
				if !strings.Contains(a.body, w) {
					t.Errorf("%s: %s, want %s", body, a.body, w)
				}
			}
			if strings.Contains(a.body, secret[6:]) || strings.Contains(a.body, "sesame") {
				t.Errorf("%s shows a secret: %s", body, a.body)
			}
		}
		set(400, `{"url":"file:///etc/passwd"}`, "http://HOST")
		set(400, `{"url":"`+to.URL+`","secret":"sesame!"}`, "openssl")
		set(400, `{"url":"`+to.URL+`","events":["ObjectCreated"]}`, "s3:ObjectCreated:Put")
		set(200, `{"url":"`+to.URL+`","authorization":"Basic sesame","secret":"`+secret+`","prefix":"in/"}`, `"authorized":true`, `"signed":true`, `"prefix":"in/"`)
		set(400, `{"url":"`+to.URL+`/other","authorized":true}`, "again") // no secret passes to another URL
		set(200, `{"url":"`+to.URL+`","off":true,"authorized":true,"signed":true}`, `"off":true`)
		f.want(201, "PUT", "/objects/assets/in/a", "unreported", as(f.root))
		set(200, `{"url":"`+to.URL+`","authorized":true,"signed":true}`, `"authorized":true`, `"signed":true`)
		f.want(201, "PUT", "/objects/assets/in/a", "hello", as(f.root))
		if got := <-came; !strings.HasPrefix(got, "Basic sesame {") || !strings.Contains(got, `"size":5,`) {
			t.Errorf("the first request has %s", got)
		}

		owner := f.user("ana")
		if err := f.client.Grant(t.Context(), "ana", api.Grant{Bucket: "assets", Role: "owner"}); err != nil {
			t.Fatal(err)
		}
		if a := f.want(200, "GET", "/buckets/assets", "", as(owner)); strings.Contains(a.body, "webhook") {
			t.Errorf("shown to who may not set it: %s", a.body)
		}
		if a := f.want(403, "PATCH", "/buckets/assets", `{"webhook":{"url":""}}`, as(owner)); !strings.Contains(a.body, "administrator") {
			t.Error(a.body)
		}
		if a := f.want(200, "GET", "/buckets/assets", "", as(f.root)); !strings.Contains(a.body, to.URL) {
			t.Error(a.body)
		}
		// A mount says which name a file was opened by, before it writes: also where little room is left.
		f.want(200, "PATCH", "/buckets/assets", `{"quota":{"bytes":5000}}`, as(f.root))
		root, err := f.client.Resolve(t.Context(), "assets", "")
		if err != nil {
			t.Fatal(err)
		}
		file, _, err := f.client.Create(t.Context(), root.ID, "file", api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o600})
		if err != nil || file.Room == nil || !file.Keeps {
			t.Errorf("%+v, %v", file, err)
		}
		set(200, `{"url":""}`)
		if a := f.want(200, "GET", "/buckets/assets", "", as(f.root)); strings.Contains(a.body, "webhook") {
			t.Error(a.body)
		}
	})
}
