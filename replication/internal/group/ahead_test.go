package group_test

import (
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestReadSeesWhatAFollowerHas: a follower that hears of a commit may apply the entry, and
// show it to a reader, while its leader's machine has yet to come to it. A read that
// begins at the leader then must not answer from before, nor give such a read index.
func TestReadSeesWhatAFollowerHas(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		newCluster(t, 3).readsBehind(t)
	})
}

// TestReadSeesWhatANonvoterHas is the same of a leader that asks nobody, since it is the
// only voter.
func TestReadSeesWhatANonvoterHas(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 1)
		d := c.start(c.replica("d/1", "d"), group.Config{Join: true})
		c.all = append(c.all, d)
		must(t, c.all[0].AddNonvoter(within(t, 30*time.Second), d.id, "d", group.Basis{}))
		c.put(c.all[0], "k")
		c.same(c.all...)
		c.readsBehind(t)
	})
}

func (c *cluster) readsBehind(t *testing.T) {
	t.Helper()
	lead := c.leader()
	before := lead.m.count("k")
	gate := make(chan struct{})
	wait, release := func() { <-gate }, sync.OnceFunc(func() { close(gate) })
	defer release()
	lead.m.onApply.Store(&wait)
	proposed := make(chan error, 1)
	go func() { _, err := lead.Propose(t.Context(), []byte("k")); proposed <- err }()
	var shown uint64
	poll(t, "a follower to apply it first", func() bool {
		for _, r := range c.all {
			if r != lead && r.m.count("k") > before {
				shown = r.m.Applied()
			}
		}
		return shown > 0
	})
	_, err := lead.ReadIndex(within(t, 2*time.Second))
	wantKind(t, "a read while the leader's machine is behind a follower's", err, object.KindTimeout)
	release()
	must(t, <-proposed)
	// With the machine free again it answers, and says how far another must be.
	index, err := lead.ReadIndex(within(t, 30*time.Second))
	if must(t, err); index < shown || lead.m.count("k") == before {
		t.Errorf("it says %d, when a follower had applied %d", index, shown)
	}
}
