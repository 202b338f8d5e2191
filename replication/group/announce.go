package group

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// announceAfter is how long a leader waits for another entry, which would tell its followers what is committed.
const announceAfter = 50 * time.Millisecond

// announcer tells followers of the last commit before a rest. raft does that after 0.5 to 1 s (CommitTimeout), and until then
// they apply nothing: who subscribes to events there would hear of a change a second late.
type announcer struct {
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
		a.timer, a.sending = time.AfterFunc(announceAfter, g.announce), map[raft.ServerID]bool{}
		return
	}
	a.timer.Reset(announceAfter)
}

func (g *Group) announce() {
	a, i, term := &g.announcer, g.now(), g.ready.Load()
	if !g.leadsIn(term) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range g.servers() {
		if s.ID == raft.ServerID(g.cfg.Node) || a.sending[s.ID] {
			continue
		}
		a.sending[s.ID] = true
		go func() {
			_ = i.link.probe(s.ID, s.Address, g.heartbeat(i, term), new(raft.AppendEntriesResponse)) // else raft tells it
			a.mu.Lock()
			defer a.mu.Unlock()
			delete(a.sending, s.ID)
		}()
	}
}
