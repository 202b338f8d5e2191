package server

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// assume is STS's AssumeRole. statements are those of a session policy, or "".
func (f *fixture) assume(from api.Credentials, statements string) api.Credentials {
	f.t.Helper()
	k, err := f.s.authority.Key(f.t.Context(), from.AccessKey)
	check(f.t, err)
	w := auth.Wish{Name: "test"}
	if statements != "" {
		w.Policy = `{"Statement":[` + statements + `]}`
	}
	k, err = f.s.authority.AssumeRole(f.t.Context(), k, w)
	check(f.t, err)
	return api.Credentials{AccessKey: k.ID, SecretKey: k.Secret}
}

func allowing(actions, resources string) string {
	return `{"Effect":"Allow","Action":[` + actions + `],"Resource":[` + strings.ReplaceAll(resources, "@", "arn:aws:s3:::") + `]}`
}

// Root under a policy for one prefix gets nothing else through any route.
func TestSessionPolicyBindsEveryRoute(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		f.want(201, "PUT", "/objects/assets/hidden-name", "hidden-content", as(f.root))
		f.want(201, "POST", "/buckets/assets/snapshots", `{"name":"s"}`, as(f.root))
		b, err := f.client.Bucket(t.Context(), "assets")
		check(t, err)
		narrow := as(f.assume(f.root, allowing(`"s3:*"`, `"@assets/pub/*"`)))
		fill := strings.NewReplacer(":bucket", "assets", "*key", "hidden-name", ":inode", object.InodeID(b.Root).String(), ":node", "node1",
			":partition", "1", ":snapshot", "s", ":provider", "corp", ":user", "root", ":key", "x")
		for _, r := range f.s.engine.Routes() {
			names := func(parts ...string) (found bool) {
				for _, part := range parts {
					found = found || strings.Contains(r.Path, part)
				}
				return found
			}
			if !names(":bucket", ":inode", "/cluster", "/users", "/providers", "/metrics", "/diagnosis", "/resolve") || names("/login") {
				continue // they name inodes in the body, or nothing
			}
			if a := f.ask(r.Method, fill.Replace(r.Path), "", narrow); a.status != 403 && a.status != 410 || strings.Contains(a.body, "hidden") {
				t.Errorf("%s %s: %d %s", r.Method, r.Path, a.status, a.body)
			}
		}
		f.want(201, "PUT", "/objects/assets/pub/d/x", "x", narrow)
		f.want(200, "GET", "/objects/assets/pub/d/x", "", narrow)
		for _, verb := range []string{"copy", "rename", "link"} {
			f.want(403, "POST", "/objects/assets/hidden-name?"+verb, `{"key":"pub/y"}`, narrow)
			f.want(403, "POST", "/objects/assets/pub/d/x?"+verb, `{"key":"y"}`, narrow)
		}
		f.want(403, "POST", "/objects/assets/pub/d/?rename", `{"key":"pub/e/"}`, narrow)
		f.want(403, "GET", "/buckets/assets/snapshots/s/inode?key=hidden-name", "", narrow)
		f.want(403, "GET", "/objects/assets/.snapshots/s/hidden-name", "", narrow)
		f.want(403, "POST", "/buckets", `{"name":"more"}`, narrow)
		if a := f.want(200, "GET", "/buckets", "", narrow); strings.Contains(a.body, "assets") {
			t.Error(a.body)
		}
	})
}

func TestSessionPolicyOnRoutesByInode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		file, whole := "/fs/inodes/"+f.file("x").String(), `"@assets","@assets/*"`
		deny := func(action, resource string) string {
			return allowing(`"*"`, `"*"`) + "," + strings.Replace(allowing(action, resource), "Allow", "Deny", 1)
		}
		for statements, want := range map[string][2]int{ // of a read, and of a change
			allowing(`"s3:*"`, whole):                     {200, 200},
			allowing(`"s3:Get*","s3:List*"`, whole):       {200, 403},
			allowing(`"s3:*"`, `"@assets","@assets/x*"`):  {410, 410},
			allowing(`"s3:*"`, `"@other","@other/*"`):     {410, 410},
			deny(`"s3:*"`, `"@other/*"`):                  {200, 200},
			deny(`"s3:DeleteObject"`, `"@assets/keep/*"`): {200, 403},
			deny(`"s3:GetObject"`, `"@*/secret"`):         {410, 410},
		} {
			who := as(f.assume(f.root, statements))
			if got := [2]int{f.ask("GET", file, "", who).status, f.ask("PATCH", file, `{"mode":384}`, who).status}; got != want {
				t.Errorf("%s: %v, want %v", statements, got, want)
			}
		}
	})
}

func TestSessionEndsWithItsKeyAndHasItsUsersRoles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		f.want(201, "PUT", "/objects/assets/x", "x", as(f.root))
		ana := f.user("ana")
		all, reads := as(f.assume(ana, allowing(`"*"`, `"*"`))), as(f.assume(ana, allowing(`"s3:GetObject"`, `"*"`)))
		f.want(403, "GET", "/objects/assets/x", "", all) // a policy adds nothing
		check(t, f.client.Grant(t.Context(), "ana", api.Grant{Bucket: "assets", Role: "read"}))
		f.want(200, "GET", "/objects/assets/x", "", all)
		f.want(403, "PUT", "/objects/assets/x", "x", all)
		link := f.share(reads)

		check(t, f.client.RemoveKey(t.Context(), "ana", ana.AccessKey))
		f.want(204, "POST", "/users/ana/keys", `{"access_key":"`+ana.AccessKey+`","secret_key":"another-secret"}`, as(f.root))
		f.want(401, "GET", "/objects/assets/x", "", all)
		f.want(401, "GET", link.Path, "")

		admin := as(f.assume(f.root, ""))
		f.want(200, "GET", "/users", "", admin)
		check(t, f.client.RevokeSessions(t.Context(), "root"))
		f.want(401, "GET", "/users", "", admin)
		f.want(200, "GET", "/users", "", as(f.root))
	})
}
