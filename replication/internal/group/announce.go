package group

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// announceAfter is how long a leader waits for another entry, which would tell its followers what is committed.
const announceAfter = 50 * time.Millisecond

// announcer tells followers of the last commit before a rest. raft does that after 0.5 to 1 s (CommitTimeout), and until then
// they apply nothing: who subscribes to events there would hear of a change a second late.
type announcer struct {
	committed atomic.Uint64 // the commit index at the last announcement

	mu      sync.Mutex // guards what follows
	timer   *time.Timer
	sending map[raft.ServerID]bool // one request under way to each at most
}

// announceSoon is called when entries were applied.
func (g *Group) announceSoon() {
	if _, ok := g.cfg.Transport.(Prober); !ok || !g.isReady() {
		return
	}
	a := &g.announcer
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.timer == nil {
		a.timer = time.AfterFunc(announceAfter, g.announce)
		return
	}
	a.timer.Reset(announceAfter)
}

// announceUpTo tells followers now that an index is committed, unless they have been told.
func (g *Group) announceUpTo(index uint64) {
	if _, ok := g.cfg.Transport.(Prober); ok && index > g.announcer.committed.Load() {
		g.announce()
	}
}

func (g *Group) announce() {
	a, i, term := &g.announcer, g.now(), g.ready.Load()
	if !g.leadsIn(term) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.committed.Store(i.CommitIndex())
	if a.sending == nil {
		a.sending = map[raft.ServerID]bool{}
	}
	for _, s := range g.servers() {
		if s.ID != raft.ServerID(g.cfg.Node) && !a.sending[s.ID] {
			a.sending[s.ID] = true
			go g.announceTo(s, i, term)
		}
	}
}

// announceTo sends probes to one follower until the last of them covers every announcement.
func (g *Group) announceTo(s raft.Server, i *instance, term uint64) {
	a := &g.announcer
	for done := false; !done; {
		committed := a.committed.Load()
		err := i.link.probe(s.ID, s.Address, g.heartbeat(i, term), new(raft.AppendEntriesResponse))
		a.mu.Lock()
		if done = err != nil || a.committed.Load() == committed; done { // after an error, raft tells it
			delete(a.sending, s.ID)
		}
		a.mu.Unlock()
	}
}
