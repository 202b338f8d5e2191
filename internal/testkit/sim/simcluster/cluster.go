// Package simcluster runs whole nodes, their REST handlers and their clients in a simulation of
// package sim.
package simcluster

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

// Patience is how long, in simulated time, a cluster may take to reach a state that a test awaits.
const Patience = 5 * time.Minute

// Options describe a cluster. The zero value is three nodes with four partitions.
type Options struct {
	Nodes int
	// LargeDirectory, unless 0, is the number of names from which the nodes split a directory.
	LargeDirectory int
	// Configure changes the configuration of each node.
	Configure func(*replication.Config)
	// Env changes the environment of a node's process, at each start.
	Env func(*inject.Env)
	// Context returns the context in which a node is opened, which can carry test hooks.
	Context func(context.Context) context.Context
	Server  server.Options
	// S3 makes each node serve the S3 gateway and apply lifecycle rules.
	S3 bool
	// Protocol is the first value of each Node.Protocol.
	Protocol uint64
	// Prefix starts the names of the nodes. The default is "n".
	Prefix string
	// Log receives what the nodes log, from level Info on. By default the test's log gets their
	// warnings.
	Log io.Writer
}

// Cluster is a set of nodes that lasts until the test ends.
type Cluster struct {
	Nodes []*Node

	t       testing.TB
	options Options
	log     slog.Handler
}

// Start founds a cluster, and waits until its partitions and chunks are where they belong. The test
// must run inside sim.Run.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := &Cluster{t: t, options: o, log: slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})}
	if o.Log != nil {
		c.log = slog.NewTextHandler(o.Log, nil)
	}
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	for range o.Nodes {
		c.AddNode()
	}
	c.AwaitPlan()
	return c
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// RootCredentials returns credentials for a cluster whose Options.Server requires them.
func (c *Cluster) RootCredentials() api.Credentials {
	c.t.Helper()
	root, err := auth.EnsureRoot(c.t.Context(), c.Nodes[0].Store(), nil, c.t.TempDir())
	c.must(err)
	return api.Credentials{AccessKey: root.ID, SecretKey: root.Secret}
}

// Client returns a client on a host, which knows the given nodes, or else all.
func (c *Cluster) Client(host *sim.Host, o api.ClientOptions, nodes ...*Node) *api.Client {
	c.t.Helper()
	if len(nodes) == 0 {
		nodes = c.Nodes
	}
	var endpoints []string
	for _, n := range nodes {
		endpoints = append(endpoints, n.API)
	}
	o.Env = host.Env()
	client, err := api.NewClient(endpoints, o)
	c.must(err)
	c.t.Cleanup(client.Close)
	return client
}

// Eventually polls until check returns nil, and fails the test after Patience.
func Eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(min(10*time.Millisecond+time.Since(start)/8, time.Second)) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(start) > Patience {
			t.Fatalf("gave up waiting for %s: %v", what, err)
		}
	}
}

// AwaitPlan waits until the cluster has carried out its plan for partitions and chunks.
func (c *Cluster) AwaitPlan() {
	c.t.Helper()
	Eventually(c.t, "the plan to be carried out", func() error {
		for _, n := range c.Nodes {
			if n.Store() == nil {
				continue
			}
			view, err := n.Store().View(c.t.Context())
			if err != nil {
				return err
			}
			if p := view.Progress; !p.Done() {
				return fmt.Errorf("%s reports %+v", n.Name, p)
			}
		}
		return nil
	})
}
