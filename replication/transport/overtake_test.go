package transport

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// TestRepeatDoesNotOvertakeEntries: a request that says nothing new goes with the heartbeats, by a
// connection of its own. Where entries before it are still on their way it would come first, be
// refused for their want, and end the pipeline: raft then sends all of them again.
func TestRepeatDoesNotOvertakeEntries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		bk, logs := &book{}, map[string]*syncBuffer{}
		var nodes []*Node
		for _, name := range names(2) {
			nodes = append(nodes, open(t, bk, Options{Node: name}))
		}
		slow := addPort(t, nodes[1])
		slow.SetReadRate(1 << 20)
		bk.set("n2", slow.Address())
		var reps []*replica
		for _, n := range nodes {
			l := &syncBuffer{}
			logs[n.opt.Node] = l
			reps = append(reps, startReplica(t, n, 1, names(2), "", func(c *raft.Config) {
				c.Logger = hclog.New(&hclog.LoggerOptions{Name: n.opt.Node, Level: hclog.Debug, Output: l})
				calm(c)
			}))
		}
		elect(t, reps)
		must(t, reps[0].r.Apply([]byte("x"), 0).Error())
		eventually(t, "a pipeline", func() bool { return strings.Contains(logs["n1"].String(), "pipelining replication") })
		refused := func() int { return strings.Count(logs["n2"].String(), "failed to get previous log") }
		before := refused()
		must(t, reps[0].r.Apply(make([]byte, 2<<20), 0).Error()) // it takes seconds, and CommitTimeout passes
		if refused() > before {
			t.Errorf("something came before the entries that it follows:\n%s\n%s", logs["n1"], logs["n2"])
		}
	})
}
