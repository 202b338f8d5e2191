package bucket_test

import (
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

func TestSettingThatIsOverwrittenAtOnceSucceeds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		for name, set := range map[string]func(first bool) error{
			"versioning": func(first bool) error { return n.SetVersioning(ctx, "box", !first) },
			"quota": func(first bool) error {
				_, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: map[bool]int64{true: 1 << 20, false: 1 << 30}[first]})
				return err
			},
		} {
			WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				r, err := propose()
				if c.Control != nil {
					n.Parts.Coord.Hooks.Propose.Store(nil)
					Must(t, set(false))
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
		cfg, ctx := NewConfig(t), t.Context()
		cfg.Env.Protocol = formats.Tenants.Protocol() - 1
		n := OpenMember(t, cfg)
		b, err := n.CreateBucket(ctx, "box", "me")
		Must(t, errors.Join(err, n.Parts.Coord.RaiseFloor(ctx, cfg.Env.Protocol)))
		for _, on := range []bool{true, false} {
			Must(t, n.SetVersioning(ctx, "box", on))
			if v := n.Parts.Cluster.Versioning(b.Root); v == nil || v.Enabled() != on {
				t.Errorf("versioning was set to %t, but the node has %+v", on, v)
			}
		}
		for _, bytes := range []int64{1 << 20, 1 << 30} {
			_, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: bytes})
			Must(t, err)
			if q, _ := n.Parts.Cluster.State().Quota(b.Root); q.Bytes != bytes {
				t.Errorf("the quota was set to %d, but the node has %+v", bytes, q)
			}
		}
	})
}
