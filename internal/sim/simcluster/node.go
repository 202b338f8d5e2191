package simcluster

import (
	"context"
	"errors"
	"log/slog"
	"math/rand"
	"path/filepath"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
)

// shutdownTimeout is how long Stop waits for the requests in flight.
const shutdownTimeout = 10 * time.Second

// Node is a machine with a disk, and the server process on it. One goroutine at a time may start
// and stop the nodes of a cluster.
type Node struct {
	Name string
	API  string // the host:port of its REST API
	Host *sim.Host
	Disk *sim.Disk

	cluster *Cluster
	config  replication.Config
	run     *run // nil while the node is down
}

// run is one life of a node's process.
type run struct {
	process *sim.Process
	server  *server.Server
	served  chan struct{} // closed when the server has ended
	cancel  context.CancelFunc
	opened  chan struct{} // closed when the fields below are set
	node    *replication.Node
	err     error
}

// AddNode starts a node that joins the cluster, or founds it, and waits until it serves.
func (c *Cluster) AddNode() *Node {
	c.t.Helper()
	n := c.newNode()
	n.Start()
	c.must(n.AwaitStart())
	return n
}

// newNode adds a machine whose process has yet to start.
func (c *Cluster) newNode() *Node {
	network := sim.Net(c.t)
	n := &Node{Name: nodeName(len(c.Nodes)), API: network.FreeAddress(), Host: network.NewHost(), Disk: sim.NewDisk(c.t), cluster: c}
	n.config = replication.Config{
		NodeID: n.Name, API: n.API, Peer: network.FreeAddress(),
		MetadataPath: n.Disk.Dir, StoragePaths: []string{filepath.Join(n.Disk.Dir, "chunks")},
		Partitions: 4, ChunkSize: 64 << 10, Logger: slog.New(c.log).With("at", n.Name),
	}
	for _, other := range c.Nodes {
		n.config.Join = append(n.config.Join, other.config.Peer)
	}
	if c.options.Configure != nil {
		c.options.Configure(&n.config)
	}
	c.Nodes = append(c.Nodes, n)
	c.t.Cleanup(func() {
		if n.Running() {
			n.run.process.Kill()
			_ = n.end(0) // the test has had its results
		}
	})
	return n
}

// Running reports whether the node was started and has not been stopped since.
func (n *Node) Running() bool { return n.run != nil }

// Start starts the process, as `bucketdb serve` does. It does not wait, because a node serves only
// once a majority is running.
func (n *Node) Start() {
	c := n.cluster
	c.t.Helper()
	n.Host.PowerOn()
	r := &run{process: n.Host.NewProcess(), opened: make(chan struct{}), served: make(chan struct{})}
	config, options := n.config, c.options.Server
	config.Env, config.FS, options.Logger = r.process.Env(), n.Disk.Mount(r.process), config.Logger
	config.Env.LargeDirectory = c.options.LargeDirectory
	listener, err := config.Env.ListenTCP(context.Background(), n.API)
	c.must(err)
	r.server, err = server.New(nil, options)
	c.must(err)
	var ctx context.Context
	ctx, r.cancel = context.WithCancel(context.Background())
	go func() {
		defer close(r.served)
		_ = r.server.Serve(listener) // fails when the process is killed
	}()
	go func() {
		defer close(r.opened)
		if r.node, r.err = replication.Open(ctx, config); r.err == nil {
			r.server.Attach(r.node)
		}
	}()
	n.run = r
}

// AwaitStart waits until the node serves, or returns why it could not start.
func (n *Node) AwaitStart() error {
	select {
	case <-n.run.opened:
		return n.run.err
	case <-time.After(Patience):
		return errors.New(n.Name + " has not started after " + Patience.String())
	}
}

// Store returns the running node behind the REST API, or nil until it has started.
func (n *Node) Store() *replication.Node {
	if n.run == nil {
		return nil
	}
	select {
	case <-n.run.opened:
		return n.run.node
	default:
		return nil
	}
}

// Stop shuts the process down, as SIGTERM does.
func (n *Node) Stop() error {
	n.Host.Resume()
	defer n.run.process.Kill()
	return n.end(shutdownTimeout)
}

// Kill ends the process at once. What it wrote stays on the disk, synced or not.
func (n *Node) Kill() { crash(nil, n) }

// CutPower ends the processes of some nodes at one instant, and silences their machines until
// Start. Of the writes that were not synced, rnd chooses which are lost or torn.
func (c *Cluster) CutPower(rnd *rand.Rand, nodes ...*Node) { crash(rnd, nodes...) }

func crash(power *rand.Rand, nodes ...*Node) {
	synctest.Wait() // so that the network and the disk stop at the same point of each process
	for _, n := range nodes {
		defer n.Disk.Crash(power)()
	}
	if power != nil {
		for _, n := range nodes {
			n.Host.PowerOff()
		}
	}
	for _, n := range nodes {
		n.run.process.Kill()
		n.Host.Resume()
	}
	for _, n := range nodes {
		_ = n.end(0) // of a process that no longer exists for anything else
	}
}

// end waits for the goroutines of the process, after a grace period for requests.
func (n *Node) end(grace time.Duration) error {
	r := n.run
	n.run = nil
	r.cancel()
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	_ = r.server.Shutdown(ctx) // cuts the requests that remain
	<-r.served
	if <-r.opened; r.err != nil {
		return nil
	}
	return r.node.Close()
}
