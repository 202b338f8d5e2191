package server

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// logIn logs a browser in and returns the header that it sends from then on.
func (f *fixture) logIn(c api.Credentials) string {
	f.t.Helper()
	a := f.want(200, "POST", "/login", loginBody(c), api.HeaderCSRF+": 1")
	cookie, err := http.ParseSetCookie(a.header.Get("Set-Cookie"))
	if err != nil || !cookie.HttpOnly || cookie.SameSite != http.SameSiteStrictMode || cookie.Secure || cookie.MaxAge <= 0 || cookie.Domain != "" || strings.Contains(cookie.Value, c.SecretKey) {
		f.t.Fatalf("the cookie is %+v, %v", cookie, err)
	}
	return "Cookie: " + cookie.Name + "=" + cookie.Value
}

func loginBody(c api.Credentials) string {
	raw, _ := json.Marshal(api.NewLogin(c))
	return string(raw)
}

// TestLogin: a browser's cookie is as good as its access key, for this server's own pages alone, until logout or the key's end.
func TestLogin(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var audit bytes.Buffer
		f := newFixture(t, Options{RequireAuth: true, Audit: slog.NewJSONHandler(&audit, nil)})
		if a := f.want(200, "GET", "/login", ""); strings.TrimSpace(a.body) != `{"required":true}` {
			t.Errorf("nobody is %s", a.body)
		}
		cookie, csrf := f.logIn(f.root), api.HeaderCSRF+": 1"
		if a := f.want(200, "GET", "/login", "", cookie); !strings.Contains(a.body, `"user":"root","role":"owner"`) {
			t.Errorf("root is %s", a.body)
		}
		f.want(201, "PUT", "/objects/assets/x", "hello", cookie, csrf)
		f.want(200, "GET", "/objects/assets/x", "", cookie)
		f.want(403, "PUT", "/objects/assets/x", "hello", cookie)
		f.want(401, "GET", "/objects/assets/x", "", cookie, "Sec-Fetch-Site: same-site") // a page at another port
		f.want(403, "PUT", "/objects/assets/x", "hello", cookie, csrf, "Sec-Fetch-Site: same-site")
		f.want(403, "POST", "/login", loginBody(f.root), "Origin: http://elsewhere")
		if a := f.want(200, "POST", "/login", loginBody(f.root), "Origin: https://"+f.addr); !strings.Contains(a.header.Get("Set-Cookie"), "; Secure") {
			t.Errorf("behind TLS the cookie is %s", a.header.Get("Set-Cookie"))
		}

		// The cookie is no bearer token, and nothing in it can be changed.
		name, value, _ := strings.Cut(cookie, "=")
		_, token, _ := strings.Cut(value, ".")
		f.want(401, "GET", "/buckets", "", "Authorization: Bearer "+token)
		for what, bad := range map[string]string{"": "", "no nonce": token, "another nonce": "X" + value, "a bearer token": "x." + f.root.Token(time.Now().Add(time.Hour)),
			"cut": value[:len(value)-1], "dots": "...", "nobody's": "x." + api.Credentials{SecretKey: "browser x "}.Token(time.Now().Add(time.Hour))} {
			if a := f.ask("GET", "/buckets", "", name+"="+bad); a.status != 401 {
				t.Errorf("a cookie that is %s: %d", what, a.status)
			}
		}

		other := f.logIn(f.root)
		if a := f.want(204, "DELETE", "/login", "", cookie, csrf); !strings.Contains(a.header.Get("Set-Cookie"), "Max-Age=0") {
			t.Errorf("after the logout the browser keeps %s", a.header.Get("Set-Cookie"))
		}
		f.want(401, "GET", "/buckets", "", cookie)
		f.want(200, "GET", "/buckets", "", other)

		ana := f.user("ana")
		cookie = f.logIn(ana)
		if a := f.want(200, "GET", "/login", "", cookie); strings.Contains(a.body, "role") {
			t.Errorf("somebody without grants is %s", a.body)
		}
		f.want(403, "GET", "/objects/assets/x", "", cookie)
		if err := f.client.RemoveKey(t.Context(), "ana", ana.AccessKey); err != nil {
			t.Fatal(err)
		}
		f.want(401, "GET", "/buckets", "", cookie)

		// Tries are counted. No answer has a browser ask for the password by a window of its own.
		wrong := api.Credentials{AccessKey: f.root.AccessKey, SecretKey: "wrong"}
		if a := f.want(401, "POST", "/login", loginBody(wrong), csrf); a.header.Get("Www-Authenticate") != "Bearer" || a.header.Get("Set-Cookie") != "" {
			t.Errorf("%v", a.header)
		}
		if log := audit.String(); !strings.Contains(log, `"msg":"refusal","user":"","access_key":"`+f.root.AccessKey) || strings.Contains(log, f.root.SecretKey) {
			t.Errorf("the audit log has not that a login failed, or has too much: %s", log)
		}
		refused := func() bool { return f.ask("POST", "/login", loginBody(wrong), csrf).status == 503 }
		for range 10_000 {
			if refused() {
				return
			}
		}
		t.Error("10,000 wrong passwords were not slowed down")
	})
}

// TestGuessing: who guesses the secret of an access key by HTTP Basic is slowed down; other keys from there are not.
func TestGuessing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		basic := func(c api.Credentials) string {
			return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(c.AccessKey+":"+c.SecretKey))
		}
		ana := f.user("ana")
		wrong := api.Credentials{AccessKey: ana.AccessKey, SecretKey: "wrong"}
		for range 100 { // right ones are not counted
			f.want(200, "GET", "/login", "", basic(ana))
		}
		f.want(401, "GET", "/buckets", "", basic(wrong))
		for try := 0; f.ask("GET", "/buckets", "", basic(wrong)).status != 503; try++ {
			if try == 10_000 {
				t.Fatal("10,000 wrong secrets were not slowed down")
			}
		}
		f.want(200, "GET", "/buckets", "", basic(f.root))
	})
}

// TestNoLogin: a server that asks for no credentials has no login, and everybody owns everything.
func TestNoLogin(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		if a := f.want(200, "GET", "/login", ""); strings.TrimSpace(a.body) != `{"required":false,"role":"owner"}` {
			t.Errorf("%s", a.body)
		}
		f.want(400, "POST", "/login", loginBody(f.root))
		f.want(204, "DELETE", "/login", "")
	})
}

// TestDashboardIsThere also while the node starts, and is asked for anew when it has changed.
func TestDashboardIsThere(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s, err := New(nil, Options{RequireAuth: true})
		if err != nil {
			t.Fatal(err)
		}
		f := &fixture{t: t, s: s, addr: serveOn(t, s, sim.Env(t)), http: &http.Client{Transport: sim.Transport(t)}, doc: loadContract(t)}
		a := f.want(200, "GET", "/", "")
		if !strings.HasPrefix(a.body, "<!doctype html>") || a.header.Get("Content-Type") != "text/html; charset=utf-8" {
			t.Errorf("%v %s", a.header, a.body)
		}
		f.want(304, "GET", "/", "", "If-None-Match: "+a.header.Get("Etag"))
		f.want(200, "GET", "/dashboard/app.js", "")
		for _, name := range []string{"", "nothing.js", "../dashboard.go", "%2e%2e/dashboard.go"} {
			if a := f.ask("GET", "/dashboard/"+name, ""); name != "" && a.status != 404 {
				t.Errorf("%q: %d", name, a.status)
			}
		}
		f.want(503, "GET", "/login", "")
	})
}
