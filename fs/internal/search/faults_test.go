package search

import (
	"math/rand"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
)

// The faults that others refer to.
const (
	fullDisk     feature = "full-disk"
	allDisksFull feature = "all-disks-full"
	failingDisk  feature = "failing-disk"
	damagedFiles feature = "damaged-files"
	// lastingFault marks the phase in which a node stays sick.
	lastingFault feature = "lasting-fault"
)

// A nodeFault strikes one node, and returns what ends it.
type nodeFault struct {
	impact impact
	// mayLast says that clients must make progress while it stays for good.
	mayLast bool
	// losesData says that it strikes only the weak node.
	losesData bool
	strike    func(n *nemesis, s *site, node *simcluster.Node) (undo func())
}

// onLinks returns a fault of the links between a node and some hosts.
func onLinks(others func(*nemesis, *site) []*sim.Host, harm func(n *nemesis, net *sim.Network, node, other *sim.Host)) nodeFault {
	return nodeFault{impact: halfWorking, mayLast: true, strike: func(n *nemesis, s *site, node *simcluster.Node) func() {
		hosts := slices.DeleteFunc(others(n, s), func(h *sim.Host) bool { return h == node.Host })
		for _, other := range hosts {
			harm(n, sim.Net(n.t), node.Host, other)
		}
		return func() { sim.Net(n.t).HealBetween(node.Host, hosts...) }
	}}
}

func peers(_ *nemesis, s *site) []*sim.Host     { return s.nodeHosts() }
func onePeer(n *nemesis, s *site) []*sim.Host   { return []*sim.Host{pick(n.rng, s.nodeHosts()...)} }
func clients(_ *nemesis, s *site) []*sim.Host   { return s.clientHosts() }
func everybody(_ *nemesis, s *site) []*sim.Host { return append(s.nodeHosts(), s.clientHosts()...) }

func cutBothWays(_ *nemesis, net *sim.Network, node, other *sim.Host) { net.Cut(node, other) }

func briefly(f nodeFault) nodeFault {
	f.mayLast = false
	return f
}

var nodeFaults = []action[nodeFault]{
	{"kill", nodeFault{impact: absent, mayLast: true, strike: func(_ *nemesis, _ *site, node *simcluster.Node) func() {
		node.Kill()
		return node.Start
	}}},
	{"stop", nodeFault{impact: absent, mayLast: true, strike: func(n *nemesis, _ *site, node *simcluster.Node) func() {
		n.stop(node)
		return node.Start
	}}},
	{"power-cut", nodeFault{impact: halfWorking, mayLast: true, strike: func(n *nemesis, s *site, node *simcluster.Node) func() {
		n.cutPower(s, node)
		return node.Start
	}}},
	{"power-cut-at-start", nodeFault{impact: halfWorking, strike: func(n *nemesis, s *site, node *simcluster.Node) func() {
		node.Kill()
		node.Start()
		time.Sleep(upTo(n.rng, 200*time.Millisecond))
		n.cutPower(s, node)
		return node.Start
	}}},
	{"pause", nodeFault{impact: halfWorking, mayLast: true, strike: func(_ *nemesis, _ *site, node *simcluster.Node) func() {
		node.Host.Pause()
		return node.Host.Resume
	}}},
	{"cut-peers", onLinks(peers, cutBothWays)},
	{"cut-one-link", onLinks(onePeer, cutBothWays)},
	{"cut-clients", briefly(onLinks(clients, cutBothWays))},
	{"cut-incoming", onLinks(peers, func(_ *nemesis, net *sim.Network, node, other *sim.Host) { net.CutOneWay(other, node) })},
	{"cut-outgoing", onLinks(peers, func(_ *nemesis, net *sim.Network, node, other *sim.Host) { net.CutOneWay(node, other) })},
	{"closed-peer-port", onLinks(peers, func(_ *nemesis, net *sim.Network, node, other *sim.Host) { net.Firewall(other, node) })},
	{"refused-connections", onLinks(peers, func(_ *nemesis, net *sim.Network, node, other *sim.Host) { net.Refuse(other, node) })},
	{"packet-loss", onLinks(peers, func(n *nemesis, net *sim.Network, node, other *sim.Host) {
		share := pick(n.rng, 0.05, 0.4)
		net.Lose(node, other, share)
		net.Lose(other, node, share)
	})},
	{"slow-links", briefly(onLinks(everybody, func(n *nemesis, net *sim.Network, node, other *sim.Host) {
		most := pick(n.rng, 20*time.Millisecond, 300*time.Millisecond, 1500*time.Millisecond)
		net.Delay(node, other, upTo(n.rng, most))
		net.Delay(other, node, upTo(n.rng, most))
	}))},
	{"dropped-connections", nodeFault{impact: halfWorking, strike: func(n *nemesis, s *site, node *simcluster.Node) func() {
		for range 10 {
			sim.Net(n.t).Drop(node.Host, pick(n.rng, pick(n.rng, s.nodeHosts(), everybody(n, s))...))
			time.Sleep(upTo(n.rng, 100*time.Millisecond))
		}
		return func() {}
	}}},
	{"stalled-leader", nodeFault{impact: halfWorking, strike: func(n *nemesis, s *site, node *simcluster.Node) func() {
		node.Disk.SetSyncLatency(5 * time.Second) // a leader that waits for its disk does not step down
		time.Sleep(upTo(n.rng, 300*time.Millisecond))
		heal := onLinks(peers, cutBothWays).strike(n, s, node)
		return func() { node.Disk.SetSyncLatency(sim.SyncLatency); heal() }
	}}},
	{"slow-disk", nodeFault{impact: halfWorking, mayLast: true, strike: func(n *nemesis, _ *site, node *simcluster.Node) func() {
		node.Disk.SetSyncLatency(pick(n.rng, upTo(n.rng, 200*time.Millisecond), 3*time.Second))
		return func() { node.Disk.SetSyncLatency(sim.SyncLatency) }
	}}},
	{fullDisk, nodeFault{impact: halfWorking, mayLast: true, strike: func(_ *nemesis, _ *site, node *simcluster.Node) func() {
		node.Disk.SetFull(true)
		return func() { freeDisk(node) }
	}}},
	{"nearly-full-disk", nodeFault{impact: harmless, strike: func(n *nemesis, _ *site, node *simcluster.Node) func() {
		node.Disk.SetNearlyFull(true) // stays, so that the node sheds data during later faults
		n.atTheEnd = append(n.atTheEnd, func() { node.Disk.SetNearlyFull(false) })
		return func() {}
	}}},
	{failingDisk, nodeFault{impact: halfWorking, mayLast: true, losesData: true, strike: func(n *nemesis, _ *site, node *simcluster.Node) func() {
		dir := pick(n.rng, node.DataDirs()...)
		node.Disk.SetFailing(pick(n.rng, 0.05, 1), dir)
		return func() { node.Disk.SetFailing(0, dir); restartFailed(node) }
	}}},
	{damagedFiles, nodeFault{impact: absent, losesData: true, strike: func(n *nemesis, _ *site, node *simcluster.Node) func() {
		for range 1 + n.rng.IntN(3) {
			n.note("FAULT damage", "what", node.Disk.Damage(n.rng, pick(n.rng, node.DataDirs()...)))
		}
		return func() {}
	}}},
	{damagedMetadata, nodeFault{impact: absent, losesData: true, strike: damageMetadata}},
	{"wrong-clocks", nodeFault{impact: harmless, strike: func(n *nemesis, s *site, node *simcluster.Node) func() {
		// Leases tolerate clocks that differ by an eighth. The rate stays for the later faults.
		node.Host.SetClockRate(0.95 + 0.1*n.rng.Float64())
		if n.has(wrongDates) { // the timekeeper sets the dates
			return func() {}
		}
		node.Host.SetWallClockAhead(s.ownSkew(n.rng, node))
		return func() { node.Host.SetWallClockAhead(0) }
	}}},
}

// clusterFaults strike a whole site, and return when they have ended.
var clusterFaults = []action[func(*nemesis, *site)]{
	{"blackout", func(n *nemesis, s *site) {
		n.cutPower(s, s.nodes()...)
		n.startAll(s)
	}},
	{"long-outage", func(n *nemesis, s *site) {
		for _, node := range s.nodes() {
			node.Kill()
		}
		n.sleep(20*time.Second + upTo(n.rng, 25*time.Second))
		n.startAll(s)
	}},
	{allDisksFull, func(n *nemesis, s *site) {
		for _, node := range s.nodes() {
			node.Disk.SetFull(true)
			defer freeDisk(node)
		}
		n.sleep(time.Second + upTo(n.rng, 7*time.Second))
	}},
	{tenantFillsDisks, (*nemesis).fillDisks},
	{"cut-between-sites", func(n *nemesis, s *site) {
		for _, other := range n.sites {
			for _, host := range other.nodeHosts() {
				if other != s {
					sim.Net(n.t).Cut(host, s.nodeHosts()...)
					defer sim.Net(n.t).HealBetween(host, s.nodeHosts()...)
				}
			}
		}
		n.sleep(upTo(n.rng, 15*time.Second))
	}},
}

func freeDisk(node *simcluster.Node) {
	node.Disk.SetFull(false)
	restartFailed(node)
}

// restartFailed starts a node again whose start a fault of its disk has ended.
func restartFailed(node *simcluster.Node) {
	if node.HasFailed() {
		node.Kill()
		node.Start()
	}
}

// cutPower slows the disks first, so that the cut often finds a sync in progress.
func (n *nemesis) cutPower(s *site, nodes ...*simcluster.Node) {
	for _, node := range nodes {
		node.Disk.SetSyncLatency(upTo(n.rng, 300*time.Millisecond))
	}
	time.Sleep(upTo(n.rng, time.Second))
	s.cluster.CutPower(rand.New(rand.NewSource(n.rng.Int64())), nodes...)
	for _, node := range nodes {
		node.Disk.SetSyncLatency(sim.SyncLatency)
	}
}

func (n *nemesis) startAll(s *site) {
	for _, node := range s.nodes() {
		node.Start()
		time.Sleep(upTo(n.rng, time.Second))
	}
}

// A mountFault strikes a mount in the middle of its calls, and returns once it has ended.
type mountFault struct {
	excuse model.Excuse
	strike func(e *episode, victim *mount)
}

var mountFaults = []action[mountFault]{
	{"mount-stalls", mountFault{model.Excuse{Delay: true}, func(e *episode, victim *mount) {
		victim.host.Pause()
		e.sleep(2*time.Second + upTo(e.rng, 7*time.Second))
		victim.host.Resume()
	}}},
	{"mount-cut-off", mountFault{model.Excuse{Delay: true}, func(e *episode, victim *mount) {
		e.cutOff(victim, 2*time.Second+upTo(e.rng, 10*time.Second))
	}}},
	{"mount-loses-session", mountFault{model.Excuse{Delay: true, Failure: true, LostLocks: true}, func(e *episode, victim *mount) {
		e.cutOff(victim, 21*time.Second+upTo(e.rng, 19*time.Second))
	}}},
	{"mount-crashes", mountFault{model.Excuse{Delay: true}, func(e *episode, victim *mount) {
		e.sleep(upTo(e.rng, pick(e.rng, 5*time.Millisecond, 400*time.Millisecond)))
		if oneIn(e.rng, 2) {
			victim.host.PowerOff()
		}
		victim.crash()
	}}},
	{workerKills, mountFault{model.Excuse{}, func(e *episode, victim *mount) {
		for range 1 + e.rng.IntN(12) {
			e.sleep(time.Microsecond + upTo(e.rng, pick(e.rng, 2*time.Millisecond, 20*time.Millisecond, 400*time.Millisecond)))
			victim.killWorker()
		}
	}}},
	{workerKillsInAnOutage, mountFault{model.Excuse{Delay: true}, func(e *episode, victim *mount) {
		var kills sync.WaitGroup
		defer kills.Wait()
		for range 1 + e.rng.IntN(3) {
			after := time.Microsecond + upTo(e.rng, pick(e.rng, 300*time.Millisecond, 3*time.Second))
			kills.Go(func() { e.sleep(after); victim.killWorker() })
		}
		e.cutOff(victim, 2*time.Second+upTo(e.rng, 10*time.Second))
	}}},
	{"mount-loses-connections", mountFault{model.Excuse{Delay: true}, func(e *episode, victim *mount) {
		for range 20 {
			sim.Net(e.t).Drop(victim.host, pick(e.rng, e.site.nodeHosts()...))
			time.Sleep(upTo(e.rng, 20*time.Millisecond))
		}
	}}},
}

// cutOff cuts a mount's links. If only the responses are cut, its requests take effect unseen.
func (e *episode) cutOff(m *mount, d time.Duration) {
	network, oneWay, nodes := sim.Net(e.t), oneIn(e.rng, 4), e.site.nodeHosts()
	defer network.HealBetween(m.host, nodes...)
	for _, node := range nodes {
		if network.CutOneWay(node, m.host); !oneWay {
			network.CutOneWay(m.host, node)
		}
	}
	e.sleep(d)
}
