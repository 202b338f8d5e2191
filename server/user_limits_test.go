package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// limit changes limits as root.
func (f *fixture) limit(change string) {
	f.t.Helper()
	f.want(204, "PATCH", "/limits", change, as(f.root))
}

// mentions checks that a response has all of some pieces, and none of those that begin with "!".
func (f *fixture) mentions(a answered, pieces ...string) {
	f.t.Helper()
	for _, piece := range pieces {
		if text, absent := strings.CutPrefix(piece, "!"); strings.Contains(a.body, text) == absent {
			f.t.Errorf("want %s in %.3000s", piece, a.body)
		}
	}
}

func policyFor(principal, bucket string) string {
	return `{"Statement":{"Effect":"Allow","Principal":` + principal + `,"Action":"s3:GetObject","Resource":"arn:aws:s3:::` + bucket + `/*"}}`
}

func TestLimitsBindEveryWayToCreateABucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana, full := as(f.user("ana")), api.Status(object.KindQuota)
		mkdir := "/fs/dirs/" + object.RootInode.String() + "/entry?name="
		const dir, clone = `{"type":"dir","mode":493}`, "/buckets/old/snapshots/s/restore"
		f.grant("ana", "*", "write")
		f.want(201, "POST", "/buckets", `{"name":"old"}`, ana)
		f.want(201, "PUT", "/objects/old/x", strings.Repeat("x", 20_000), ana)
		f.want(201, "POST", "/buckets/old/snapshots", `{"name":"s"}`, ana)
		refusesAll := func(status int, cause string) {
			t.Helper()
			f.mentions(f.want(status, "POST", "/buckets", `{"name":"more"}`, ana), cause, "!remove objects")
			f.mentions(f.want(status, "POST", mkdir+"more", dir, ana), cause, "!remove objects")
			f.mentions(f.want(status, "POST", clone, `{"as":"more"}`, ana), cause, "!remove objects")
			f.want(409, "POST", "/buckets", `{"name":"old"}`, ana)
		}
		f.limit(`{"user":"*","set":{"buckets":0,"quota_bytes":10000}}`)
		refusesAll(403, "may not create buckets")

		f.limit(`{"user":"ana","set":{"buckets":4}}`)
		f.mentions(f.want(full, "POST", clone, `{"as":"cloned"}`, ana), "its quota is 10000")
		f.mentions(f.want(200, "POST", clone, `{"as":"cloned","dry_run":true}`, ana), `"key":"x"`, "its quota is 10000")
		f.want(404, "GET", "/buckets/cloned", "", ana)
		f.limit(`{"user":"ana","set":{"quota_bytes":30000,"quota_files":9,"quota_snapshot_bytes":7}}`)
		const quota = `"quota":{"bytes":30000,"files":9,"snapshot_bytes":7}`
		f.mentions(f.want(201, "POST", "/buckets", `{"name":"made"}`, ana), quota)
		f.want(201, "POST", mkdir+"mounted", dir, ana)
		f.mentions(f.want(200, "POST", clone, `{"as":"cloned"}`, ana), `"done":true`)
		for _, name := range []string{"made", "mounted", "cloned"} {
			f.mentions(f.want(200, "GET", "/buckets/"+name, "", ana), quota)
			f.want(full, "PUT", "/objects/"+name+"/big", strings.Repeat("x", 40_000), ana)
			f.want(403, "PATCH", "/buckets/"+name, `{"quota":{}}`, ana)
		}
		refusesAll(full, "4 of 4")
		f.want(403, "PATCH", "/limits", `{"user":"ana","set":{"buckets":-1}}`, ana)
		f.want(204, "DELETE", "/buckets/made", "", ana)
		f.want(201, "POST", "/buckets", `{"name":"more"}`, ana)

		t.Log("an administrator, as the CSI driver is, has only its own count, whichever owner it names")
		driver := as(f.user("driver"))
		f.grant("driver", "*", "owner")
		f.mentions(f.want(201, "POST", "/buckets", `{"name":"volume0","owner":"v0"}`, driver), "!quota")
		f.limit(`{"user":"driver","set":{"buckets":1,"quota_bytes":5}}`)
		f.mentions(f.want(201, "POST", "/buckets", `{"name":"volume1","owner":"v1"}`, driver), "!quota")
		f.want(full, "POST", "/buckets", `{"name":"volume2","owner":"v2"}`, driver)
	})
}

func TestLimitsCloseBucketsThatArePublic(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		ben, eve := as(f.user("ben")), as(f.user("eve"))
		f.rule("assets", "read", "groups", "web")
		owners := map[string]string{"roots": as(f.root), "bens": ben, "staffs": bearerOf(f.session(nil)),
			"webs": bearerOf(f.session(claims{"sub": "wes", "groups": "web"}))}
		for bucket, owner := range owners {
			f.want(201, "POST", "/buckets", `{"name":"`+bucket+`"}`, owner)
			f.want(201, "PUT", "/objects/"+bucket+"/x", "x", owner)
			f.want(204, "PUT", "/buckets/"+bucket+"/policy", policyFor(`"*"`, bucket), owner)
		}
		open := func(names string) {
			t.Helper()
			for bucket, owner := range owners {
				anonymous, user, set := 401, 403, 403
				if strings.Contains(names, bucket) {
					anonymous, user, set = 200, 200, 204
				}
				f.want(anonymous, "GET", "/objects/"+bucket+"/x", "")
				f.want(user, "GET", "/objects/"+bucket+"/x", "", eve)
				f.want(set, "PUT", "/buckets/"+bucket+"/policy", policyFor(`"*"`, bucket), owner)
				f.want(set, "PUT", "/buckets/"+bucket+"/policy", policyFor(`"*"`, bucket), as(f.root))
			}
		}
		f.limit(`{"provider":"corp","claims":{"groups":"staff"},"set":{"public":false}}`)
		open("roots bens webs")
		f.limit(`{"user":"*","set":{"public":false}}`)
		open("")
		f.limit(`{"provider":"corp","claims":{"groups":"web"},"set":{"public":true}}`)
		f.limit(`{"user":"root","set":{"public":true}}`)
		open("roots webs")
		f.grant("ben", "roots", "owner")
		f.want(403, "PUT", "/buckets/roots/policy", policyFor(`"*"`, "roots"), ben)
		f.want(204, "PUT", "/buckets/bens/policy", policyFor(`{"AWS":"eve"}`, "bens"), ben)
		f.want(200, "GET", "/objects/bens/x", "", eve)
		check(t, f.client.RemoveProvider(t.Context(), "corp"))
		f.want(401, "GET", "/objects/webs/x", "")
	})
}

func TestLimitsComeFromUserThenRulesThenDefault(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.rule("assets", "read", "groups", "web")
		ben, ana := f.user("ben"), f.session(claims{"groups": []string{"staff", "web"}}).Credentials()
		rates := func(c api.Credentials, requests, bytes int64) {
			t.Helper()
			var who auth.Identity
			if c.AccessKey != "" {
				key, err := f.s.authority.Key(t.Context(), c.AccessKey)
				check(t, err)
				who = key.Identity()
			}
			if r, b := f.s.authority.RatesOf(t.Context(), who); r != requests || b != bytes {
				t.Errorf("%q has %d requests and %d bytes, want %d and %d", who.User, r, b, requests, bytes)
			}
		}
		rates(ana, 0, 0)
		f.limit(`{"user":"*","set":{"requests_per_second":100,"bytes_per_second":1000000}}`)
		rates(f.root, 0, 0)
		for _, c := range []api.Credentials{{}, ben, ana} {
			rates(c, 100, 1e6)
		}
		f.limit(`{"provider":"corp","claims":{"groups":"staff"},"set":{"requests_per_second":20}}`)
		rates(ana, 20, 1e6)
		f.limit(`{"provider":"corp","claims":{"groups":"web"},"set":{"requests_per_second":30}}`)
		rates(ana, 30, 1e6)
		f.limit(`{"user":"corp:ana","set":{"requests_per_second":10,"bytes_per_second":-1}}`)
		rates(ana, 10, 0)
		f.limit(`{"user":"corp:ana","inherit":["requests_per_second"]}`)
		f.rule("assets", "none", "groups", "web")
		rates(ana, 20, 0)

		f.limit(`{"user":"ben","set":{"requests_per_second":55}}`)
		f.mentions(f.want(200, "GET", "/limits", "", as(ben)), `"requests_per_second":55`, "!corp")
		f.mentions(f.want(200, "GET", "/limits", "", as(f.root)), "ben", "corp:ana", "staff", "!web")
		f.mentions(f.want(200, "GET", "/users", "", as(f.root)), `{"requests_per_second":55,"bytes_per_second":1000000}`)
		f.mentions(f.want(200, "GET", "/providers", "", as(f.root)), `"requests_per_second":20`)
		check(t, f.client.RemoveUser(t.Context(), "ben"))
		rates(f.user("ben"), 100, 1e6)

		for change, cause := range map[string]string{
			`{"set":{"buckets":1}}`:                   "either a user",
			`{"user":"ben"}`:                          "nothing to change",
			`{"user":"ben","set":{"buckets":-2}}`:     "at least 0",
			`{"user":"ben","set":{"quota_bytes":0}}`:  "at least 1",
			`{"user":"ben","inherit":["speed"]}`:      "there is no limit",
			`{"user":"root","set":{"buckets":1}}`:     "root has no limits",
			`{"user":"nobody","set":{"buckets":1}}`:   "there is no user",
			`{"provider":"corp","set":{"buckets":1}}`: "no rule with exactly these claims",
		} {
			f.mentions(f.ask("PATCH", "/limits", change, as(f.root)), cause)
		}
	})
}

func TestStatusCountsWhoCanAvoidQuotas(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.user("ben")
		f.rule("*", "owner", "groups", "admins")
		status := func(piece string) { t.Helper(); f.mentions(f.want(200, "GET", "/cluster", "", as(f.root)), piece) }
		status("!quota_evaders")
		f.want(200, "PATCH", "/buckets/assets", `{"quota":{"bytes":1000}}`, as(f.root))
		status(`"quota_evaders":2`)
		f.limit(`{"user":"ben","set":{"buckets":0}}`)
		status(`"quota_evaders":1`)
		f.limit(`{"provider":"corp","claims":{"groups":"staff"},"set":{"quota_bytes":1000}}`)
		status("!quota_evaders")
		f.limit(`{"user":"corp:ana","set":{"quota_bytes":-1}}`)
		status(`"quota_evaders":1`)
	})
}

func TestSessionsWithDifferentRatesShareOneAllowance(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.rule("assets", "read", "groups", "web")
		slow, fast := bearerOf(f.session(nil)), bearerOf(f.session(claims{"groups": []string{"staff", "web"}}))
		f.limit(`{"provider":"corp","claims":{"groups":"staff"},"set":{"requests_per_second":2}}`)
		f.limit(`{"provider":"corp","claims":{"groups":"web"},"set":{"requests_per_second":4}}`)
		f.want(200, "GET", "/buckets", "", slow)
		f.want(200, "GET", "/buckets", "", fast)
		f.want(200, "GET", "/buckets", "", fast)
		f.want(429, "GET", "/buckets", "", fast)
		f.want(429, "GET", "/buckets", "", slow)
		f.limit(`{"provider":"corp","claims":{"groups":"staff"},"set":{"requests_per_second":3}}`)
		f.want(200, "GET", "/buckets", "", slow) // a change forgives the debt
	})
}

func TestTransferKeepsItsRateWhenItsSessionEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const size, rate = 1 << 20, 64 << 10
		f := newSignInFixture(t, nil)
		f.want(201, "PUT", "/objects/assets/x", strings.Repeat("x", size), as(f.root))
		f.limit(fmt.Sprintf(`{"provider":"corp","claims":{"groups":"staff"},"set":{"bytes_per_second":%d}}`, rate))
		session := f.session(nil)
		time.AfterFunc(time.Second, func() { check(t, f.client.RevokeSessions(t.Context(), session.User)) })
		start := time.Now()
		if f.want(200, "GET", "/objects/assets/x", "", bearerOf(session)); time.Since(start) < (size/rate-2)*time.Second {
			t.Errorf("it took only %v", time.Since(start))
		}
	})
}
