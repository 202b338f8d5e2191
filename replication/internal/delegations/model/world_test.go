package model

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
)

// Times are milliseconds on the leaders' clock.
const (
	leaseTime   = 800
	recallLimit = 2000 // an unacknowledged recall of this age stops further leases
	gatePoll    = 64   // the longest time between two checks of a waiting entry
	runTime     = 8000
)

// A world is one run of the simulation.
type world struct {
	scenario
	bug    bug
	random *rand.Rand
	now    int
	queue  queue
	serial int // the source of IDs, epochs and versions
	slow   int // the percentage of steps that take long

	tree       tree
	nodes      []*node
	partitions [2]partition
	holders    [2]*holder

	reached   map[string]int
	violation string
}

type event struct {
	at, order int
	run       func()
}

type queue []*event

func (q queue) Len() int      { return len(q) }
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(e any)   { *q = append(*q, e.(*event)) }

func (q queue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].order < q[j].order
}

func (q *queue) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}

// simulate runs one seed, counts the states that it reaches, and returns the first violation.
func simulate(s scenario, b bug, seed uint64, reached map[string]int) string {
	w := &world{scenario: s, bug: b, random: rand.New(rand.NewPCG(seed, 0)), reached: reached}
	w.slow = []int{3, 10, 25}[seed%3]
	w.tree.files = make([]file, 1)
	w.tree.dirs[0].file = w.tree.newFile(0)
	w.nodes = []*node{{w: w}}
	if s.faults&(failover|transfer) != 0 {
		w.nodes = append(w.nodes, &node{w: w, index: 1})
	}
	for p := range w.partitions {
		w.elect(p, w.nodes[p%len(w.nodes)])
	}
	for i := range w.holders {
		w.holders[i] = newHolder(w)
	}
	w.repeat(s.pace, func() { w.submit(w.randomChange(s.others, 0), func(result) {}) })
	if s.readers {
		w.repeat(400, func() { w.lookup(w.pick(s.dirs), 0, func(*node) {}) })
	}
	w.repeat(1200, w.injectFault)
	for w.now < runTime && w.violation == "" {
		e := heap.Pop(&w.queue).(*event)
		w.now = e.at
		e.run()
		for _, h := range w.holders {
			h.checkCache()
		}
	}
	return w.violation
}

func (w *world) next() int               { w.serial++; return w.serial }
func (w *world) pick(n int) int          { return w.random.IntN(n) }
func (w *world) chance(percent int) bool { return w.pick(100) < percent }
func (w *world) reach(state string)      { w.reached[state]++ }

func (w *world) violate(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf("at %d ms: ", w.now) + fmt.Sprintf(format, args...)
	}
}

func (w *world) after(delay int, run func()) {
	heap.Push(&w.queue, &event{w.now + delay, w.next(), run})
}

// repeat calls run at random intervals with the given mean.
func (w *world) repeat(mean int, run func()) {
	w.after(1+w.pick(2*mean), func() { run(); w.repeat(mean, run) })
}

// step calls run after an arbitrary delay, so that steps overtake each other.
func (w *world) step(run func()) {
	if w.chance(w.slow) {
		w.after(w.pick(200<<w.pick(4)), run)
	} else {
		w.after(w.pick(8), run)
	}
}

// send is a step that the network may lose.
func (w *world) send(deliver func()) {
	if !w.chance(3) {
		w.step(deliver)
	}
}

// A fault is a set of the events that disturb a scenario, besides delayed and lost messages.
type fault int

const (
	freeze fault = 1 << iota
	deafen       // a holder gets no responses
	idle
	evict
	failover
	transfer
	restart
	allFaults = restart<<1 - 1
)

func (w *world) injectFault() {
	if w.faults == 0 {
		return
	}
	var f fault
	for f&w.faults == 0 {
		f = 1 << w.pick(7)
	}
	h, n, p := w.holders[w.pick(2)], w.nodes[w.pick(len(w.nodes))], partitionOf(w.pick(w.dirs))
	switch f {
	case freeze:
		h.frozenUntil = w.now + w.pick(2000)
	case deafen:
		h.deafUntil = w.now + w.pick(4000)
	case idle:
		h.run(h.goIdle)
	case evict:
		n.evict(h.id)
	case failover:
		w.cutOff(p)
	case transfer:
		w.partitions[p].leader.transfer(p)
	case restart:
		w.restart(n)
	}
}

// A partition is the state of a Raft group.
type partition struct {
	leader       *node
	term         int
	leaseEnd     int // set once the leader has lost its majority
	transferring bool
}

func (w *world) elect(p int, n *node) {
	if w.bug == termForgetsInFlight {
		n.inFlight = nil
	}
	if old := w.partitions[p].leader; old != nil {
		for _, s := range old.sessions {
			for d := range s.held {
				s.held[d] = s.held[d] && partitionOf(d) != p
			}
		}
	}
	w.partitions[p] = partition{leader: n, term: w.next()}
}

// cutOff separates a leader from its majority, which elects a leader when the lease has ended.
func (w *world) cutOff(p int) {
	if part := &w.partitions[p]; part.leaseEnd == 0 {
		part.leaseEnd = w.now + leaseTime
		w.after(leaseTime, func() {
			w.reach("failover")
			w.elect(p, w.nodes[w.pick(len(w.nodes))])
		})
	}
}

// restart replaces a node with one that has lost its memory. A sole voter leads again at once.
func (w *world) restart(old *node) {
	n := &node{w: w, index: old.index}
	old.dead, w.nodes[n.index] = true, n
	for p := range w.partitions {
		if len(w.nodes) == 1 {
			w.reach("restart of a sole voter")
			w.elect(p, n)
			if w.bug != restartWithoutHold {
				n.holdUntil = w.now + leaseTime
			}
		} else if w.partitions[p].leader == old {
			w.cutOff(p)
		}
	}
}
