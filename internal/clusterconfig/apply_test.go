package clusterconfig_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestDryRunRefusesWhatApplyWould(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster, _ string) {
		c.apply(c.compare("{format: 1, users: {ana: {}}}", false))
		for text, cause := range map[string]string{
			"limits: {anna: {buckets: 1}}":                                             "no such user",
			"limits: {ana: {quota_bytes: 0}}":                                          "at least 1",
			"limits: {root: {buckets: 1}}":                                             "root has no limits",
			"settings: {rf: 0}":                                                        "replication factor",
			"users: {bo: {keys: {KEY: short}}}":                                        "secret key is invalid",
			"users: {ana: {grants: {missing: read}}}":                                  "no such bucket",
			"buckets: {a_b: {}}":                                                       "name",
			"buckets: {one: {lifecycle: [{days: -1}]}}":                                "rule 1",
			"buckets: {one: {scheme: 'rs:4+2'}}":                                       "needs 6 nodes",
			"buckets: {one: {object_lock: {}}}":                                        "needs versioning",
			"buckets: {one: {mount_retention: true}}":                                  "default retention",
			"buckets: {one: {snapshots: {daily: 5000}}}":                               "in total",
			"buckets: {one: {webhook: {url: 'ftp://127.0.0.1/'}}}":                     "URL is invalid",
			"providers: {corp: {settings: {issuer: 'ftp://127.0.0.1', client_id: a}}}": "https",
		} {
			if err := c.validate("format: 1\n"+text, clusterconfig.Options{}); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("%s: got %v, want %q", text, err, cause)
			}
		}
	})
}

func TestFileTakesTheSpellingsOfTheCommandLine(t *testing.T) {
	written := `{format: 1, settings: {repair_rate: 16M}, limits: {'*': {quota_bytes: 1.5G, buckets: unlimited, public: no}},
		buckets: {one: {quota: {bytes: 10G, files: unlimited}, versioning: on, encryption: on, compression: default, lifecycle: [{above: 1KiB, days: 1}]}}}`
	exported := `{format: 1, settings: {repair_rate: 16777216}, limits: {'*': {quota_bytes: 1610612736, buckets: -1, public: false}},
		buckets: {one: {quota: {bytes: 10737418240}, versioning: enabled, encryption: true, lifecycle: [{above: 1024, days: 1}]}}}`
	plain := strings.NewReplacer("\n", "", "\t", "")
	if got, want := yamlOf(t, parse(t, plain.Replace(written))), yamlOf(t, parse(t, plain.Replace(exported))); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestLowerRedundancyIsMarked(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster, _ string) {
		c.apply(c.compare("{format: 1, buckets: {one: {}}}", false))
		for text, lowers := range map[string]bool{"buckets: {one: {scheme: 'replicated:2'}}": true, "buckets: {one: {scheme: 'rs:4+1'}}": true,
			"buckets: {one: {scheme: 'rs:4+2'}}": false, "settings: {rf: 1}": true, "settings: {rf: 5}": false} {
			if got := fmt.Sprint(c.compare("format: 1\n"+text, false).Changes); strings.Contains(got, bucketsettings.LowersRedundancy) != lowers {
				t.Errorf("%s: %s", text, got)
			}
		}
	})
}

// access lists what admits someone in a cluster.
func access(d *clusterconfig.Document) (list []string) {
	for name, u := range d.Users {
		for id := range u.Keys {
			list = append(list, "key "+id)
		}
		for bucket, role := range u.Grants {
			list = append(list, name+" reads "+bucket)
			if role != "read" {
				list = append(list, name+" writes "+bucket)
			}
		}
	}
	for name, b := range d.Buckets {
		for _, user := range []string{"ana", "bo", "cy"} {
			if strings.Contains(b.Policy, `"`+user+`"`) || b.Owner == user {
				list = append(list, name+" admits "+user)
			}
		}
	}
	return list
}

func TestApplyTakesAccessAwayFirstAndGivesNoneAfterAFailure(t *testing.T) {
	allowing := func(user, bucket string) string {
		return fmt.Sprintf(`'{"Statement":{"Effect":"Allow","Principal":{"AWS":"%s"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::%s/*"}}'`, user, bucket)
	}
	before := `{format: 1, users: {ana: {keys: {ANA1: secret-one}, grants: {one: read}}, zoe: {keys: {ZOE1: secret-two}, grants: {two: write}}, zz: {keys: {ZZZ1: secret-five}}},` +
		`buckets: {one: {owner: bo, policy: ` + allowing("ana", "one") + `}, two: {policy: ` + allowing("bo", "two") + `}}}`
	after := `{format: 1, users: {ana: {keys: {ANA2: secret-three}, grants: {one: write}}, bo: {keys: {BOB1: secret-four}}, zoe: {keys: {ZOE1: secret-two}, grants: {two: read}}},` +
		`buckets: {one: {owner: cy, policy: ` + allowing("ana", "one") + `, quota: {bytes: 5}}, two: {policy: ` + allowing("ana", "two") + `}}}`
	withCluster(t, func(t *testing.T, c cluster, _ string) {
		old, wanted := access(parse(t, before)), access(parse(t, after))
		beyond := func(all, allowed []string) bool {
			return slices.ContainsFunc(all, func(one string) bool { return !slices.Contains(allowed, one) })
		}
		for failing := 1; ; failing++ {
			reset, err := c.inspect().Compare(parse(t, before), clusterconfig.Options{Prune: true, Revive: clusterconfig.Revival{"*"}})
			must(t, err)
			c.apply(reset)
			plan, err := c.inspect().Compare(parse(t, after), clusterconfig.Options{Prune: true, Revive: clusterconfig.Revival{"*"}})
			must(t, err)
			var atFailure []string
			requests, sign := 0, c.nodes.RootCredentials().Authorize()
			err = plan.Apply(t.Context(), c.nodes.Client(sim.Net(t).Local, api.ClientOptions{Authorize: func(r *http.Request) error {
				if r.Method == http.MethodGet {
					return sign(r)
				}
				requests++
				if requests == failing {
					atFailure = access(c.inspect().Document)
					return object.Errorf(object.KindPermission, "this request fails")
				}
				return sign(r)
			}}))
			now := access(c.inspect().Document)
			if beyond(now, old) && beyond(now, wanted) || err != nil && beyond(now, atFailure) {
				t.Errorf("request %d has failed with the access %q, which is %q afterwards", failing, atFailure, now)
			}
			if err == nil {
				if failing < 10 || beyond(now, wanted) || beyond(wanted, now) {
					t.Errorf("%d requests have left the access %q", requests, now)
				}
				return
			}
		}
	})
}

func TestRemovedKeysAndUsersReturnOnlyByName(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster, _ string) {
		const file = "{format: 1, users: {app: {keys: {APP1: secret-one}}, eve: {keys: {EVE1: secret-two}, grants: {'*': owner}}}}"
		ctx := t.Context()
		c.apply(c.compare(file, false))
		hidden, err := clusterconfig.Read(ctx, c.Client, false)
		must(t, err)
		for user, key := range map[string]string{"app": "APP1", "eve": "EVE1"} {
			_, err := c.AddKey(ctx, user, key)
			must(t, err)
		}
		must(t, c.RemoveUser(ctx, "eve"))
		must(t, c.AddUser(ctx, "eve"))
		wantAll(t, fmt.Sprint(*c.apply(c.compare(yamlOf(t, hidden), false))), "--revive eve", "not owner")
		c.apply(c.compare("{format: 1, users: {eve: {keys: {EVE1: another-secret}}}}", false)) // another user, and another key
		before := c.export()
		wantAll(t, fmt.Sprint(c.apply(c.compare(file, true)).Obstacles), "--revive APP1", "--revive eve")
		if c.export() != before {
			t.Errorf("the old file has changed the cluster to\n%s", c.export())
		}
		if err := c.ImportKey(ctx, "eve", api.Credentials{AccessKey: "APP1", SecretKey: "secret-one"}); !object.IsKind(err, object.KindConflict) {
			t.Errorf("importing a removed key: %v", err)
		}
		p, err := c.inspect().Compare(parse(t, file), clusterconfig.Options{Revive: clusterconfig.Revival{"APP1"}})
		must(t, err)
		wantAll(t, fmt.Sprint(c.apply(p).Changes), "key APP1  ! it was removed")
		wantAll(t, c.export(), "APP1: secret-one", "not secret-two", "not owner")
	})
}
