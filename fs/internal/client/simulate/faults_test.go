package simulate

import (
	"math/rand"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/internal/sim/simcluster"
)

// exposure says whose queued calls a fault may delay or lose. All other calls must behave as they do
// without Writeback.
type exposure int

const (
	nobody exposure = iota
	theVictim
	everybody
)

// A fault strikes while a victim is in the middle of its calls. run returns once it has ended.
type fault struct {
	name       string
	exposes    exposure
	failsCalls bool
	run        func(s *scenario, victim *mount)
}

var (
	stall = fault{"a mount stalls", theVictim, false, func(s *scenario, victim *mount) {
		victim.host.Pause()
		s.sleep(2*time.Second, 9*time.Second)
		victim.host.Resume()
	}}
	cut = fault{"a mount is cut off", theVictim, false, func(s *scenario, victim *mount) {
		s.cutOff(victim, 2*time.Second, 12*time.Second)
	}}
	crash = fault{"a mount crashes", theVictim, false, func(s *scenario, victim *mount) {
		s.sleep(0, pick(s.rng, 5*time.Millisecond, 400*time.Millisecond))
		if s.rng.IntN(2) == 0 {
			victim.host.PowerOff()
		}
		victim.crash()
	}}
	fullDisks = fault{"all disks are full", everybody, true, func(s *scenario, _ *mount) {
		for _, n := range s.cluster.Nodes {
			n.Disk.SetFull(true)
			defer n.Disk.SetFull(false)
		}
		s.sleep(time.Second, 8*time.Second)
	}}
)

// faults are the rounds of each scenario.
var faults = []fault{
	stall, stall, cut, cut, crash, crash,
	{"nothing fails", nobody, false, func(*scenario, *mount) {}},
	{"a mount is cut off until its session ends", theVictim, true, func(s *scenario, victim *mount) {
		s.cutOff(victim, 21*time.Second, 40*time.Second)
	}},
	{"a mount loses its connections", theVictim, false, func(s *scenario, victim *mount) {
		for range 20 {
			sim.Net(s.t).Drop(victim.host, s.anyNode().Host)
			s.sleep(0, 20*time.Millisecond)
		}
	}},
	{"a node is killed", nobody, false, func(s *scenario, _ *mount) {
		n := s.anyNode()
		n.Kill()
		s.restart(n)
	}},
	{"a node is restarted", nobody, false, func(s *scenario, _ *mount) {
		n := s.anyNode()
		must(s.t, n.Stop())
		s.restart(n)
	}},
	{"a node loses its power", nobody, false, func(s *scenario, _ *mount) { s.cutPower(s.anyNode()) }},
	{"all nodes lose their power", everybody, true, func(s *scenario, _ *mount) { s.cutPower(s.cluster.Nodes...) }},
	fullDisks,
}

func (s *scenario) sleep(least, most time.Duration) { time.Sleep(least + upTo(s.rng, most-least)) }

func (s *scenario) anyNode() *simcluster.Node { return pick(s.rng, s.cluster.Nodes...) }

// cutOff cuts a mount's links. If only the responses are cut, its requests take effect unseen.
func (s *scenario) cutOff(m *mount, least, most time.Duration) {
	network, oneWay := sim.Net(s.t), s.rng.IntN(4) == 0
	defer network.Heal()
	for _, n := range s.cluster.Nodes {
		if network.CutOneWay(n.Host, m.host); !oneWay {
			network.CutOneWay(m.host, n.Host)
		}
	}
	s.sleep(least, most)
}

func (s *scenario) cutPower(nodes ...*simcluster.Node) {
	s.cluster.CutPower(rand.New(rand.NewSource(s.rng.Int64())), nodes...)
	s.restart(nodes...)
}

func (s *scenario) restart(nodes ...*simcluster.Node) {
	s.sleep(0, 8*time.Second)
	for _, n := range nodes {
		n.Start()
	}
}
