package server

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// withOpenUpgrade creates a fixture's store with the formats of the previous release.
func withOpenUpgrade(t *testing.T) func(*replication.Config) {
	return func(config *replication.Config) {
		previous := *config
		previous.Env.Protocol = formats.PreviousProtocol
		node, err := replication.Open(t.Context(), previous)
		check(t, err)
		check(t, node.Close())
	}
}

// wantUpgrade checks that the upgrade's route, the cluster's status and the metric show a state.
func (f *fixture) wantUpgrade(state string) api.Upgrade {
	f.t.Helper()
	u, err := f.client.Upgrade(f.t.Context())
	check(f.t, err)
	c, err := f.client.Cluster(f.t.Context())
	check(f.t, err)
	if u.State != state || c.Upgrade == nil || c.Upgrade.State != state {
		f.t.Fatalf("the upgrade is %+v, and in the status %+v; want %s", u, c.Upgrade, state)
	}
	f.want(200, "GET", "/cluster/upgrade", "") // these are compared with the contract
	f.want(200, "GET", "/cluster", "")
	page := f.want(200, "GET", "/metrics", "").body
	for _, s := range replication.UpgradeStates() {
		line := `bucketdb_upgrade_state{state="` + string(s) + `"} ` + map[bool]string{false: "0", true: "1"}[string(s) == state]
		if !strings.Contains(page, line+"\n") {
			f.t.Errorf("the metrics lack %s", line)
		}
	}
	return u
}

func TestUpgradeOverREST(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{}, withOpenUpgrade(t))
		time.Sleep(time.Minute)
		u := f.wantUpgrade(api.UpgradePending)
		if u.Release != formats.Release || u.Protocol != formats.PreviousProtocol || u.ReturnTo != formats.PreviousRelease || u.FinishesIn < 6*24*time.Hour {
			t.Errorf("while it is pending: %+v", u)
		}
		if n := u.Nodes[0]; n.Ran == 0 || n != (api.UpgradeNode{ID: "node1", Release: formats.Release, Protocol: formats.Protocol, Reachable: true, Ran: n.Ran, CanReturn: true}) {
			t.Errorf("the node: %+v", n)
		}
		f.want(204, "PUT", "/cluster/upgrade/hold", "")
		f.wantUpgrade(api.UpgradeHeld)
		check(t, f.client.HoldUpgrade(t.Context(), false))
		f.want(400, "POST", "/cluster/upgrade/finish?dry_run=1", "")
		if a := f.ask("POST", "/cluster/upgrade/finish", "", `If-Match: "x"`); a.status != 501 {
			t.Errorf("a conditional finish: %d", a.status)
		}
		f.wantUpgrade(api.UpgradePending)
		check(t, f.client.HoldUpgrade(t.Context(), true))
		f.wantUpgrade(api.UpgradeHeld)

		check(t, f.client.FinishUpgrade(t.Context()))
		f.want(204, "POST", "/cluster/upgrade/finish", "")
		if u := f.wantUpgrade(api.UpgradeFinished); u.Protocol != formats.Protocol || u.ReturnTo != "" || u.Nodes[0].CanReturn {
			t.Errorf("after the finish: %+v", u)
		}
		if a := f.want(409, "PUT", "/cluster/upgrade/hold", ""); !strings.Contains(a.body, "only before it is finished") {
			t.Errorf("a late hold: %s", a.body)
		}
		f.want(204, "DELETE", "/cluster/upgrade/hold", "")
		if line := `bucketdb_build_info{version="` + formats.Release + `"} 1`; !strings.Contains(f.want(200, "GET", "/metrics", "").body, line) {
			t.Errorf("the metrics lack %s", line)
		}
	})
}

func TestOnlyOwnersChangeAnUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true}, withOpenUpgrade(t))
		writer := f.user("writer")
		check(t, f.client.Grant(t.Context(), "writer", api.Grant{Bucket: "*", Role: "write"}))
		f.want(200, "GET", "/cluster/upgrade", "", as(writer))
		f.want(403, "PUT", "/cluster/upgrade/hold", "", as(writer))
		f.want(403, "DELETE", "/cluster/upgrade/hold", "", as(writer))
		f.want(403, "POST", "/cluster/upgrade/finish", "", as(writer))
		f.want(204, "POST", "/cluster/upgrade/finish", "", as(f.root))
	})
}
