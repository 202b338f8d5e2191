package group_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
)

// beating is a wire that sends heartbeats at multiples of 100 ms, as the real transport does. It counts
// the heartbeats and the pipelined requests for replica b.
type beating struct {
	*wire
	beats, piped *atomic.Int64
}

func (w beating) Heartbeat(to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, _ <-chan struct{}) error {
	const tick = 100 * time.Millisecond
	if <-time.After(time.Until(time.Now().Truncate(tick).Add(tick))); to == "b" {
		w.beats.Add(1)
	}
	return w.call(to, func() error { return w.InmemTransport.AppendEntries("", to, args, resp) })
}

func (w beating) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := w.wire.AppendEntriesPipeline(id, to)
	if to == "b" {
		p = countedPipe{p, w.piped}
	}
	return p, err
}

type countedPipe struct {
	raft.AppendPipeline
	count *atomic.Int64
}

func (p countedPipe) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.count.Add(1)
	return p.AppendPipeline.AppendEntries(args, resp)
}

// An idle leader sends little, and nothing once it has lost its majority.
func TestRequestsOfAnIdleLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var beats, piped atomic.Int64
		c := newClusterWith(t, 5, func(r *replica, cfg *group.Config) { cfg.Transport = beating{r.wire, &beats, &piped} })
		during := func(d time.Duration) (int64, int64) {
			beats.Store(0)
			piped.Store(0)
			<-time.After(d)
			return beats.Load(), piped.Load()
		}
		lead := c.all[0]
		c.put(lead, "k")
		<-time.After(time.Until(time.Now().Truncate(10 * time.Second).Add(21 * time.Second))) // a rest has just begun
		if b, p := during(30 * time.Second); b < 45 || b > 55 || p < 1 || p > 6 {
			t.Errorf("%d heartbeats and %d other requests in 30 s", b, p)
		}
		for _, r := range c.all[2:] {
			c.net.setCut(r.addr, true)
		}
		poll(t, "the leader to step down", func() bool { return !lead.IsLeader() })
		<-time.After(time.Second)
		if b, _ := during(3 * time.Second); b > 0 {
			t.Errorf("%d heartbeats of a deposed leader", b)
		}
	})
}
