package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// target is a file in a bucket's directory.
type target struct {
	dir, file object.InodeID
	name      string
	draft     object.InodeID // of the file
	hints     []string       // headers
}

// target creates a target whose names and content all contain "hidden".
func (f *fixture) target(bucket string) target {
	f.t.Helper()
	f.targets++
	dir, name := fmt.Sprintf("hidden-dir%d", f.targets), "hidden-file"
	o, err := f.client.Put(f.t.Context(), bucket, dir+"/"+name, strings.NewReader("hidden-content"), api.PutOptions{Meta: map[string]string{"a": "hidden-meta"}})
	if err != nil {
		f.t.Fatal(err)
	}
	d, err := f.client.Resolve(f.t.Context(), bucket, dir)
	if err != nil {
		f.t.Fatal(err)
	}
	draft, err := f.client.Draft(f.t.Context(), object.InodeID(o.Inode))
	if err != nil {
		f.t.Fatal(err)
	}
	t := target{draft: draft.ID, dir: d.ID, file: object.InodeID(o.Inode), name: name}
	t.hints = []string{hintHeader(t.file, t)}
	return t
}

// hintHeader returns a header that claims that ino is at the target's location.
func hintHeader(ino object.InodeID, at target) string {
	return api.HeaderWay + ": " + api.FormatWay(ino, object.Spot{Dir: at.dir, Name: at.name})
}

// inodeRoute describes a request about a target. with is the second target of a two-inode route.
type inodeRoute struct {
	query   string
	body    func(on, with target) string
	changes bool
	two     bool
	closed  bool // requires a role on all buckets
	noInode bool // its path names no inode, and it has a test of its own
	// mixed: the second inode may be in another bucket that the user may read.
	mixed bool
}

func text(s string) func(target, target) string { return func(target, target) string { return s } }

// inodeRoutes lists every route that takes inode IDs or returns those of all buckets.
func inodeRoutes() map[string]inodeRoute {
	const lock, lockQuery = `{"class":"flock","owner":"1"}`, "?class=flock&owner=1"
	session := strings.Repeat("5", 32)
	return map[string]inodeRoute{
		"GET /fs/inodes/:inode":              {},
		"PATCH /fs/inodes/:inode":            {body: text(`{"mode":384}`), changes: true},
		"GET /fs/inodes/:inode/content":      {},
		"GET /fs/reads":                      {noInode: true},
		"GET /fs/contents":                   {noInode: true},
		"GET /fs/dirs/:inode/delegation":     {},
		"PUT /fs/dirs/:inode/delegation":     {query: "?name=new", changes: true},
		"POST /fs/delegations/renew":         {body: text(`{"node":"n","epoch":1,"seq":1}`), noInode: true},
		"POST /fs/delegations/batch":         {noInode: true},
		"POST /fs/delegations/claim":         {noInode: true},
		"POST /fs/delegations/log":           {noInode: true},
		"POST /fs/delegations/unclaim":       {noInode: true},
		"PUT /fs/inodes/:inode/content":      {query: "?offset=0", body: text("x"), changes: true},
		"PATCH /fs/inodes/:inode/content":    {query: "?ranges=0-0,2-2", body: text("xy"), changes: true},
		"DELETE /fs/inodes/:inode/content":   {query: "?offset=0&length=1", changes: true},
		"GET /fs/inodes/:inode/seek":         {query: "?offset=0"},
		"GET /fs/inodes/:inode/fingerprints": {},
		"GET /fs/inodes/:inode/names":        {},
		"PUT /fs/inodes/:inode/xattr":        {query: "?name=user.a", body: text("x"), changes: true},
		"DELETE /fs/inodes/:inode/xattr":     {query: "?name=user.a", changes: true},
		"POST /fs/inodes/:inode/copy": {body: func(_, with target) string {
			return fmt.Sprintf(`{"source":"%s","source_offset":0,"offset":0,"length":1}`, with.file)
		}, changes: true, two: true, mixed: true},
		"POST /fs/inodes/:inode/draft":        {changes: true},
		"POST /fs/inodes/:inode/publish":      {body: func(on, _ target) string { return fmt.Sprintf(`{"draft":"%s"}`, on.draft) }, changes: true},
		"POST /fs/inodes/:inode/locks":        {body: text(lock)},
		"POST /fs/inodes/:inode/locks/wait":   {body: text(`{"class":"flock","owner":"1","wait_ms":1}`)},
		"POST /fs/inodes/:inode/locks/cancel": {},
		"GET /fs/inodes/:inode/locks":         {query: lockQuery},
		"DELETE /fs/inodes/:inode/locks":      {query: lockQuery},

		"GET /fs/dirs/:inode/entries":  {query: "?plus"},
		"GET /fs/dirs/:inode/entry":    {query: "?name=hidden-file"},
		"POST /fs/dirs/:inode/entry":   {query: "?name=new", body: text(`{"type":"file"}`), changes: true},
		"PUT /fs/dirs/:inode/entry":    {query: "?name=new", body: text("x"), changes: true},
		"DELETE /fs/dirs/:inode/entry": {query: "?name=hidden-file", changes: true},
		"POST /fs/dirs/:inode/link":    {query: "?name=new", body: func(_, with target) string { return fmt.Sprintf(`{"inode":"%s"}`, with.file) }, changes: true, two: true},
		"POST /fs/dirs/:inode/rename": {body: func(on, with target) string {
			return fmt.Sprintf(`{"name":"%s","new_dir":"%s","new_name":"new"}`, on.name, with.dir)
		},
			changes: true, two: true},
		"POST /fs/dirs/:inode/whiteout": {body: func(on, with target) string {
			return fmt.Sprintf(`{"name":"%s","new_dir":"%s","new_name":"new"}`, on.name, with.dir)
		},
			changes: true, two: true},
		"POST /fs/dirs/:inode/snap":    {body: func(on, with target) string { return fmt.Sprintf(`{"name":"%s","inode":"%s"}`, on.name, with.file) }, changes: true, two: true},
		"POST /fs/dirs/:inode/room":    {body: text(`{"least":1,"most":1}`), changes: true},
		"POST /fs/dirs/:inode/keep":    {changes: true},
		"GET /fs/usage":                {query: "?inode=INODE"},
		"GET /fs/dirs/:inode/versions": {},
		"POST /fs/dirs/:inode/tmpfile": {body: text(`{"session":"` + session + `","node":{"type":"file"}}`), changes: true},
		"POST /fs/hold":                {body: func(on, _ target) string { return fmt.Sprintf(`{"session":"%s","inodes":["%s"]}`, session, on.file) }},
		"POST /fs/release":             {noInode: true},
		"POST /fs/accessed":            {noInode: true},
		"GET /fs/resolve":              {query: "?bucket=hers&path=", closed: true},
		"GET /events":                  {noInode: true},
	}
}

// callRoute sends a route's request about a target.
func (f *fixture) callRoute(route string, r inodeRoute, on, with target, headers ...string) answered {
	f.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	ino := on.file
	if strings.Contains(path, "/dirs/") {
		ino = on.dir
	}
	body := ""
	if r.body != nil {
		body = r.body(on, with)
	}
	f.targets++
	if strings.HasSuffix(path, "/delegation") {
		headers = append(headers, fmt.Sprintf("%s: %032x", api.HeaderHolder, f.targets), api.HeaderNode+`: {"node":{"type":"file"}}`)
	}
	if method != "GET" {
		headers = append(headers, api.HeaderSession+": "+strings.Repeat("5", 32), fmt.Sprintf("%s: %d", api.HeaderSeq, f.targets))
	}
	return f.ask(method, strings.ReplaceAll(path, ":inode", ino.String())+strings.ReplaceAll(r.query, "INODE", ino.String()), body, headers...)
}

// refused reports whether the response denies access and reveals nothing.
func (a answered) refused() bool {
	kind := object.ParseKind(a.header.Get(api.HeaderError))
	return (kind == object.KindPermission || kind == object.KindStale) && !strings.Contains(a.body, "hidden") && a.header.Get("Etag") == "" && a.header.Get(api.HeaderInode) == ""
}

// A user can do what their role on the inode's bucket allows, and learns nothing about other
// buckets. Each route is tried with each kind of false hint. A route missing from the table fails.
func TestInodeRoutesIsolateBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		for bucket, role := range map[string]string{"hers": "write", "also": "write", "lent": "read", "keeps": "write", "kept": "write", "secret": ""} {
			if _, err := f.client.CreateBucket(t.Context(), bucket, "admin"); err != nil {
				t.Fatal(err)
			}
			if role != "" {
				f.grant("ana", bucket, role)
			}
		}
		for _, to := range []struct {
			bucket string
			on     bool
		}{{"keeps", true}, {"kept", true}, {"kept", false}} {
			if _, err := f.client.SetVersioning(t.Context(), to.bucket, to.on); err != nil {
				t.Fatal(err)
			}
		}
		f.want(200, "POST", "/fs/sessions/"+strings.Repeat("5", 32), "", as(ana))
		table := inodeRoutes()
		for _, r := range f.s.engine.Routes() {
			route := r.Method + " " + r.Path
			c, known := table[route]
			if !known {
				if strings.Contains(r.Path, ":inode") || strings.HasPrefix(r.Path, "/fs/") && !strings.HasPrefix(r.Path, "/fs/sessions/") {
					t.Errorf("%s takes inode numbers and has no verdict: say in numberedRoutes how it is asked", route)
				}
				continue
			}
			if c.noInode {
				continue
			}
			f.want(200, "PUT", "/fs/sessions/"+strings.Repeat("5", 32), "", as(ana)) // renews the lease
			hers, secret := f.target("hers"), f.target("secret")
			try := func(what string, want bool, on, with target, headers ...string) answered {
				t.Helper()
				a := f.callRoute(route, c, on, with, append(headers, as(ana))...)
				if a.refused() == want {
					t.Errorf("%s: %s: %d %s", route, what, a.status, a.body)
				}
				return a
			}
			try("her own", !c.closed, hers, hers, hers.hints...)
			hers = f.target("hers")
			try("her own without a hint", !c.closed, hers, hers)
			lent := f.target("lent")
			try("what she may read", !c.closed && !c.changes, lent, lent, lent.hints...)
			for _, bucket := range []string{"keeps", "kept"} {
				file := f.target(bucket)
				try("what may have earlier versions", !c.closed, file, file, file.hints...)
			}
			there := try("another's", false, secret, secret, secret.hints...)
			try("another's without a way", false, secret, secret)
			hers = f.target("hers")
			try("another's, said to be hers", false, secret, secret, hintHeader(secret.file, hers))
			drafted := secret
			drafted.file = secret.draft
			try("the draft of another's, said to be hers", false, drafted, drafted, hintHeader(secret.draft, hers))
			if !c.closed {
				gone := target{dir: secret.dir + 1<<20, file: secret.file + 1<<20, name: secret.name}
				missing := try("what is not there", false, gone, gone, hintHeader(gone.file, gone))
				tidy := func(a answered, at target) string {
					return strings.NewReplacer(at.dir.String(), "N", at.file.String(), "N", a.header.Get(api.HeaderRequestID), "ID").Replace(a.body)
				}
				if missing.status != there.status || tidy(missing, gone) != tidy(there, secret) {
					t.Errorf("%s: what is there can be told from what is not: %s, %s", route, there.body, missing.body)
				}
			}
			if !c.two {
				continue
			}
			try("hers with another's", false, hers, secret, append(hers.hints, secret.hints...)...)
			try("hers with another's, said to be hers", false, hers, secret, append(hers.hints, hintHeader(secret.file, hers))...)
			try("another's with hers", false, secret, hers, append(hers.hints, secret.hints...)...)
			try("hers with what she may read", c.mixed, hers, lent, append(hers.hints, lent.hints...)...)
			also := f.target("also")
			a := f.callRoute(route, c, hers, also, append(hers.hints, also.hints[0], as(ana))...)
			if got := a.header.Get(api.HeaderError); c.mixed != (got == "") || !c.mixed && got != object.KindCrossDevice.String() {
				t.Errorf("%s: from one bucket to another: %d %s", route, a.status, a.body)
			}
		}
		eve := f.user("eve")
		f.want(403, "POST", "/fs/sessions/"+strings.Repeat("6", 32), "", as(eve))
		for _, path := range []string{"/fs/inodes/0000000000000001", "/fs/dirs/0000000000000001/entries", "/fs/usage"} {
			if a := f.want(403, "GET", path, "", as(eve)); strings.Contains(a.body, "all buckets") {
				t.Errorf("%s advises more access than a mount needs: %s", path, a.body)
			}
		}
	})
}

func TestInodeIsReauthorizedAfterBody(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		roots := map[string]object.InodeID{}
		for _, name := range []string{"hers", "secret"} {
			b, err := f.client.CreateBucket(t.Context(), name, "admin")
			check(t, err)
			roots[name] = object.InodeID(b.Root)
		}
		f.grant("ana", "hers", "write")
		f.want(200, "POST", "/fs/sessions/"+strings.Repeat("5", 32), "", as(ana))
		for route, c := range inodeRoutes() {
			if !strings.Contains(route, ":inode") || c.body == nil {
				continue
			}
			f.want(200, "PUT", "/fs/sessions/"+strings.Repeat("5", 32), "", as(ana))
			on := f.target("hers")
			name := fmt.Sprintf("hidden-dir%d", f.targets)
			changes := func() (list [2]uint64) {
				for i, ino := range []object.InodeID{on.dir, on.file} {
					n, err := f.node.GetAttr(t.Context(), ino)
					if err != nil {
						t.Error(err)
						break
					}
					list[i] = n.Change
				}
				return list
			}
			var before [2]uint64
			f.meanwhile = func() {
				if err := f.client.Rename(t.Context(), roots["hers"], name, roots["secret"], name, api.RenameFlags{}); err != nil {
					t.Error(err)
				}
				before = changes()
			}
			a := f.callRoute(route, c, on, on, append(on.hints, as(ana))...)
			if f.meanwhile != nil {
				t.Fatalf("%s: refused before its body came: %d %s", route, a.status, a.body)
			}
			if !a.refused() {
				t.Errorf("%s: what went to another bucket while the body came: %d %s", route, a.status, a.body)
			}
			if after := changes(); after != before {
				t.Errorf("%s: it was changed all the same: %v, then %v", route, before, after)
			}
		}
	})
}

// Whether or not the disks have free space for all of a quota, what others store on them stays hidden.
func TestRestrictedUserSeesItsQuotaAsCapacity(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		hers, err := f.client.CreateBucket(t.Context(), "hers", "admin")
		check(t, err)
		f.grant("ana", "hers", "write")
		f.want(201, "PUT", "/objects/hers/x", "12345", as(ana))
		for _, quota := range []int64{1 << 49, 1000} {
			_, err = f.client.SetQuota(t.Context(), "hers", api.Quota{Bytes: quota})
			check(t, err)
			var got api.Usage
			check(t, json.Unmarshal([]byte(f.want(200, "GET", "/fs/usage?inode="+object.InodeID(hers.Root).String(), "", as(ana)).body), &got))
			disks, err := f.client.StatFS(t.Context(), 0)
			check(t, err)
			fits := got.FreeBytes == uint64(quota-5)
			if quota > 1000 {
				fits = isRounded(got.FreeBytes) && got.FreeBytes <= disks.FreeBytes && got.FreeBytes > disks.FreeBytes/8*7
			}
			if !fits || got.TotalBytes != got.FreeBytes+5 || got.Quota != (quota == 1000) || got.TotalInodes != got.FreeInodes {
				t.Errorf("under a quota of %d she sees %+v of %+v", quota, got, disks)
			}
		}
	})
}

// isRounded reports whether a number has at most four significant bits.
func isRounded(n uint64) bool { return n>>bits.TrailingZeros64(n|1<<63) < 16 }

// showsOnlyRoundedSpace reports whether a response of /fs/usage has neither a quota nor any usage.
func showsOnlyRoundedSpace(t *testing.T, body string) bool {
	var u api.Usage
	check(t, json.Unmarshal([]byte(body), &u))
	return u == api.Usage{TotalBytes: u.FreeBytes, FreeBytes: u.FreeBytes, TotalInodes: u.FreeInodes, FreeInodes: u.FreeInodes} &&
		isRounded(u.FreeBytes) && isRounded(u.FreeInodes)
}

// A bucket's quota stays hidden even if it counts a file that the user can access.
func TestUsageHidesUnreadableBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		hers, err := f.client.CreateBucket(t.Context(), "hers", "admin")
		check(t, err)
		_, err = f.client.CreateBucket(t.Context(), "secret", "admin")
		check(t, err)
		f.grant("ana", "hers", "write")
		const quota = 123_456_789
		_, err = f.client.SetQuota(t.Context(), "secret", api.Quota{Bytes: quota})
		check(t, err)
		file := f.target("secret")
		_, err = f.client.Link(t.Context(), file.file, object.InodeID(hers.Root), "shared")
		check(t, err)
		way := api.HeaderWay + ": " + api.FormatWay(file.file, object.Spot{Dir: object.InodeID(hers.Root), Name: "shared"})
		usage := "/fs/usage?inode=" + file.file.String()
		if a := f.want(200, "GET", usage, "", as(f.root)); !strings.Contains(a.body, fmt.Sprint(quota)) {
			t.Fatalf("the quota does not show to who may see it: %s", a.body)
		}
		if a := f.want(200, "GET", usage, "", as(ana), way); !showsOnlyRoundedSpace(t, a.body) {
			t.Errorf("she sees %s", a.body)
		}
		f.want(200, "GET", "/fs/usage", "", as(ana))
		write := func(headers ...string) (w api.Written) {
			t.Helper()
			a := f.want(200, "PUT", "/fs/inodes/"+file.file.String()+"/content?offset=0", "x", headers...)
			check(t, json.Unmarshal([]byte(a.body), &w))
			return w
		}
		if w := write(as(f.root)); w.Inode.Room == nil {
			t.Fatal("who may see the quota is not told of the room")
		}
		if w := write(as(ana), way); w.Inode.Room != nil {
			t.Errorf("she is told that there is room for %d bytes", *w.Inode.Room)
		}
	})
}

func TestRestrictedLockWaitsLeaveStreamsFree(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true, MaxStreams: 1})
		ana := f.user("ana")
		_, err := f.client.CreateBucket(t.Context(), "hers", "admin")
		check(t, err)
		f.grant("ana", "hers", "write")
		at := f.target("hers")
		wait := func(session string) answered {
			id := strings.Repeat(session, 32)
			f.want(200, "POST", "/fs/sessions/"+id, "", as(ana))
			return f.ask("POST", "/fs/inodes/"+at.file.String()+"/locks/wait", `{"class":"flock","owner":"1","wait_ms":1}`, as(ana), at.hints[0], api.HeaderSession+": "+id, api.HeaderSeq+": 1")
		}
		f.want(200, "POST", "/fs/sessions/"+strings.Repeat("5", 32), "", as(ana))
		var second answered
		f.meanwhile = func() {
			second = wait("6")
			if stream, err := f.client.Events(t.Context(), nil); err != nil {
				t.Errorf("an event stream at the same time: %v", err)
			} else {
				stream.Close()
			}
		}
		if a := f.callRoute("POST /fs/inodes/:inode/locks/wait", inodeRoutes()["POST /fs/inodes/:inode/locks/wait"], at, at, at.hints[0], as(ana)); a.status != 200 {
			t.Errorf("the first wait: %d %s", a.status, a.body)
		}
		if second.header.Get(api.HeaderError) != object.KindOverload.String() {
			t.Errorf("a second wait at the same time: %d %s", second.status, second.body)
		}
		if a := wait("7"); a.status != 200 {
			t.Errorf("a wait afterwards: %d %s", a.status, a.body)
		}
	})
}

func (f *fixture) grant(user, bucket, role string) {
	f.t.Helper()
	if err := f.client.Grant(f.t.Context(), user, api.Grant{Bucket: api.Name(bucket), Role: role}); err != nil {
		f.t.Fatal(err)
	}
}

func TestRootListsOnlyReadableBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		const top = "/fs/inodes/0000000000000001"
		const in = "/fs/dirs/0000000000000001/"
		for _, name := range []string{"aaa", "bbb", "ccc"} {
			if _, err := f.client.CreateBucket(t.Context(), name, "admin"); err != nil {
				t.Fatal(err)
			}
		}
		f.grant("ana", "aaa", "write")
		f.grant("ana", "ccc", "read")
		before := f.want(200, "GET", top, "", as(ana)).body
		list := func(query string) (names string, cursor api.Name) {
			t.Helper()
			var page api.DirPage
			if err := json.Unmarshal([]byte(f.want(200, "GET", in+"entries"+query, "", as(ana)).body), &page); err != nil {
				t.Fatal(err)
			}
			for _, e := range page.Entries {
				names += string(e.Name) + " "
				if strings.Contains(query, "plus") && (e.Attr == nil || e.Attr.Meta != nil) {
					t.Errorf("%+v", e.Attr)
				}
			}
			return names, page.Cursor
		}
		if names, _ := list("?plus"); names != "aaa ccc " {
			t.Errorf("she sees %q", names)
		}
		if names, next := list("?limit=1"); names != "aaa " || next == "" {
			t.Errorf("the first page has %q, then %q", names, next)
		} else if names, next := list("?limit=1&cursor=" + string(next)); names != "ccc " || next != "" {
			t.Errorf("the second page has %q, then %q", names, next)
		}
		var root api.Inode
		if err := json.Unmarshal([]byte(f.want(200, "GET", in+"entry?name=aaa", "", as(ana)).body), &root); err != nil || root.Meta != nil {
			t.Errorf("%+v, %v", root.Inode, err)
		}
		f.want(200, "GET", "/fs/inodes/"+root.ID.String(), "", as(ana))
		there, missing := f.want(404, "GET", in+"entry?name=bbb", "", as(ana)), f.want(404, "GET", in+"entry?name=zzz", "", as(ana))
		if strings.NewReplacer(there.header.Get(api.HeaderRequestID), missing.header.Get(api.HeaderRequestID), "bbb", "zzz").Replace(there.body) != missing.body {
			t.Errorf("a bucket of others can be told from none: %s, %s", there.body, missing.body)
		}
		f.want(403, "POST", in+"entry?name=ddd", `{"type":"dir"}`, as(ana))
		f.want(403, "DELETE", in+"entry?name=aaa&dir", "", as(ana))
		f.want(403, "PATCH", top, `{"mode":448}`, as(ana))
		f.want(403, "GET", top+"/locks?class=flock&owner=1", "", as(ana))
		f.want(403, "GET", top+"/content", "", as(ana))
		f.want(403, "PATCH", "/fs/inodes/"+root.ID.String(), `{"meta":{"bucketdb-owner":"ana"}}`, as(ana))
		if a := f.want(200, "GET", "/fs/usage?inode="+root.ID.String(), "", as(ana)); !showsOnlyRoundedSpace(t, a.body) {
			t.Errorf("how full the disks are: %s", a.body)
		}
		if after := f.want(200, "GET", top, "", as(ana)).body; after != before {
			t.Errorf("the top changes with the buckets of others: %s, %s", before, after)
		}
	})
}

// An inode's current location decides, regardless of caches and of who created it.
func TestInodeAccessFollowsMoves(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ctx, ana := t.Context(), f.user("ana")
		var roots []object.InodeID
		for _, name := range []string{"hers", "secret"} {
			b, err := f.client.CreateBucket(ctx, name, "admin")
			if err != nil {
				t.Fatal(err)
			}
			roots = append(roots, object.InodeID(b.Root))
		}
		f.grant("ana", "hers", "write")
		at := f.target("hers")
		file, dir := "/fs/inodes/"+at.file.String(), "/fs/dirs/"+at.dir.String()
		root := "/fs/dirs/" + roots[0].String()
		refused := func(what string, a answered) {
			t.Helper()
			if !a.refused() {
				t.Errorf("%s: %d %s", what, a.status, a.body)
			}
		}
		token := []string{as(ana), api.HeaderSession + ": " + strings.Repeat("7", 32), api.HeaderSeq + ": 1"}
		f.want(201, "POST", root+"/entry?name=made", `{"type":"dir"}`, token...)
		second := []string{as(ana), token[1], api.HeaderSeq + ": 2"}
		f.want(201, "POST", dir+"/entry?name=beside", `{"type":"dir"}`, second...)
		f.want(200, "GET", file, "", as(ana), at.hints[0])

		// A rename within the bucket keeps access.
		if err := f.client.Rename(ctx, at.dir, at.name, at.dir, "renamed", api.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		f.want(200, "GET", file, "", as(ana), at.hints[0])
		// The file is linked into another bucket and unlinked here.
		if _, err := f.client.Link(ctx, at.file, roots[1], "linked"); err != nil {
			t.Fatal(err)
		}
		f.want(200, "GET", file, "", as(ana), at.hints[0])
		f.want(200, "GET", file, "", as(ana)) // as by a file handle
		if err := f.client.Unlink(ctx, at.dir, "renamed"); err != nil {
			t.Fatal(err)
		}
		refused("a file whose stored name is outdated", f.ask("GET", file, "", as(ana)))
		refused("a file whose last name is elsewhere", f.ask("GET", file, "", as(ana), at.hints[0]))
		refused("the same by its true way", f.ask("GET", file, "", as(ana), api.HeaderWay+": "+api.FormatWay(at.file, object.Spot{Dir: roots[1], Name: "linked"})))

		// The user's new file moves away, and she replays the request that created it.
		if err := f.client.Rename(ctx, roots[0], "made", roots[1], "taken", api.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		refused("a request that is repeated", f.ask("POST", root+"/entry?name=made", `{"type":"dir"}`, append(token, api.HeaderRetry+": 1")...))
		// A directory beside its parent has a stored result, as a file has. That shows nothing of its later life.
		if err := f.client.Rename(ctx, at.dir, "beside", roots[1], "beside", api.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		if a := f.ask("POST", dir+"/entry?name=beside", `{"type":"dir"}`, append(second, api.HeaderRetry+": 1")...); strings.Contains(a.body, roots[1].String()) {
			t.Errorf("the repeated request shows the directory in its new bucket: %d %s", a.status, a.body)
		}

		// A directory moves away with its contents, and back.
		other := f.target("hers")
		in, path := "/fs/dirs/"+other.dir.String()+"/entries", "/fs/inodes/"+other.file.String()
		f.want(200, "GET", in, "", as(ana))
		name := fmt.Sprintf("hidden-dir%d", f.targets)
		if err := f.client.Rename(ctx, roots[0], name, roots[1], "d", api.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		refused("a directory that was moved", f.ask("GET", in, "", as(ana)))
		refused("a file in it", f.ask("GET", path, "", as(ana), other.hints[0]))
		// Neither the root directory nor a deleted bucket contains files.
		refused("a file said to be at the top", f.ask("GET", path, "", as(ana), api.HeaderWay+": "+api.FormatWay(other.file, object.Spot{Dir: object.RootInode, Name: "x"})))
		refused("ways in a circle", f.ask("GET", path, "", as(ana), hintHeader(other.file, target{dir: at.file, name: "x"}), hintHeader(at.file, target{dir: other.file, name: "x"})))
		if err := f.client.Rename(ctx, roots[1], "d", roots[0], name, api.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		f.want(200, "GET", in, "", as(ana))
		f.want(200, "GET", path, "", as(ana), other.hints[0])

		// The role is revoked.
		f.grant("ana", "hers", "read")
		f.want(403, "PATCH", path, `{"mode":384}`, as(ana), other.hints[0])
		f.want(200, "GET", path, "", as(ana), other.hints[0])
		f.grant("ana", "hers", "none")
		f.want(403, "GET", path, "", as(ana), other.hints[0])
	})
}

// Global and per-bucket roles add up. Policies and tags stay inaccessible, and noncurrent versions unchanged.
func TestInodeAccessCombinesRoles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana, bob := f.user("ana"), f.user("bob")
		f.grant("ana", "assets", "write")
		f.grant("bob", "assets", "write")
		f.grant("bob", api.AllBuckets, "read")
		if _, err := f.client.CreateBucket(t.Context(), "other", "admin"); err != nil {
			t.Fatal(err)
		}
		in, out := f.target("assets"), f.target("other")
		path := func(ino object.InodeID) string { return "/fs/inodes/" + ino.String() }
		f.want(200, "GET", path(out.file), "", as(bob))
		f.want(200, "GET", path(in.file), "", as(bob))
		f.want(200, "PATCH", path(in.file), `{"mode":384}`, as(bob), in.hints[0])
		if a := f.ask("PATCH", path(out.file), `{"mode":384}`, as(bob), out.hints[0]); a.status != http.StatusForbidden && a.status != http.StatusGone {
			t.Errorf("%d %s", a.status, a.body)
		}
		f.want(200, "POST", path(in.file)+"/copy", fmt.Sprintf(`{"source":"%s","source_offset":0,"offset":0,"length":1}`, out.file), as(bob), in.hints[0])

		for _, name := range []string{object.XattrTags, "trusted.bucketdb.acl"} {
			f.want(204, "PUT", path(in.file)+"/xattr?name="+name, "a=hidden", as(f.root))
			f.want(403, "PUT", path(in.file)+"/xattr?name="+name, "a=b", as(ana), in.hints[0])
			f.want(403, "DELETE", path(in.file)+"/xattr?name="+name, "", as(ana), in.hints[0])
			f.want(403, "POST", "/fs/dirs/"+in.dir.String()+"/entry?name=tagged", `{"type":"file","xattrs":[{"name":"`+name+`","value":"YT1i"}]}`, as(ana))
		}
		if a := f.want(200, "GET", path(in.file), "", as(ana), in.hints[0]); strings.Contains(a.body, "trusted.") {
			t.Errorf("%s", a.body)
		}
		if a := f.want(200, "GET", path(in.file), "", as(f.root)); !strings.Contains(a.body, object.XattrTags) {
			t.Errorf("root sees %s", a.body)
		}

		if _, err := f.client.SetVersioning(t.Context(), "assets", true); err != nil {
			t.Fatal(err)
		}
		key := fmt.Sprintf("/objects/assets/hidden-dir%d/%s", f.targets-1, in.name)
		f.want(200, "GET", key, "", as(f.root))
		f.want(201, "PUT", key, "hidden-new", as(f.root))
		if a := f.want(200, "GET", path(in.file), "", as(ana)); strings.Contains(a.body, "ticket") {
			t.Errorf("an earlier version has a ticket: %s", a.body)
		}
		if a := f.ask("PUT", path(in.file)+"/content?offset=0", "x", as(ana), in.hints[0]); !a.refused() {
			t.Errorf("a write to an earlier version by its number: %d %s", a.status, a.body)
		}

		dir := "/fs/dirs/" + in.dir.String() + "/entries"
		f.want(200, "GET", dir, "", as(ana))
		f.rule(`{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/none'}`)
		if a := f.want(403, "GET", dir, "", as(ana)); !strings.Contains(a.body, "policy") {
			t.Errorf("%s", a.body)
		}
		f.want(200, "GET", dir, "", as(bob))
	})
}

func TestInodeAccessEvaluatesDenials(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		f.grant("ana", "assets", "write")
		path := "/fs/inodes/" + f.target("assets").file.String()
		const all = `'Principal':'*','Action':'s3:*','Resource':['arn:aws:s3:::assets','arn:aws:s3:::assets/*']`
		for statement, want := range map[string][2]int{ // for a read and a write
			all + `,'Condition':{'Bool':{'aws:SecureTransport':'false'}}`:                                     {403, 403},
			all + `,'Condition':{'Bool':{'aws:SecureTransport':'true'}}`:                                      {200, 200},
			all + `,'Condition':{'IpAddress':{'aws:SourceIp':'203.0.113.0/24'}}`:                              {200, 200},
			all + `,'Condition':{'NotIpAddress':{'aws:SourceIp':'203.0.113.0/24'}}`:                           {403, 403},
			all + `,'Condition':{'StringNotEquals':{'aws:username':'ana'}}`:                                   {200, 200},
			all + `,'Condition':{'StringEquals':{'s3:ExistingObjectTag/class':'secret'}}`:                     {403, 403},
			`'Principal':{'AWS':'bob'},'Action':'s3:*','Resource':'arn:aws:s3:::assets/*'`:                    {200, 200},
			`'Principal':'*','Action':'s3:DeleteObject','Resource':'arn:aws:s3:::assets/logs/*'`:              {200, 403},
			`'Principal':'*','Action':['s3:DeleteBucket','s3:PutBucketAcl'],'Resource':'arn:aws:s3:::assets'`: {200, 200},
		} {
			f.rule(`{'Effect':'Deny',` + statement + `}`)
			read, written := f.ask("GET", path, "", as(ana)), f.ask("PATCH", path, `{"mode":384}`, as(ana))
			if got := [2]int{read.status, written.status}; got != want {
				t.Errorf("%s: %v, want %v: %s", statement, got, want, written.body)
			}
		}
	})
}

func TestFileWithoutANameNeedsItsTicket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{RequireAuth: true}), t.Context()
		var users [2]*api.Client
		for i, name := range []string{"ana", "bob"} {
			users[i] = clientAt(t, f.addr, api.ClientOptions{Authorize: f.user(name).Authorize()})
			f.grant(name, "assets", "write")
		}
		ana, bob, at := users[0], users[1], f.target("assets")
		unlinked, err := ana.GetAttr(ctx, at.file)
		check(t, err)
		check(t, ana.Hold(ctx, []object.InodeID{at.file}))
		check(t, bob.Unlink(ctx, at.dir, at.name))
		unnamed, err := ana.Tmpfile(ctx, at.dir, api.NewNode{Type: api.Type(object.TypeRegular)})
		check(t, err)
		for _, n := range []*object.Inode{unlinked, unnamed} {
			ticketed := api.WithTickets(ctx, func(object.InodeID) api.Ticket { return api.Ticket(n.Ticket) })
			use := func(ctx context.Context, c *api.Client) []error {
				_, _, written := c.Write(ctx, n.ID, 0, strings.NewReader("x"), api.WriteOptions{Size: 1})
				_, read := c.ReadRange(ctx, n.ID, 0, make([]byte, 1), 0)
				return []error{written, read, c.Hold(ctx, []object.InodeID{n.ID})}
			}
			check(t, errors.Join(use(ticketed, ana)...))
			for _, err := range slices.Concat(use(ctx, ana), use(ctx, bob), use(ticketed, bob)) {
				if !object.IsKind(err, object.KindStale) {
					t.Errorf("without the user's ticket: %v", err)
				}
			}
			if files, err := bob.SmallFiles(ctx, []object.InodeID{n.ID}, 100); err != nil || len(files) > 0 {
				t.Errorf("among small files: %+v, %v", files, err)
			}
		}
	})
}

func TestTenantSeesWhatItChangesAndNothingElse(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := clientAt(t, f.addr, api.ClientOptions{Authorize: f.user("ana").Authorize()})
		f.grant("ana", "assets", "write")
		at, ctx := f.target("assets"), api.WithHolder(t.Context(), &api.Holder{ID: strings.Repeat("a", 32)})
		renamed, err := ana.RenameAndStat(ctx, object.Spot{Dir: at.dir, Name: at.name}, object.Spot{Dir: at.dir, Name: "new"}, api.RenameFlags{})
		if err != nil || renamed.Attr == nil || len(renamed.Dirs) != 1 {
			t.Fatalf("the rename returned %+v, %v", renamed, err)
		}
	})
}

func TestLatestNamesOmitUnreadableBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := clientAt(t, f.addr, api.ClientOptions{Authorize: f.user("ana").Authorize()})
		f.grant("ana", "assets", "write")
		secret, err := f.client.CreateBucket(t.Context(), "secret", "admin")
		check(t, err)
		at := f.target("assets")
		hers, other := object.Spot{Dir: at.dir, Name: at.name}, object.Spot{Dir: object.InodeID(secret.Root), Name: "link"}
		_, err = f.client.Link(t.Context(), at.file, other.Dir, other.Name)
		check(t, err)
		if names, err := f.client.LatestNames(t.Context(), at.file); err != nil || !slices.Equal(names, []object.Spot{other, hers}) {
			t.Errorf("root gets %v, %v", names, err)
		}
		hinted := api.WithWays(t.Context(), func(object.InodeID) []object.Spot { return []object.Spot{hers} })
		if names, err := ana.LatestNames(hinted, at.file); err != nil || !slices.Equal(names, []object.Spot{hers}) {
			t.Errorf("the user of one bucket gets %v, %v", names, err)
		}
	})
}

func TestDirectoriesOfVersionsAreClosed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		f.grant("ana", "assets", "write")
		_, err := f.client.SetVersioning(t.Context(), "assets", true)
		check(t, err)
		f.want(201, "PUT", "/objects/assets/dir/file", "first", as(f.root))
		sub := f.node.Subscribe(nil)
		defer sub.Close()
		f.want(201, "PUT", "/objects/assets/dir/file", "second", as(f.root))
		events, err := sub.Next(t.Context())
		check(t, err)
		var hidden []object.InodeID
		for _, e := range events {
			if e.Name == "dir" || strings.HasPrefix(e.Name, "\x00") {
				hidden = append(hidden, e.Inode)
			}
		}
		if len(hidden) != 2 {
			t.Fatalf("the events show the directories %v", hidden)
		}
		for _, dir := range hidden {
			f.want(410, "GET", "/fs/dirs/"+dir.String()+"/entries", "", as(ana))
			f.want(410, "POST", "/fs/dirs/"+dir.String()+"/entry?name=forged", `{"type":"file"}`, as(ana))
		}
	})
}
