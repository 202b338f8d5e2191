package bucket_test

import (
	"testing"
	"time"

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
