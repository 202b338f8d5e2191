package simulate

import (
	"context"
	"fmt"
	oldrand "math/rand"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/internal/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A fault strikes one node, and returns what ends it.
type fault struct {
	name   string
	inject func(s *scenario, n *simcluster.Node) (undo func())
}

var faults = []fault{
	{"kill", func(_ *scenario, n *simcluster.Node) func() {
		n.Kill()
		return n.Start
	}},
	{"stop", func(s *scenario, n *simcluster.Node) func() {
		must(s.t, n.Stop())
		return n.Start
	}},
	{"cut the power of", func(s *scenario, n *simcluster.Node) func() {
		s.cutPower(n)
		return n.Start
	}},
	{"kill, restart and cut the power of", func(s *scenario, n *simcluster.Node) func() {
		n.Kill()
		n.Start()
		time.Sleep(s.upTo(200 * time.Millisecond))
		s.cutPower(n)
		return n.Start
	}},
	{"pause", func(_ *scenario, n *simcluster.Node) func() {
		n.Host.Pause()
		return n.Host.Resume
	}},
	{"cut the other nodes off from", func(s *scenario, n *simcluster.Node) func() {
		return s.cut(n.Host, s.nodeHosts()...)
	}},
	{"stall the disk of, and cut the other nodes off from", func(s *scenario, n *simcluster.Node) func() {
		n.Disk.SetSyncLatency(5 * time.Second) // a leader that waits for its disk does not step down
		time.Sleep(s.upTo(300 * time.Millisecond))
		heal := s.cut(n.Host, s.nodeHosts()...)
		return func() { n.Disk.SetSyncLatency(sim.SyncLatency); heal() }
	}},
	{"cut one other node off from", func(s *scenario, n *simcluster.Node) func() {
		return s.cut(n.Host, pick(s.rng, s.nodeHosts()...))
	}},
	{"cut the clients off from", func(s *scenario, n *simcluster.Node) func() {
		return s.cut(n.Host, s.clientHosts...)
	}},
	{"cut the incoming links of", func(s *scenario, n *simcluster.Node) func() {
		for _, from := range s.nodeHosts() {
			sim.Net(s.t).CutOneWay(from, n.Host)
		}
		return func() { sim.Net(s.t).HealBetween(n.Host, s.nodeHosts()...) }
	}},
	{"close the peer port of", func(s *scenario, n *simcluster.Node) func() {
		for _, from := range s.nodeHosts() {
			sim.Net(s.t).Firewall(from, n.Host)
		}
		return func() { sim.Net(s.t).HealBetween(n.Host, s.nodeHosts()...) }
	}},
	{"lose the packets of", func(s *scenario, n *simcluster.Node) func() {
		for _, other := range s.nodeHosts() {
			sim.Net(s.t).Lose(n.Host, other, 0.4)
			sim.Net(s.t).Lose(other, n.Host, 0.4)
		}
		return func() { sim.Net(s.t).HealBetween(n.Host, s.nodeHosts()...) }
	}},
	{"stall the disk of", func(s *scenario, n *simcluster.Node) func() {
		n.Disk.SetSyncLatency(time.Second + s.upTo(5*time.Second))
		time.Sleep(3 * time.Second) // long enough for the node to resign, as a rule
		return func() { n.Disk.SetSyncLatency(sim.SyncLatency) }
	}},
	{"delay the outgoing links of", func(s *scenario, n *simcluster.Node) func() {
		for _, to := range s.allHosts() {
			sim.Net(s.t).Delay(n.Host, to, s.upTo(pick(s.rng, 20*time.Millisecond, 1500*time.Millisecond)))
		}
		return func() { sim.Net(s.t).HealBetween(n.Host, s.allHosts()...) }
	}},
	{"drop the connections of", func(s *scenario, n *simcluster.Node) func() {
		for range 10 {
			sim.Net(s.t).Drop(n.Host, pick(s.rng, s.allHosts()...))
			time.Sleep(s.upTo(100 * time.Millisecond))
		}
		return func() {}
	}},
	{"slow down the disk of", func(s *scenario, n *simcluster.Node) func() {
		n.Disk.SetSyncLatency(s.upTo(500 * time.Millisecond))
		return func() { n.Disk.SetSyncLatency(sim.SyncLatency) }
	}},
	{"fill the disk of", func(_ *scenario, n *simcluster.Node) func() {
		n.Disk.SetFull(true)
		return func() { n.Disk.SetFull(false) }
	}},
	{"skew the clocks of", func(s *scenario, n *simcluster.Node) func() {
		// Leases tolerate clocks that differ by an eighth. The rate stays for the later faults.
		n.Host.SetClockRate(0.95 + 0.1*s.rng.Float64())
		n.Host.SetWallClockAhead(s.upTo(2*time.Hour) - time.Hour)
		return func() { n.Host.SetWallClockAhead(0) }
	}},
	{"transfer a leadership to", func(s *scenario, n *simcluster.Node) func() {
		partition := object.PartitionID(s.rng.IntN(partitions + 1))
		return s.attempt(func(ctx context.Context) error {
			_, err := s.admin.TransferLeadership(ctx, partition, api.LeadershipTransfer{Node: n.Name})
			return err
		})
	}},
	{"add partitions beside", func(s *scenario, _ *simcluster.Node) func() {
		total := partitions + 1 + s.rng.IntN(partitions) // they form during later faults; a lower number is refused
		return s.attempt(func(ctx context.Context) error { return s.admin.Grow(ctx, total) })
	}},
	{"change the weight of", func(s *scenario, n *simcluster.Node) func() {
		weight := pick[uint32](s.rng, 1, 100, 1000) // stays, so that replicas and chunks move during later faults
		return s.attempt(func(ctx context.Context) error {
			return s.admin.ChangeNode(ctx, n.Name, api.NodeChange{Weight: &weight})
		})
	}},
}

// attempt makes an operator's request until giveUp is called. Other faults may make it fail.
func (s *scenario) attempt(request func(context.Context) error) (giveUp func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan error)
	go func() { done <- request(ctx) }()
	return func() {
		cancel()
		fmt.Fprintln(&s.log, "the operator's request returned", <-done)
	}
}

func (s *scenario) upTo(d time.Duration) time.Duration { return time.Duration(s.rng.Int64N(int64(d))) }

func (s *scenario) nodeHosts() (hosts []*sim.Host) {
	for _, n := range s.cluster.Nodes {
		hosts = append(hosts, n.Host)
	}
	return hosts
}

func (s *scenario) allHosts() []*sim.Host { return append(s.nodeHosts(), s.clientHosts...) }

func (s *scenario) cut(host *sim.Host, others ...*sim.Host) (heal func()) {
	sim.Net(s.t).Cut(host, others...)
	return func() { sim.Net(s.t).HealBetween(host, others...) }
}

// cutPower slows the disks first, so that the cut often finds a sync in progress.
func (s *scenario) cutPower(nodes ...*simcluster.Node) {
	for _, n := range nodes {
		n.Disk.SetSyncLatency(s.upTo(300 * time.Millisecond))
	}
	time.Sleep(s.upTo(time.Second))
	s.cluster.CutPower(oldrand.New(oldrand.NewSource(s.rng.Int64())), nodes...)
	for _, n := range nodes {
		n.Disk.SetSyncLatency(sim.SyncLatency)
	}
}

// begin logs the start of a fault, and returns what marks it in the history when it ends.
func (s *scenario) begin(what string) (end func()) {
	note := func(event string) {
		fmt.Fprintf(&s.log, "time=%s FAULT %s: %s\n", time.Now().UTC().Format("2006-01-02T15:04:05.000Z"), event, what)
	}
	from := s.run.History.Now()
	note("begins")
	return func() {
		note("ends")
		s.run.History.Mark(from, "%s", what)
	}
}

// injectFaults runs rounds of faults for faultyTime. In a round, one or two nodes each suffer a
// fault, or the whole cluster loses its power. The next round may begin before they have recovered.
func (s *scenario) injectFaults() {
	for start := time.Now(); time.Since(start) < faultyTime; time.Sleep(s.upTo(3 * time.Second)) {
		if s.rng.IntN(10) == 0 {
			end := s.begin("cut the power of all nodes")
			s.cutPower(s.cluster.Nodes...)
			for _, n := range s.cluster.Nodes {
				n.Start()
				time.Sleep(s.upTo(time.Second))
			}
			end()
			continue
		}
		var undos []func()
		for _, i := range s.rng.Perm(len(s.cluster.Nodes))[:pick(s.rng, 1, 1, 2)] {
			f, n := pick(s.rng, faults...), s.cluster.Nodes[i]
			end, undo := s.begin(f.name+" "+n.Name), f.inject(s, n)
			undos = append(undos, func() { undo(); end() })
			time.Sleep(s.upTo(2 * time.Second))
		}
		if s.rng.IntN(2) == 0 {
			slices.Reverse(undos)
		}
		for _, undo := range undos {
			time.Sleep(s.upTo(5 * time.Second))
			undo()
		}
	}
}
