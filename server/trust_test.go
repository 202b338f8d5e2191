package server

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// strangerListener accepts connections that belong to another user of the machine.
type strangerListener struct{ net.Listener }

type strangerConn struct{ net.Conn }

func (l strangerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return strangerConn{conn}, err
}

func (strangerConn) PeerUID() int { return os.Geteuid() + 1 }

// asStranger returns the fixture as another user of the machine reaches it.
func (f *fixture) asStranger() *fixture {
	l := sim.Listen(f.t)
	go func() { _ = f.s.Serve(strangerListener{l}) }() // the fixture shuts it down
	other := *f
	other.addr = l.Addr().String()
	return &other
}

// withPrivateAndPublicObjects returns a node with root's key, assets/private and assets/public.
func withPrivateAndPublicObjects(t *testing.T, opts Options) *fixture {
	f := newFixture(t, opts)
	root, err := auth.EnsureRoot(t.Context(), f.node, nil, t.TempDir())
	check(t, err)
	f.root = api.Credentials{AccessKey: root.ID, SecretKey: root.Secret}
	f.want(201, "PUT", "/objects/assets/private", "private", as(f.root))
	f.want(201, "PUT", "/objects/assets/public", "public", as(f.root))
	f.want(204, "PUT", "/buckets/assets/policy",
		`{"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::assets/public"}]}`, as(f.root))
	return f
}

// wantEveryRouteToRefuse leaves out the routes that need no credentials on any node.
func (f *fixture) wantEveryRouteToRefuse(status int, header http.Header) {
	f.t.Helper()
	open := regexp.MustCompile(`^/(|healthz|readyz|openapi.json|dashboard/.*|login(|/providers|/browser.*|/device|/session)|invitations/:id)$`)
	for _, route := range f.s.engine.Routes() {
		if open.MatchString(route.Path) {
			continue
		}
		path := strings.NewReplacer(":bucket", "assets", "*key", "private").Replace(route.Path)
		r, err := http.NewRequest(route.Method, "http://"+f.addr+regexp.MustCompile(`[:*]\w+`).ReplaceAllString(path, "1"), nil)
		check(f.t, err)
		r.Header = header
		response, err := f.http.Do(r)
		check(f.t, err)
		check(f.t, response.Body.Close())
		if response.StatusCode != status {
			f.t.Errorf("%s %s: %s, want %d", route.Method, route.Path, response.Status, status)
		}
	}
}

func TestOtherUsersOfTheMachineNeedAKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		owner := withPrivateAndPublicObjects(t, Options{})
		stranger := owner.asStranger()
		stranger.wantEveryRouteToRefuse(401, http.Header{})
		if a := stranger.want(401, "GET", "/objects/assets/private", ""); !strings.Contains(a.body, "belongs to user") || !strings.Contains(a.body, "bucketdb user add") {
			t.Errorf("the refusal lacks its cause or the way out: %s", a.body)
		}
		for _, path := range []string{"/healthz", "/readyz", "/", "/objects/assets/public"} {
			stranger.want(200, "GET", path, "")
		}
		if a := stranger.want(200, "GET", "/login", ""); !strings.Contains(a.body, `"required":true`) {
			t.Errorf("the dashboard would show no login: %s", a.body)
		}
		stranger.want(200, "GET", "/users", "", as(owner.root))
		stranger.want(401, "GET", "/users", "", as(api.Credentials{AccessKey: owner.root.AccessKey, SecretKey: "wrong"}))

		// A key gives no more than its role, also where a handler decides.
		ana := owner.user("ana")
		if a := stranger.want(200, "GET", "/buckets", "", as(ana)); strings.Contains(a.body, "assets") {
			t.Errorf("a user without a role sees %s", a.body)
		}
		owner.grant("ana", "assets", "read")
		stranger.want(200, "GET", "/objects/assets/private", "", as(ana))
		stranger.want(403, "DELETE", "/objects/assets/private", "", as(ana))
		owner.want(204, "DELETE", "/objects/assets/private", "")
	})
}

func TestUpgradedConnectionOfAnotherUserNeedsAKeyForEachRead(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := withPrivateAndPublicObjects(t, Options{})
		file, err := f.node.Stat(t.Context(), "assets", "private")
		check(t, err)
		sign := f.root.Authorize()
		client := clientAt(t, f.asStranger().addr, api.ClientOptions{Retries: -1, Authorize: func(r *http.Request) error { return sign(r) }})
		for range 3 { // the first read offers the upgrade
			wantRange(t.Context(), t, client, file.Inode.ID, []byte("private"), 0, 7)
		}
		sign = func(*http.Request) error { return nil }
		if _, err := client.GetAttr(t.Context(), file.Inode.ID); !object.IsKind(err, object.KindUnauthenticated) {
			t.Errorf("without the key: %v", err)
		}
	})
}

func TestAllowAnonymousAdmitsOtherUsers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		withPrivateAndPublicObjects(t, Options{AllowAnonymous: true}).asStranger().want(200, "GET", "/objects/assets/private", "")
	})
}

func TestHandlerChecksTheUserBehindAnotherServer(t *testing.T) {
	f := newFixture(t, Options{})
	for remote, want := range map[string]int{"": 200, "127.0.0.1:1": 401} {
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if remote != "" { // which has no socket on this machine
				r.RemoteAddr = remote
			}
			f.s.Handler().ServeHTTP(w, r)
		}))
		f.addr = front.Listener.Addr().String()
		f.want(want, "GET", "/buckets", "")
		front.Close()
	}
}

func TestPagesOfOtherSitesReadOnlyPublicObjects(t *testing.T) {
	for name, opts := range map[string]Options{"by default": {}, "with anonymous access": {AllowAnonymous: true}} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				f := withPrivateAndPublicObjects(t, opts)
				for _, site := range []string{"cross-site", "same-site"} {
					f.wantEveryRouteToRefuse(403, http.Header{"Sec-Fetch-Site": {site}})
					marked := "Sec-Fetch-Site: " + site
					f.want(403, "GET", "/objects/assets/private", "", marked, as(f.root)) // a password that the browser has saved
					for _, path := range []string{"/", "/healthz", "/objects/assets/public"} {
						f.want(200, "GET", path, "", marked)
					}
				}
				for _, site := range []string{"same-origin", "none"} {
					f.want(200, "GET", "/objects/assets/private", "", "Sec-Fetch-Site: "+site)
				}

				// A browser marks nothing for http://0.0.0.0, so the response has to keep other sites out.
				for key, want := range map[string][]string{"private": {"same-origin"}, "public": nil} {
					got := f.want(200, "GET", "/objects/assets/"+key, "", "User-Agent: Mozilla/5.0").header["Cross-Origin-Resource-Policy"]
					if !slices.Equal(got, want) {
						t.Errorf("the %s object has the resource policy %q, want %q", key, got, want)
					}
				}
			})
		})
	}
}

func TestSavedPasswordDoesNotServeAnotherSite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := withPrivateAndPublicObjects(t, Options{RequireAuth: true})
		included := []string{as(f.root), "Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: no-cors"}
		f.want(401, "GET", "/objects/assets/private", "", included...)
		f.want(200, "GET", "/objects/assets/public", "", included...)
		f.want(200, "GET", "/objects/assets/private", "", as(f.root), "Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: navigate")

		// A browser marks nothing for plain HTTP off loopback.
		for key, want := range map[string][]string{"private": {"same-origin"}, "public": nil} {
			got := f.want(200, "GET", "/objects/assets/"+key, "", as(f.root), "User-Agent: Mozilla/5.0").header["Cross-Origin-Resource-Policy"]
			if !slices.Equal(got, want) {
				t.Errorf("the %s object has the resource policy %q, want %q", key, got, want)
			}
		}
	})
}

func TestOwnersLinkWorksForOthersUntilItExpires(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := withPrivateAndPublicObjects(t, Options{})
		var link api.Share
		check(t, json.Unmarshal([]byte(f.want(200, "POST", "/objects/assets/private?share=60", "").body), &link))
		f.want(200, "GET", link.Path, "")
		f.want(200, "GET", link.Path, "", "Sec-Fetch-Site: cross-site")
		f.want(401, "GET", strings.Replace(link.Path, "/private", "/other", 1), "", "Sec-Fetch-Site: cross-site")
		time.Sleep(2 * time.Minute)
		f.want(401, "GET", link.Path, "")
	})
}
