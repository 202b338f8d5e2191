package access

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestLeaderWithoutALeaseCostsReadersNoExtraCall(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := start(t)
		c.leaseless.Store(true)
		c.leases.Store(true)
		file := c.file("f")
		eventually(t, "a follower's read to take one call", func() bool {
			follower := c.others(c.leader())[0]
			before := follower.Calls()
			_, err := follower.read(within(t, 5*time.Second), file)
			return err == nil && follower.Calls()-before == 1
		})
	})
}
