package group

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// See "Idle groups" in DESIGN.md.
const (
	// idleBeat is the interval of an idle group's heartbeats. It is below leaseFor, so the lease holds.
	idleBeat = 600 * time.Millisecond
	// idleLead is how long before a multiple of idleBeat they are handed to the transport, which sends
	// at that instant.
	idleLead = 20 * time.Millisecond
	// idleRepeat is the interval at which an idle group repeats its commit index.
	idleRepeat = 10 * time.Second
	// idleAfter is how long a group stays active after an entry, a lent lease or a late response.
	idleAfter = 5 * time.Second
	// lateBeat is the time after a heartbeat from which the response to the next one is late.
	lateBeat = idleBeat + 150*time.Millisecond
)

// heartbeater is a transport whose heartbeats end when stop is closed.
type heartbeater interface {
	Heartbeat(to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, stop <-chan struct{}) error
}

// rhythm slows down what a leader sends while its group is idle. It is safe for concurrent use.
type rhythm struct {
	received time.Time // a follower's last heartbeat; pump's own

	mu      sync.Mutex
	index   uint64                      // the last entry that the log was given
	active  time.Time                   // the last sign of activity
	beat    time.Time                   // when the last delayed heartbeats left
	sent    map[raft.ServerID]time.Time // of the last heartbeat that each replica has answered
	stirred chan struct{}               // closed at the next sign of activity; nil if nobody waits
}

// stir notes activity.
func (r *rhythm) stir(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stirLocked(now)
}

// stores notes that the log is about to end at an index.
func (r *rhythm) stores(index uint64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.index = index
	r.stirLocked(now)
}

func (r *rhythm) stirLocked(now time.Time) {
	if r.active = now; r.stirred != nil {
		close(r.stirred)
		r.stirred = nil
	}
}

// untilNext returns the time until idleLead before the next multiple of an interval.
func untilNext(interval time.Duration, now time.Time) time.Duration {
	return interval - time.Duration(now.Add(idleLead).UnixNano())%interval
}

// delay returns how long a heartbeat waits.
func (r *rhythm) delay(to raft.ServerID, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	wait := untilNext(idleBeat, now)
	if now.Sub(r.active) < idleAfter || now.Add(wait).Sub(r.sent[to]) > idleBeat {
		return 0
	}
	return wait
}

// isFirst reports whether a delayed heartbeat is the first of its instant, and the log ends at stored.
func (r *rhythm) isFirst(stored uint64, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.index != stored || now.Sub(r.beat) < idleBeat/2 {
		return false
	}
	r.beat = now
	return true
}

// rest holds a pipeline for up to idleRepeat after a request that says that an idle log is all
// committed. Raft would only repeat it, and each of its timers wakes the process.
func (r *rhythm) rest(sent *raft.AppendEntriesRequest, ending <-chan struct{}) {
	if len(sent.Entries) > 0 || sent.LeaderCommitIndex != sent.PrevLogEntry {
		return
	}
	now := time.Now()
	r.mu.Lock()
	idle := now.Sub(r.active) >= idleAfter && r.index == sent.PrevLogEntry
	if idle && r.stirred == nil {
		r.stirred = make(chan struct{})
	}
	stirred := r.stirred
	r.mu.Unlock()
	if idle {
		select {
		case <-time.After(untilNext(idleRepeat, now)):
		case <-stirred:
		case <-ending:
		}
	}
}

// heard notes the response to a heartbeat that was handed to the transport at sent.
func (r *rhythm) heard(from raft.ServerID, sent, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.sent[from]) > lateBeat {
		r.stirLocked(now)
		for id, at := range r.sent {
			if now.Sub(at) > idleAfter {
				delete(r.sent, id)
			}
		}
	}
	if r.sent == nil {
		r.sent = map[raft.ServerID]time.Time{}
	}
	r.sent[from] = sent
}

// heartbeat is AppendEntries for one of Raft's heartbeats. Raft waits for the response before it
// schedules the next, so delaying one slows them all.
func (l *link) heartbeat(h heartbeater, id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if wait := l.g.rhythm.delay(id, time.Now()); wait > 0 {
		select {
		case <-time.After(wait):
		case <-l.ending:
			return errEnding
		}
		// This makes Raft skip the random pause before its next heartbeats, which would wake the process
		// once for each. The result is not used. It could block while Raft waits for its disk.
		if i := l.g.now(); l.g.rhythm.isFirst(i.LastIndex(), time.Now()) {
			i.VerifyLeader()
		}
	}
	sent := time.Now()
	err := l.appendEntries(id, args, resp, func(c *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
		return h.Heartbeat(to, c, answer, l.ending)
	})
	if err == nil {
		l.g.rhythm.heard(id, sent, time.Now())
	}
	return err
}

// restartTimer restarts a follower's election timer at a punctual heartbeat of an idle group. Raft would
// let it expire every second or two, only to find that the leader is alive. Only pump calls this.
func (g *Group) restartTimer(req *raft.AppendEntriesRequest) {
	i, now := g.now(), time.Now()
	if !isHeartbeat(req) || req.Term != i.CurrentTerm() {
		return
	}
	gap := now.Sub(g.rhythm.received)
	if g.rhythm.received = now; gap < 2*idleBeat-lateBeat || gap > lateBeat {
		return
	}
	i.checkLeader()
}

// checkLeader makes a follower campaign if its leader has been silent for a timeout, and otherwise
// restarts its timer. Raft does so when its timeout is lowered.
func (i *instance) checkLeader() {
	c := i.ReloadableConfig()
	for _, timeout := range []time.Duration{heartbeatTimeout + 1, heartbeatTimeout} {
		c.HeartbeatTimeout, c.ElectionTimeout = timeout, timeout
		_ = i.ReloadConfig(c) // both are valid
	}
}

func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0
}
