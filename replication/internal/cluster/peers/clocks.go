package peers

import (
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/clock"
)

// doubtInterval is how often a node that distrusts the date compares clocks.
const doubtInterval = 5 * time.Second

// clockRound collects the clocks of one exchange with all nodes.
type clockRound struct {
	clock     *clock.Clock
	others    int    // the nodes whose clocks count
	onTrusted func() // may be called repeatedly

	mu      sync.Mutex // guards samples
	samples []clock.Sample
}

func clockCounts(n *control.Node) bool { return n.Life != control.NodeRemoved && !n.Gone }

func (tr *Tracker) newClockRound(s *control.State, onTrusted func()) *clockRound {
	r := &clockRound{clock: tr.Cluster.Clock, onTrusted: onTrusted}
	for i := range s.Nodes {
		if string(s.Nodes[i].ID) != tr.Cluster.NodeID && clockCounts(&s.Nodes[i]) {
			r.others++
		}
	}
	return r
}

// add records a node's response, if any. A node in doubt does not wait for more than a majority.
func (r *clockRound) add(from *control.Node, reported *status) {
	if reported == nil || reported.sample == nil || !clockCounts(from) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.samples = append(r.samples, *reported.sample)
	if r.clock.Read().Doubt != "" {
		r.clock.CompareEarly(r.samples, r.others)
	}
	if r.clock.Read().Doubt == "" {
		r.onTrusted()
	}
}

// sampleOf returns the clocks in a response to a call between two uptimes. It returns nil if this
// process has stood still meanwhile, which leaves open when they were read.
func sampleOf(node string, reported status, sent, received time.Duration) *clock.Sample {
	if received-sent > 2*exchangeTimeout {
		return nil
	}
	system := time.Unix(0, reported.Now)
	return &clock.Sample{Node: node, System: system, Best: system.Add(reported.Correction), Uptime: (sent + received) / 2}
}

// CompareClocks exchanges status, and returns once the date is trusted or all calls have ended.
func (tr *Tracker) CompareClocks() {
	done := make(chan struct{})
	finish := sync.OnceFunc(func() { close(done) })
	tr.Background.Go(func() {
		defer finish()
		tr.survey(finish)
	})
	select {
	case <-done:
	case <-tr.Background.Context().Done():
	}
}
