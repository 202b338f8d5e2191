package simcluster

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
)

// Recover stops the nodes that are running, and does what `bucketdb cluster recover --force` does on one
// of them, with all others as lost. It returns once the survivor serves, as the only one of Nodes.
func (c *Cluster) Recover(survivor *Node) {
	c.t.Helper()
	var lost []control.NodeID
	for _, n := range c.Nodes {
		if n.Running() {
			n.Kill()
		}
		if n != survivor {
			lost = append(lost, control.NodeID(n.Name))
		}
	}
	config, command := survivor.config, survivor.Host.NewProcess()
	config.FS = survivor.Disk.Mount(command)
	report, err := replication.Inspect(c.t.Context(), config)
	c.must(err)
	plan, err := recovery.New([]*recovery.Report{report}, lost, time.Now())
	c.must(err)
	c.must(replication.Recover(c.t.Context(), config, plan))
	command.Kill()
	c.Nodes = []*Node{survivor}
	survivor.Start()
	c.must(survivor.AwaitStart())
}
