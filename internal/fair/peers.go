package fair

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"
)

// This file lets a Scheduler know the users of other nodes. A flood at one node also loads the others,
// and their users' requests pass through this one.

// Demand is the most that an active user has lately wanted to run at one node. It crosses the wire.
type Demand struct {
	User []byte `cbor:"1,keyasint"` // CBOR's text would have to be UTF-8
	Peak Cost   `cbor:"2,keyasint"`
}

// reportedUsers is enough for another node to learn whether its own user is alone.
const reportedUsers = 2

// peer is the last report of another node.
type peer struct {
	users    []Demand
	reported time.Time
}

// Report returns the demands of this node's quietest users, for the other nodes' SetPeer.
func (s *Scheduler) Report() (quietest []Demand) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep(time.Now())
	for user, f := range s.flows {
		quietest = append(quietest, Demand{[]byte(user), f.recentPeak()})
		slices.SortFunc(quietest, compareDemands)
		quietest = quietest[:min(len(quietest), reportedUsers)]
	}
	return quietest
}

// compareDemands puts the quietest first, and users who are pausing last.
func compareDemands(a, b Demand) int {
	return cmp.Or(cmp.Compare(cmp.Or(a.Peak, math.MaxInt), cmp.Or(b.Peak, math.MaxInt)), bytes.Compare(a.User, b.User))
}

// SetPeer records another node's Report, which counts for as long as a user stays active.
func (s *Scheduler) SetPeer(node string, users []Demand) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peers[node] = peer{users, time.Now()}
	s.countUsers()
}

// Shared reports whether a user of this node has others to yield to, here or at other nodes.
func (s *Scheduler) Shared() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep(time.Now())
	return s.shared
}

// remoteUsers yields the demands of the users who are active only at other nodes.
func (s *Scheduler) remoteUsers(yield func(Demand) bool) {
	for _, p := range s.peers {
		for _, d := range p.users {
			if s.flows[string(d.User)] == nil && !yield(d) {
				return
			}
		}
	}
}

// countUsers finds out whether the node is shared, and gives a user who is left alone its window back.
func (s *Scheduler) countUsers() {
	s.shared = len(s.flows) > 1
	for range s.remoteUsers {
		s.shared = len(s.flows) > 0
		break
	}
	s.window = max(s.window, s.floor())
}
