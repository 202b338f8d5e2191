package conns

import (
	"cmp"
	"slices"
	"time"
)

const (
	// grace is the time that a new connection has for its handshake and its first request.
	grace = time.Second
	// A plan sorts all connections, so it names one victim for every planShare of them, and lasts planLife.
	planShare, planLife = 64, time.Second
)

// candidate is a connection as a plan has seen it.
type candidate struct {
	conn *Conn
	use
	// rank is how many connections its holder has when this one is next to go.
	rank int
}

func (c *Conn) candidate(now time.Time) candidate {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := candidate{conn: c, use: c.use}
	if k.owner == "" && now.Sub(c.opened) < grace {
		k.activity = arriving
	}
	return k
}

// nextVictim returns the connection to close for a new one, or nil. The caller holds t.mu.
func (t *Table) nextVictim(now time.Time) *Conn {
	for len(t.victims) > 0 && now.Sub(t.planned) < planLife {
		was := t.victims[0]
		t.victims = t.victims[1:]
		if _, open := t.open[was.conn]; open {
			if is := was.conn.candidate(now); is.owner == was.owner && is.activity <= was.activity {
				return was.conn
			}
		}
	}
	victims := t.plan(now)
	if len(victims) == 0 {
		return nil
	}
	t.victims, t.planned = victims[1:], now
	return victims[0].conn
}

// plan returns the next victims in order. The caller holds t.mu.
func (t *Table) plan(now time.Time) []candidate {
	users, hosts := map[string][]candidate{}, map[string][]candidate{}
	for c := range t.open {
		if k := c.candidate(now); k.owner != "" {
			users[k.owner] = append(users[k.owner], k)
		} else {
			hosts[c.host] = append(hosts[c.host], k)
		}
	}
	// The connections without a user have one share together, in which each address is a holder.
	all := slices.Concat(rank(largestFirst(rankEach(hosts))), rankEach(users))
	all = slices.DeleteFunc(all, func(k candidate) bool { return k.rank == 1 && k.activity != idle })
	return slices.Clone(largestFirst(all)[:min(len(all), 1+t.limit/planShare)])
}

// rankEach ranks the connections of each holder, and returns them all.
func rankEach(holders map[string][]candidate) (all []candidate) {
	for _, held := range holders {
		slices.SortFunc(held, byHarm)
		all = append(all, rank(held)...)
	}
	return all
}

// rank takes one holder's connections in the order in which they go.
func rank(held []candidate) []candidate {
	for i := range held {
		held[i].rank = len(held) - i
	}
	return held
}

func largestFirst(all []candidate) []candidate {
	slices.SortFunc(all, func(a, b candidate) int {
		if a.rank != b.rank {
			return cmp.Compare(b.rank, a.rank)
		}
		return byHarm(a, b)
	})
	return all
}

// byHarm puts first the connection whose loss matters least.
func byHarm(a, b candidate) int {
	oldest := cmp.Compare(a.conn.serial, b.conn.serial)
	switch {
	case a.activity != b.activity:
		return cmp.Compare(a.activity, b.activity)
	case a.activity == idle:
		return cmp.Or(a.idleSince.Compare(b.idleSince), oldest)
	case a.activity == arriving:
		return oldest
	}
	return -oldest // so that the others can finish
}
