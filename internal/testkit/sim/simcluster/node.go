package simcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle/expirer"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/s3"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// shutdownTimeout is how long Stop waits for the requests in flight.
const shutdownTimeout = 10 * time.Second

// Node is a machine with a disk, and the server process on it. One goroutine at a time may start
// and stop the nodes of a cluster.
type Node struct {
	Name string
	API  string // the host:port of its REST API
	S3   string // that of its S3 gateway, with Options.S3
	Host *sim.Host
	Disk *sim.Disk
	// Protocol, unless 0, is the newest that the node speaks from its next start on, as if it ran an
	// earlier release.
	Protocol uint64

	cluster *Cluster
	config  replication.Config
	added   int  // the number of data disks that were added
	run     *run // nil while the node is down
}

// run is one life of a node's process.
type run struct {
	process *sim.Process
	server  *server.Server
	fs      vfs.FS
	serving sync.WaitGroup // the servers and the expirer
	cancel  context.CancelFunc
	opened  chan struct{} // closed when the fields below are set
	node    *replication.Node
	stores  inject.Stores
	err     error
}

// AddNode starts a node that joins the cluster, or founds it, and waits until it serves.
func (c *Cluster) AddNode() *Node {
	c.t.Helper()
	n := c.NewNode()
	n.Start()
	c.must(n.AwaitStart())
	return n
}

// NewNode adds a machine whose process has yet to start. It will join through the nodes that are
// running now, or through all if none is.
func (c *Cluster) NewNode() *Node {
	network := sim.Net(c.t)
	n := &Node{
		Name: fmt.Sprint(cmp.Or(c.options.Prefix, "n"), len(c.Nodes)+1), API: network.FreeAddress(),
		Host: network.NewHost(), Disk: sim.NewDisk(c.t), Protocol: c.options.Protocol, cluster: c,
	}
	if c.options.S3 {
		n.S3 = network.FreeAddress()
	}
	n.config = replication.Config{
		NodeID: n.Name, API: n.API, Peer: network.FreeAddress(),
		MetadataPath: n.Disk.Dir, StoragePaths: []string{filepath.Join(n.Disk.Dir, "chunks")},
		Partitions: 4, ChunkSize: 64 << 10, Logger: slog.New(c.log).With("at", n.Name),
	}
	anyRunning := slices.ContainsFunc(c.Nodes, (*Node).Running)
	for _, other := range c.Nodes {
		if other.Running() || !anyRunning {
			n.config.Join = append(n.config.Join, other.config.Peer)
		}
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
	r := &run{process: n.Host.NewProcess(), opened: make(chan struct{})}
	r.fs = n.Disk.Mount(r.process)
	config, options := n.config, c.options.Server
	config.Env, config.FS, options.Logger = n.env(r), r.fs, config.Logger
	listener, err := config.Env.ListenTCP(context.Background(), n.API)
	c.must(err)
	var gateway net.Listener
	if c.options.S3 {
		options.Lifecycle = s3.Lifecycle()
		gateway, err = config.Env.ListenTCP(context.Background(), n.S3)
		c.must(err)
	}
	r.server, err = server.New(nil, options)
	c.must(err)
	var ctx context.Context
	ctx, r.cancel = context.WithCancel(context.Background())
	if c.options.Context != nil {
		ctx = c.options.Context(ctx)
	}
	r.serving.Go(func() { _ = r.server.Serve(listener) }) // fails when the process is killed
	r.serving.Go(func() {
		defer close(r.opened)
		if r.node, r.err = replication.Open(ctx, config); r.err != nil {
			return
		}
		r.server.Attach(r.node)
		if gateway != nil {
			r.serveS3(ctx, gateway, config)
		}
	})
	n.run = r
}

func (n *Node) env(r *run) inject.Env {
	env, o := r.process.Env(), n.cluster.options
	env.LargeDirectory, env.Protocol = o.LargeDirectory, n.Protocol
	env.Inspect = func(s inject.Stores) { r.stores = s }
	if o.Env != nil {
		o.Env(&env)
	}
	return env
}

// serveS3 starts the gateway and the expirer.
func (r *run) serveS3(ctx context.Context, l net.Listener, config replication.Config) {
	gateway, expirer := s3.New(r.server, s3.Options{}), expirer.New(r.node, config.Logger)
	r.serving.Go(func() { _ = gateway.Serve(l) }) // fails when the process is killed
	r.serving.Go(func() { expirer.Run(ctx) })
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

// HasFailed reports whether the process has ended because the node could not start.
func (n *Node) HasFailed() bool {
	if n.run == nil {
		return false
	}
	select {
	case <-n.run.opened:
		return n.run.err != nil
	default:
		return false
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
	if r.serving.Wait(); r.err != nil {
		return nil
	}
	return r.node.Close()
}
