package group_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (c *counter) EvaluateAhead(entries []group.Entry) { c.evaluated.Store(&entries[len(entries)-1]) }

func TestLeaderEvaluatesOnlyItsNextEntriesBeforeTheyCommit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead := c.leader()
		c.put(lead, "committed")
		c.same(c.all...)
		synctest.Wait()
		c.net.setCut(lead.addr, true)
		for _, key := range []string{"next", "later"} {
			_, err := lead.Propose(within(t, 100*time.Millisecond), []byte(key))
			wantKind(t, "a proposal without a majority", err, object.KindTimeout)
		}
		if e := lead.m.evaluated.Load(); e == nil || string(e.Data) != "next" || lead.m.count("next") != 0 {
			t.Errorf("the leader has evaluated %+v, and applied %v", e, lead.m.all())
		}
	})
}
