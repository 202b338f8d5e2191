package replication

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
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
