package search

import (
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
)

const (
	// recoveryTime is for how long a fault counts after its end.
	recoveryTime = 10 * time.Second
	// noticeTime is how long after the start of a fault a client that does not retry may see errors.
	noticeTime = 15 * time.Second
)

// impact says what a disturbance may do to clients that know all nodes, if it is the only one.
type impact int

const (
	// unnoticed marks a period without an excuse for any client.
	unnoticed impact = iota
	// harmless disturbances fail only the requests of clients that do not retry.
	harmless
	// absent means that a node is away, or of no use for some data. Clients notice nothing.
	absent
	// halfWorking means that a node or a mount works badly. Queued calls may be late, or refused.
	halfWorking
	// severe disturbances may fail calls.
	severe
)

// disturbance is a fault, or an operator's work, in a period.
type disturbance struct {
	name     string
	node     *simcluster.Node // nil unless it concerns only one
	impact   impact
	from, to time.Time // to is zero while it lasts
}

// timeline is the disturbances of a site. It is safe for concurrent use.
type timeline struct {
	mu  sync.Mutex
	all []*disturbance
}

func (tl *timeline) begin(name string, node *simcluster.Node, i impact) (end func()) {
	d := &disturbance{name: name, node: node, impact: i, from: time.Now()}
	tl.mu.Lock()
	defer tl.mu.Unlock()
	tl.all = append(tl.all, d)
	return func() {
		tl.mu.Lock()
		defer tl.mu.Unlock()
		d.to = time.Now()
	}
}

func (tl *timeline) endAll(name string) {
	tl.mu.Lock()
	defer tl.mu.Unlock()
	for _, d := range tl.all {
		if d.name == name && d.to.IsZero() {
			d.to = time.Now()
		}
	}
}

// since returns the disturbances that have counted at any time since start.
func (tl *timeline) since(start time.Time) (found []disturbance) {
	tl.mu.Lock()
	defer tl.mu.Unlock()
	for _, d := range tl.all {
		if d.to.IsZero() || d.to.Add(recoveryTime).After(start) {
			found = append(found, *d)
		}
	}
	return found
}

// hasHad reports whether there has been a disturbance of any of some features since start.
func (tl *timeline) hasHad(start time.Time, names ...feature) bool {
	return slices.ContainsFunc(tl.since(start), func(d disturbance) bool { return slices.Contains(names, feature(d.name)) })
}

// excuse returns what the disturbances since start allow to happen to a client that retries.
func (tl *timeline) excuse(start time.Time) (e model.Excuse) {
	nodes := map[*simcluster.Node]bool{}
	for _, d := range tl.since(start) {
		if d.impact > harmless {
			nodes[d.node] = true
		}
		e.Failure = e.Failure || d.impact == severe || len(nodes) > 1
		e.Delay = e.Delay || e.Failure || d.impact == halfWorking
	}
	return e
}

// isUnsettled reports whether a client that does not retry may have seen errors since start, although it
// avoids the nodes that are not well.
func (tl *timeline) isUnsettled(start time.Time) bool {
	return tl.excuse(start).Failure || slices.ContainsFunc(tl.since(start), func(d disturbance) bool {
		return d.impact > unnoticed && (d.node == nil || !d.to.IsZero() || d.from.Add(noticeTime).After(start))
	})
}

// isWell reports whether no disturbance of a node counts now.
func (tl *timeline) isWell(n *simcluster.Node) bool {
	return !slices.ContainsFunc(tl.since(time.Now()), func(d disturbance) bool { return d.node == n })
}
