package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// deployment is one node or a cluster of one build, with default settings and S3 enabled.
type deployment struct {
	*harness.Cluster
	buckets harness.Bucket             // their settings, and who uses them
	keys    map[string]api.Credentials // of the clients, by their bucket
	binary  string
	dir     string   // holds the directories of the nodes
	s3      []string // the S3 address of each node
}

const (
	clusterNodes = 3
	settleTime   = 5 * time.Minute
)

// deploy starts a deployment and returns when it has settled.
func (b *bench) deploy(binary string, buckets harness.Bucket, nodes int) (*deployment, error) {
	dir, err := os.MkdirTemp(b.dir, "nodes-")
	if err != nil {
		return nil, err
	}
	args := []string{"--log-level", "warn"}
	if b.short {
		args = append(args, "--partitions", "8") // they settle sooner
	}
	c, err := harness.NewCluster(b.ctx, harness.ClusterOptions{Binary: binary, Dir: dir, Nodes: nodes, Args: args, Auth: true})
	if err != nil {
		return nil, err
	}
	d := &deployment{Cluster: c, buckets: buckets, keys: map[string]api.Credentials{}, binary: binary, dir: dir}
	for _, n := range c.Nodes {
		address, err := harness.FreeAddress()
		if err != nil {
			return nil, err
		}
		d.s3, n.Args = append(d.s3, address), append(slices.Clone(n.Args), "-s3", address)
	}
	if nodes == 1 {
		c.Nodes[0].Peer, c.Nodes[0].Secret = "", "" // standalone, as "make run" starts it
	}
	if b.openUpgrade && binary == b.binary {
		err = b.foundWithRelease(c.Nodes[0], released.Latest)
	}
	if err == nil {
		err = c.Start(b.ctx)
	}
	if err == nil && nodes > 1 {
		err = b.awaitSettled(c)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return d, nil
}

// foundWithRelease has a release create a node's cluster, so that the node's own build
// finds an open upgrade.
func (b *bench) foundWithRelease(n *harness.Node, r released.Release) (err error) {
	defer func(own string) { n.Binary = own }(n.Binary)
	if n.Binary, err = r.Binary(b.ctx); err != nil {
		return err
	}
	if err := n.Start(b.ctx); err != nil {
		return err
	}
	return n.Stop()
}

// awaitSettled waits until every partition has a voter on each node, nothing is being moved, and
// leadership transfers have ceased. Until then the limit on concurrent moves is raised.
func (b *bench) awaitSettled(c *harness.Cluster) error {
	const (
		moves     = 16
		pollEvery = 250 * time.Millisecond // a status request keeps all nodes busy
		stableFor = 3 * time.Second        // longer than a round of the reconciler
	)
	client, err := c.Client(0, api.ClientOptions{})
	if err != nil {
		return err
	}
	defer client.Close()
	defaults, err := client.ClusterSettings(b.ctx)
	if err != nil {
		return err
	}
	if _, err := client.Configure(b.ctx, api.SettingsChange{Moves: new(moves), MovesPerNode: new(moves)}); err != nil {
		return err
	}
	ids := nodeIDs(c)
	var last []int
	var since time.Time
	err = harness.Poll(b.ctx, settleTime, func() error {
		if err := errors.Join(b.sleep(pollEvery), c.Balanced(b.ctx, c.Nodes[0], ids, 0)); err != nil {
			return err
		}
		status, err := client.Cluster(b.ctx)
		if err != nil {
			return err
		}
		var leads []int
		for _, n := range status.Nodes {
			leads = append(leads, n.Leads)
		}
		if !slices.Equal(leads, last) {
			last, since = leads, time.Now()
		}
		if time.Since(since) < stableFor || slices.Contains(leads, 0) {
			return fmt.Errorf("leadership has not settled: the nodes lead %v partitions", leads)
		}
		return c.Settled(b.ctx, c.Nodes[0], len(ids), 0)
	})
	if err != nil {
		return err
	}
	_, err = client.Configure(b.ctx, api.SettingsChange{Moves: &defaults.Moves, MovesPerNode: &defaults.MovesPerNode})
	return err
}

// each returns a figure of every node.
func (d *deployment) each(figure func(*harness.Node) (int64, error)) ([]int64, error) {
	list := make([]int64, len(d.Nodes))
	for i, n := range d.Nodes {
		var err error
		if list[i], err = figure(n); err != nil {
			return nil, err
		}
	}
	return list, nil
}

func nodeIDs(c *harness.Cluster) (ids []string) {
	for _, n := range c.Nodes {
		ids = append(ids, n.ID)
	}
	return ids
}
