package simulate

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/workload"
	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/internal/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	partitions = 3
	// faultyTime is for how long a scenario injects faults.
	faultyTime = time.Minute
	// pace is the mean pause between two operations of a client.
	pace = 150 * time.Millisecond
	// minOperations is how many operations a scenario must complete to have shown anything.
	minOperations = 100
)

// scenario is one simulated cluster with its clients and faults.
type scenario struct {
	seed        uint64
	description string
	log         sim.Log // of all nodes, with the faults between
	run         *workload.Run
	length      time.Duration // in simulated time
	operations  int
	grants      atomic.Int64 // of delegations with a lease
	// maySplit is set if a few names make a directory large, and hasSplit if one was split by the end.
	maySplit, hasSplit bool
	// mayShed is set if it has spare nodes. The other two say what came of squeeze.
	mayShed, hasShed, hasRetired bool

	t       *testing.T
	rng     *rand.Rand
	cluster *simcluster.Cluster
	admin   *api.Client
	user    api.Credentials // of the clients
	// clientHosts are the machines of the clients, one for each node.
	clientHosts []*sim.Host
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func (s *scenario) simulate(t *testing.T) {
	start := time.Now()
	s.t, s.rng, s.run = t, rand.New(rand.NewPCG(s.seed, 0)), workload.NewRun(t, object.KindNoSpace)
	s.startCluster()

	working, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	readers := s.startClients(working, &clients)
	s.injectFaults()
	stop()
	clients.Wait()
	if all, unknown := s.run.History.Counts(); all-unknown < minOperations || len(s.run.Kept()) == 0 {
		t.Errorf("the clients have shown too little: %s", s.run.Summary())
	}

	s.awaitRecovery()
	for i, reader := range readers {
		if !reader.ReadAll(t.Context()) {
			t.Errorf("%s fails reads although it is ready and all faults have ended", s.cluster.Nodes[i].Name)
		}
	}
	readers[0].CheckKept(t.Context())
	s.checkCluster()
	s.hasSplit = s.maySplit && s.findSplit(object.RootInode)
	s.hasShed, s.hasRetired = bytes.Contains(s.log.Bytes(), []byte("steps, to fit its disks")), bytes.Contains(s.log.Bytes(), []byte("retired an unused"))
	s.length = time.Since(start)
}

func (s *scenario) startCluster() {
	nodes, lease := pick(s.rng, 3, 3, 3, 4, 5), pick(s.rng, 2*time.Second, 5*time.Second, replication.DefaultLeasePeriod)
	large := pick(s.rng, 0, 2, 6)
	s.maySplit, s.mayShed = large != 0, nodes > 3
	s.cluster = simcluster.Start(s.t, simcluster.Options{Nodes: nodes, Log: &s.log, Server: server.Options{RequireAuth: true}, LargeDirectory: large,
		Configure: func(c *replication.Config) { c.Partitions, c.LeasePeriod = partitions, lease }})
	s.user = s.cluster.RootCredentials()
	s.admin = s.cluster.Client(sim.Net(s.t).Local, api.ClientOptions{Authorize: s.user.Authorize()})
	tenant := s.rng.IntN(2) == 0
	shards := api.NewBucket{Name: workload.ShardsBucket}
	if nodes > 3 {
		shards.Storage = &api.Storage{Type: "rs", Data: 2, Parity: 2}
	}
	quota, versioned := api.Quota{Bytes: 1 << 30}, tenant || s.rng.IntN(3) == 0
	if !tenant {
		quota = pick(s.rng, api.Quota{}, quota)
	}
	for _, bucket := range []api.NewBucket{{Name: workload.Bucket}, shards} {
		_, err := s.admin.MakeBucket(s.t.Context(), bucket)
		must(s.t, err)
	}
	_, err := s.admin.SetQuota(s.t.Context(), workload.Bucket, quota)
	must(s.t, err)
	if tenant {
		s.user = addTenant(s.t, s.admin, "tenant", workload.Bucket, workload.ShardsBucket)
	}
	if versioned {
		_, err := s.admin.SetVersioning(s.t.Context(), workload.Bucket, true)
		must(s.t, err)
	}
	s.cluster.AwaitPlan()
	s.description = fmt.Sprintf("%d nodes, leases of %v, a quota of %d bytes, versioning %t, a tenant %t, splits from %d names",
		nodes, lease, quota.Bytes, versioned, tenant, large)
}

// startClients gives each node four clients. One writes and fails over, one writes and stays, and
// one holds delegations. The last only reads from that node, and is returned.
func (s *scenario) startClients(working context.Context, clients *sync.WaitGroup) (readers []*workload.Client) {
	staying := api.ClientOptions{AnswerTimeout: 3 * time.Second, RetryFor: 4 * time.Second}
	for i, node := range s.cluster.Nodes {
		host := sim.Net(s.t).NewHost()
		newClient := func(role int, o api.ClientOptions, nodes ...*simcluster.Node) *workload.Client {
			o.Authorize = s.user.Authorize()
			return s.run.NewClient(4*i+role, s.cluster.Client(host, o, nodes...), s.seed)
		}
		roaming, writer := newClient(0, api.ClientOptions{RetryFor: 20 * time.Second}), newClient(1, staying, node)
		holder, reader := newClient(2, staying, node), newClient(3, staying, node)
		clients.Go(func() { roaming.Work(working, pace, false) })
		clients.Go(func() { writer.Work(working, pace, false) })
		clients.Go(func() { s.grants.Add(holder.HoldDelegations(working, host.BootClock)) })
		clients.Go(func() { reader.Work(working, pace, true) })
		s.clientHosts, readers = append(s.clientHosts, host), append(readers, reader)
	}
	clients.Go(func() { s.run.AdvanceGenerations(working) })
	clients.Go(func() { s.churnSnapshots(working) })
	if s.mayShed {
		clients.Go(func() { s.squeeze(working) })
	}
	return readers
}

// churnSnapshots takes a snapshot now and then, and deletes the one before.
func (s *scenario) churnSnapshots(working context.Context) {
	for i := 1; wait.Sleep(working, 13*time.Second) == nil; i++ {
		_, err := s.admin.CreateSnapshot(working, workload.Bucket, fmt.Sprint("s", i))
		if !object.IsKind(err, object.KindBusy) {
			s.run.Outcome("create a snapshot", err)
		}
		if err := s.admin.DeleteSnapshot(working, workload.Bucket, fmt.Sprint("s", i-1)); !object.IsKind(err, object.KindBusy) {
			s.run.Outcome("delete a snapshot", err)
		}
	}
}

// squeeze keeps a node's disk nearly full, so that it sheds data. Meanwhile it changes a bucket's scheme
// back and forth, so that its width is retired and placed again.
func (s *scenario) squeeze(working context.Context) {
	node := s.cluster.Nodes[s.seed%uint64(len(s.cluster.Nodes))]
	node.Disk.SetNearlyFull(s.seed%3 > 0)
	defer node.Disk.SetNearlyFull(false)
	schemes := []api.Storage{{Type: "replicated", Copies: 3}, {Type: "rs", Data: 2, Parity: 2}}
	for i, pause := 0, 5*time.Second; wait.Sleep(working, pause) == nil; i, pause = i+1, 50*time.Second {
		_, err := s.admin.SetStorage(working, workload.ShardsBucket, schemes[i%2])
		fmt.Fprintln(&s.log, "changing the scheme returned", err) // faults may make it fail
	}
}

// awaitRecovery waits until every node serves again, without an operator's help.
func (s *scenario) awaitRecovery() {
	for _, node := range s.cluster.Nodes {
		must(s.t, node.AwaitStart())
		simcluster.Eventually(s.t, node.Name+" to be ready", node.Store().Ready)
	}
	s.cluster.AwaitPlan()
}

// findSplit reports whether it finds a split directory below dir.
func (s *scenario) findSplit(dir object.InodeID) bool {
	entries, _, _ := s.cluster.Nodes[0].Store().AllEntries(s.t.Context(), dir, "", 0) // other scenarios make up for a failure
	return slices.ContainsFunc(entries, func(e object.DirEntry) bool {
		return e.Attr != nil && e.Attr.IsDir() && (e.Attr.Split != nil || s.findSplit(e.Inode))
	})
}

// checkCluster waits for a check that finds nothing. Repair may first have to restore the copies
// that a node missed.
func (s *scenario) checkCluster() {
	simcluster.Eventually(s.t, "a clean cluster check", func() error {
		result, err := s.admin.Check(s.t.Context())
		for _, f := range result.Findings {
			repairable := f.Kind == api.FindingMissing || f.Kind == api.FindingUnchecked || f.Kind == api.FindingStray
			if exact := result.Open == 0 && result.Garbage == 0; exact && !repairable {
				s.t.Fatalf("cluster check: %+v", f)
			}
		}
		if err == nil && (!result.OK || result.Open > 0) {
			time.Sleep(5 * time.Second)
			err = fmt.Errorf("%+v", result)
		}
		return err
	})
}
