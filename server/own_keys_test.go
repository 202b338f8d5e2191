package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rotate tries to replace the key id, and returns the new key.
func (f *fixture) rotate(status int, id, currentSecret string, headers ...string) (api.Credentials, answered) {
	f.t.Helper()
	made := api.NewCredentials()
	body := fmt.Sprintf(`{"access_key":%q,"secret_key":%q,"current_secret":%q}`, made.AccessKey, made.SecretKey, currentSecret)
	return made, f.want(status, "POST", "/keys/"+id+"/rotation", body, headers...)
}

func TestUsersRotateOnlyTheirOwnKeysAndOnlyIfAllowed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana, ben := f.user("ana"), f.user("ben")
		refused := func(status int, cause, id, secret string, headers ...string) {
			t.Helper()
			made, a := f.rotate(status, id, secret, headers...)
			f.mentions(a, cause)
			f.want(401, "GET", "/keys", "", as(made))
		}
		f.mentions(f.want(200, "GET", "/keys", "", as(ana)), `"current":"`+ana.AccessKey, `"may_rotate":false`, "!"+ben.AccessKey, "!"+ana.SecretKey)
		refused(403, "--rotate-keys yes", ana.AccessKey, ana.SecretKey, as(ana))

		f.limit(`{"user":"*","set":{"rotate_keys":true}}`)
		f.limit(`{"user":"ben","set":{"rotate_keys":false}}`)
		refused(403, "--rotate-keys yes", ben.AccessKey, ben.SecretKey, as(ben))
		refused(403, "BUCKETDB_ROOT_PASSWORD", f.root.AccessKey, f.root.SecretKey, as(f.root))
		refused(404, "ana has no access key", ben.AccessKey, ana.SecretKey, as(ana))
		refused(403, "current secret", ben.AccessKey, ben.SecretKey, as(ana))
		f.mentions(f.want(400, "POST", "/keys/"+ana.AccessKey+"/rotation",
			`{"access_key":"admin","secret_key":"password","current_secret":"`+ana.SecretKey+`"}`, as(ana)), "must be random")
		f.want(403, "POST", "/users/ana/keys", `{"access_key":"another","secret_key":"password"}`, as(ana))

		t.Log("nothing that expires yields a permanent key")
		temporary, token := f.assume(ana, ""), "Authorization: Bearer "+ana.Token(time.Now().Add(time.Hour))
		f.mentions(f.want(200, "GET", "/keys", "", as(temporary)), `"keys":[]`, `"may_rotate":false`)
		refused(403, "temporary credentials", ana.AccessKey, temporary.SecretKey, as(temporary))
		refused(403, "temporary credentials", ana.AccessKey, ana.SecretKey, as(temporary))
		refused(403, "current secret", ana.AccessKey, "", token)
		refused(403, "current secret", ana.AccessKey, "", f.logIn(ana), api.HeaderCSRF+": 1")

		next, _ := f.rotate(204, ana.AccessKey, ana.SecretKey, token)
		for _, ended := range []string{as(ana), as(temporary), token} {
			f.want(401, "GET", "/keys", "", ended)
		}
		f.mentions(f.want(200, "GET", "/keys", "", as(next)), `"may_rotate":true`, next.AccessKey, "!"+ana.AccessKey)

		t.Log("an administrator needs no permission")
		f.grant("ben", "*", "owner")
		f.rotate(204, ben.AccessKey, ben.SecretKey, as(ben))
	})
}

func TestRotationsOfOneUserAreThrottled(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana, ben := f.user("ana"), f.user("ben")
		f.limit(`{"user":"*","set":{"rotate_keys":true}}`)
		for range control.MaxKeysOfUser {
			ana, _ = f.rotate(204, ana.AccessKey, ana.SecretKey, as(ana))
		}
		f.rotate(api.Status(object.KindOverload), ana.AccessKey, ana.SecretKey, as(ana))
		f.want(200, "GET", "/keys", "", as(ana))
		f.rotate(204, ben.AccessKey, ben.SecretKey, as(ben))
	})
}
