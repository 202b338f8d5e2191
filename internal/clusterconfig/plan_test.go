package clusterconfig_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/s3"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// cluster is a node, as one user sees it.
type cluster struct {
	*api.Client
	t     *testing.T
	nodes *simcluster.Cluster
}

// withCluster runs a test with an empty cluster, and a file that has every setting.
func withCluster(t *testing.T, test func(t *testing.T, c cluster, everything string)) {
	sim.Run(t, func(t *testing.T) {
		keys := filepath.Join(t.TempDir(), "keys")
		must(t, os.WriteFile(keys, []byte(sse.NewKey(time.Now())), 0o600))
		c := cluster{t: t, nodes: simcluster.Start(t, simcluster.Options{Nodes: 1, Server: server.Options{RequireAuth: true, Env: sim.Net(t).Local.Env(), Lifecycle: s3.Lifecycle()},
			Configure: func(c *replication.Config) { c.EncryptionKeyFile = keys }})}
		issuer := testissuer.Start(t, sim.Net(t).Local.Env())
		test(t, c.as(c.nodes.RootCredentials()), strings.ReplaceAll(fixture(t, "everything.yaml"), "http://127.0.0.1:1", issuer.URL))
	})
}

func (c cluster) as(key api.Credentials) cluster {
	c.Client = c.nodes.Client(sim.Net(c.t).Local, api.ClientOptions{Authorize: key.Authorize()})
	return c
}

func (c cluster) inspect() clusterconfig.Cluster {
	c.t.Helper()
	now, err := clusterconfig.Inspect(c.t.Context(), c.Client)
	must(c.t, err)
	return now
}

func (c cluster) export() string { return yamlOf(c.t, c.inspect().Document) }

func (c cluster) compare(text string, prune bool) *clusterconfig.Plan {
	c.t.Helper()
	p, err := c.inspect().Compare(parse(c.t, text), clusterconfig.Options{Prune: prune})
	must(c.t, err)
	return p
}

// validate returns the error of a dry run.
func (c cluster) validate(text string, o clusterconfig.Options) error {
	d, err := clusterconfig.Parse([]byte(text), nil)
	if err != nil {
		return err
	}
	p, err := c.inspect().Compare(d, o)
	if err != nil {
		return err
	}
	return p.Check(c.t.Context(), c.Client)
}

var anySecret = regexp.MustCompile(`secret-|-secret|c2VjcmV0`)

func (c cluster) apply(p *clusterconfig.Plan) *clusterconfig.Plan {
	c.t.Helper()
	if must(c.t, p.Apply(c.t.Context(), c.Client)); anySecret.MatchString(fmt.Sprint(*p)) {
		c.t.Errorf("the plan shows a secret: %v", *p)
	}
	return p
}

func wantAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if wanted, unwanted := strings.CutPrefix(part, "not "); strings.Contains(text, wanted) == unwanted {
			t.Errorf("want %q in\n%s", part, text)
		}
	}
}

func TestApplyResumesAfterEveryChangeAndExportsTheSame(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster, everything string) {
		for range c.compare(everything, false).Changes {
			p := c.compare(everything, false)
			p.Changes = p.Changes[:min(1, len(p.Changes))]
			c.apply(p)
		}
		if got := c.export(); got != everything {
			t.Errorf("the cluster has\n%s", got)
		}
		hidden, err := clusterconfig.Read(t.Context(), c.Client, false)
		must(t, err)
		if p := c.compare(yamlOf(t, hidden), true); fmt.Sprint(*p) != fmt.Sprint(clusterconfig.Plan{}) || anySecret.Match(hidden.JSON()) {
			t.Errorf("an export without secrets differs by %v, and is\n%s", *p, yamlOf(t, hidden))
		}
		ana := c.as(api.Credentials{AccessKey: "ANA1", SecretKey: "secret-of-ana"})
		if _, err := clusterconfig.Read(t.Context(), ana.Client, true); !object.IsKind(err, object.KindPermission) {
			t.Errorf("a reader's export of secrets: %v", err)
		}
	})
}

func TestApplyRemovesOnlyWithPruneAndLocksNobodyOut(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster, everything string) {
		const bare = "format: 1\nbuckets: {photos: {}}\nusers: {ana: {}}"
		c.apply(c.compare(everything, false))
		if p := c.apply(c.compare(bare, false)); c.export() != everything || len(p.Withheld) == 0 {
			t.Errorf("without --prune: %v", *p)
		}
		if _, err := c.inspect().Compare(parse(t, "format: 1\nusers: {Ana: {}}"), clusterconfig.Options{Prune: true}); err == nil {
			t.Error("Ana would replace ana")
		}
		for _, replace := range [][]string{{"  corp:\n", "  sso:\n", "corp:bo", "sso:bo"}, {"  ana:\n", "  a/a:\n"}} {
			if c.validate(strings.NewReplacer(replace...).Replace(everything), clusterconfig.Options{Prune: true}) == nil {
				t.Errorf("%q would replace %q, and then be refused", replace[1], replace[0])
			}
		}
		if c.apply(c.compare(strings.Replace(everything, "client_secret:", "#", 1), false)); c.export() != everything {
			t.Error("a provider has lost its secret without --prune")
		}
		ops := c.as(api.Credentials{AccessKey: "OPS1", SecretKey: "secret-of-ops"})
		wantAll(t, fmt.Sprint(ops.apply(ops.compare(bare, true)).Obstacles), "user ops: it could lock out")
		wantAll(t, ops.export(), "ana: {}", "not 007", "not corp", "not limits", "mount_retention: true\n  photos:\n    scheme: replicated:1\n", "not webhook", "not policy", "not quota")

		root := c.nodes.RootCredentials().AccessKey
		taking := "format: 1\nusers: {ana: {keys: {" + root + ": taken-from-root}}}"
		wantAll(t, fmt.Sprint(c.validate(taking, clusterconfig.Options{})), "root has that access key")
		if err := c.compare(taking, false).Apply(t.Context(), c.Client); !object.IsKind(err, object.KindExists) {
			t.Errorf("taking root's key: %v", err)
		}
		c.apply(c.compare(bare, true))
		wantAll(t, c.export(), "ana: {}", "not ops")
	})
}

func TestApplyWithoutSecretsDoesTheRestAndSaysSo(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster, everything string) {
		d := parse(t, everything)
		d.HideSecrets()
		p := c.apply(c.compare(yamlOf(t, d), false))
		wantAll(t, fmt.Sprint(p.Obstacles, p.Incomplete()), "key ANA1: the file lacks its secret", "provider corp", "webhook", "all of the configuration")
		wantAll(t, c.export(), "photos: write", "not "+clusterconfig.Hidden)
	})
}

func TestTakeoverLeavesWhatIsTheClustersOwn(t *testing.T) {
	for name, plan := range map[string]func(clusterconfig.Cluster, clusterconfig.Takeover) *clusterconfig.Plan{
		"promotion": clusterconfig.Cluster.TakeOver, "backup": clusterconfig.Cluster.Restore,
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c cluster, everything string) {
				c.apply(c.compare(`{format: 1, users: {ops: {keys: {OWN1: secret-of-own}}}, buckets: {2030: {owner: left}, photos: {snapshots: {hourly: 3}}}}`, false))
				from := parse(t, everything)
				from.Users["root"], from.Limits["root"] = clusterconfig.User{Keys: map[string]string{"ROOT1": "secret-of-root"}}, api.Limits{Public: new(false)}
				from.Users["left"] = clusterconfig.User{Keys: map[string]string{"LEFT1": "secret-of-left"}}
				from.Users["thief"] = clusterconfig.User{Keys: map[string]string{"OWN1": "secret-of-thief"}}
				must(t, c.ChangeSite(t.Context(), api.SiteChange{Step: api.SitePromote}))
				takeover := clusterconfig.Takeover{From: from, Arrived: map[string]string{"photos": "photos"}}
				for range plan(c.inspect(), takeover).Changes {
					p := plan(c.inspect(), takeover)
					p.Changes = p.Changes[:min(1, len(p.Changes))]
					c.apply(p)
				}
				wantAll(t, fmt.Sprint(*plan(c.inspect(), takeover)), "{[] [] ", "user ops-own has that access key", "webhooks")
				wantAll(t, c.export(), "ANA1: secret-of-ana", "groups: editors", "owner: ana", "policy:", "encryption: true", "corp:bo", "public: false",
					"OPS1: secret-of-ops\n    grants:\n      '*': owner\n  ops-own:\n    keys:\n      OWN1: secret-of-own\n  thief: {}",
					"owner: left-own\n    scheme: replicated:3\n  photos", "hourly: 3", "off: true",
					"not ROOT1", `not "2030": read`, "not webhook", "not 20m0s", "not replicated:1")
				limits, err := c.as(api.Credentials{AccessKey: "OWN1", SecretKey: "secret-of-own"}).Limits(t.Context())
				if must(t, err); limits.Effective != (api.Limits{}) {
					t.Errorf("the own user has the other cluster's limits %+v", limits.Effective)
				}
			})
		})
	}
}

// A cluster of 0.5.0 whose upgrade is open exports what one of 0.4.0 does.
func TestClusterBelowProtocol24IsNotChanged(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(api.HeaderCluster, "01")
		if strings.HasSuffix(r.URL.Path, "/login") {
			fmt.Fprint(w, `{"user": "admin", "expires": "2100-01-01T00:00:00Z"}`)
		} else {
			fmt.Fprint(w, `{"format": 1, "origin": {"cluster": "01"}}`)
		}
	}))
	defer node.Close()
	client, err := api.NewClient([]string{node.URL}, api.ClientOptions{})
	must(t, err)
	defer client.Close()
	if _, err := clusterconfig.Inspect(t.Context(), client); !object.IsKind(err, object.KindVersion) || !strings.Contains(err.Error(), "upgrade finish") {
		t.Errorf("inspecting it: %v", err)
	}
}

func TestPermissionToRotateKeysTravelsOnlyToTheOtherClustersUsers(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster, _ string) {
		const theirs = `{format: 1, users: {ana: {keys: {ANA1: secret-of-ana}}}, limits: {"*": {rotate_keys: yes}}}`
		c.apply(c.compare(`{format: 1, users: {own: {keys: {OWN1: secret-of-own}}}}`, false))
		must(t, c.ChangeSite(t.Context(), api.SiteChange{Step: api.SitePromote}))

		c.apply(c.inspect().TakeOver(clusterconfig.Takeover{From: parse(t, theirs)}))
		wantAll(t, c.export(), "'*':\n    rotate_keys: true", "own:\n    rotate_keys: false")
		for key, want := range map[api.Credentials]bool{{AccessKey: "ANA1", SecretKey: "secret-of-ana"}: true, {AccessKey: "OWN1", SecretKey: "secret-of-own"}: false} {
			if own, err := c.as(key).OwnKeys(t.Context()); err != nil || own.MayRotate != want {
				t.Errorf("%s: %+v, %v", key.AccessKey, own, err)
			}
		}
	})
}
