package pins

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lapsed is a hold that was not renewed in time. While Options.KeepsLapsed says so, it keeps its inode until Forget.
type Lapsed struct {
	Inode   object.InodeID
	Session object.ClientID
	User    string
	Renewed time.Duration // by Options.Awake
}

// Lapsed returns the partition's lapsed holds.
func (p *Partition) Lapsed() (list []Lapsed) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.t.o.Awake()
	for ino, holds := range p.holds {
		for session, h := range holds {
			if h.until <= now {
				list = append(list, Lapsed{ino, session, h.user, h.until - p.t.o.Period})
			}
		}
	}
	return list
}

// Forget ends lapsed holds, except those that were renewed since.
func (p *Partition) Forget(list []Lapsed) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range list {
		holds := p.holds[l.Inode]
		if holds[l.Session].until == l.Renewed+p.t.o.Period {
			delete(holds, l.Session)
		}
		if len(holds) == 0 {
			delete(p.holds, l.Inode)
		}
	}
}
