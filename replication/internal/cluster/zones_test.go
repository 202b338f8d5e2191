package cluster_test

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

func TestMachineWithThreeNodesMayFailOnceTwoOthersHaveJoined(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		machine := Members(t, 3, func(_ int, cfg *Config) { cfg.Zone, cfg.Weight = "a", 33 })
		await := func(zones, failures int) {
			t.Helper()
			AwaitOverview(t, machine[0], "the tolerance", func(o *replication.Overview) bool {
				got := o.Tolerance
				return o.Progress.Done() && got.Failures == 1 && got.WriteFailures == 1 &&
					got.Zones == zones && got.ZoneFailures == failures && got.ZoneWriteFailures == failures
			})
		}
		join := func(id, zone string) *Node {
			cfg := MemberConfig(t, id)
			cfg.Join, cfg.Zone = []string{machine[0].Config.Peer}, zone
			return OpenMember(t, cfg)
		}
		await(1, 0)
		_, err := machine[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		body := RandomBytes(1, 300_000)
		MustPut(t, machine[0], "before", body)
		other := join("n4", "b")
		await(2, 0)
		join("n5", "c")
		await(3, 1)

		for _, n := range machine {
			Must(t, n.Close())
		}
		Eventually(t, "a new bucket without the first machine", func() error {
			_, err := other.CreateBucket(t.Context(), "after", "me")
			return err
		})
		Eventually(t, "a write without the first machine", func() error { return PutSize(other, t.Context(), "after", "file", 300_000) })
		WantContent(t, other, "before", body)
	})
}
