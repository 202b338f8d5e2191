package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

func TestSettingThatIsOverwrittenAtOnceSucceeds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		for name, set := range map[string]func(first bool) error{
			"versioning": func(first bool) error { return n.SetVersioning(ctx, "box", !first) },
			"quota": func(first bool) error {
				_, err := n.SetQuota(ctx, "box", Quota{Bytes: map[bool]int64{true: 1 << 20, false: 1 << 30}[first]})
				return err
			},
		} {
			watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				r, err := propose()
				if c.Control != nil {
					n.coord.Hooks.Propose.Store(nil)
					must(t, set(false))
				}
				return r, err
			})
			start := time.Now()
			if err := set(true); err != nil {
				t.Errorf("%s: %v, after %v of simulated time", name, err, time.Since(start))
			}
		}
	})
}

// Before that protocol, these settings leave the epoch as it is.
func TestAdoptionOfASettingIsAwaitedBeforeTenants(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := testConfig(t), t.Context()
		cfg.Env.Protocol = formats.Tenants.Protocol() - 1
		n := openMember(t, cfg)
		b, err := n.CreateBucket(ctx, "box", "me")
		must(t, errors.Join(err, n.coord.RaiseFloor(ctx, cfg.Env.Protocol)))
		for _, on := range []bool{true, false} {
			must(t, n.SetVersioning(ctx, "box", on))
			if v := n.cluster.Versioning(b.Root); v == nil || v.Enabled() != on {
				t.Errorf("versioning was set to %t, but the node has %+v", on, v)
			}
		}
		for _, bytes := range []int64{1 << 20, 1 << 30} {
			_, err := n.SetQuota(ctx, "box", Quota{Bytes: bytes})
			must(t, err)
			if q, _ := n.cluster.State().Quota(b.Root); q.Bytes != bytes {
				t.Errorf("the quota was set to %d, but the node has %+v", bytes, q)
			}
		}
	})
}
