package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// Any node reports the traffic of all, and names one that does not respond.
func TestLoadHistoryCoversTheCluster(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := MemberConfig(t, "n1")
		cfg.Partitions = 1
		first := OpenMember(t, cfg)
		cfg = MemberConfig(t, "n2")
		cfg.Partitions, cfg.Join = 1, []string{first.Config.Peer}
		second := OpenMember(t, cfg)
		first.RecordRequest(replication.ServedRequest{Start: time.Now(), Sent: 1000, User: "ana"})
		second.RecordRequest(replication.ServedRequest{Start: time.Now(), Received: 1000, User: "ana"})
		shows := func(n *Node, received bool, problem string) func() error {
			return func() error {
				h := n.LoadHistory(t.Context())
				var out, in float64
				for _, p := range h.Points {
					out, in = out+p.Sent, in+p.Received
				}
				problems := strings.Join(h.Problems, "")
				if out == 0 || (in > 0) != received || !strings.Contains(problems, problem) || (problems == "") != (problem == "") {
					return fmt.Errorf("%+v", h)
				}
				if b := n.Busiest(t.Context(), 60); len(b.Users) != 1 || (b.Users[0].Sum.Requests == 2) != received || (b.Problems == nil) != received {
					return fmt.Errorf("%+v", b)
				}
				return nil
			}
		}
		Eventually(t, "the history", shows(first, true, ""))
		Eventually(t, "the history", shows(second, true, ""))
		if err := second.Close(); err != nil {
			t.Fatal(err)
		}
		Eventually(t, "the history", shows(first, false, "node n2 does not respond"))
	})
}
