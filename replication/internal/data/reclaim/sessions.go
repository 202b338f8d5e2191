package reclaim

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// JanitorInterval is how often the jobs run that remove what no client will come back for.
const JanitorInterval = time.Minute

// SessionGrace is for how long a leader must itself have seen a session idle. An outage or a wrong clock
// makes sessions look idle, although their mounts still need the stored results and the reserved inode IDs.
func SessionGrace() time.Duration { return simhook.Size(simhook.SessionIdle, SessionIdle) / 48 }

// maxWatched bounds the idle sessions that a node watches at a time.
const maxWatched = 1 << 18

// idleSession is a session that looks idle to a partition's leader of one term.
type idleSession struct {
	partition object.PartitionID
	term      uint64
	id        object.ClientID
}

// SessionsTask runs ExpireSessions.
func (gc *Collector) SessionsTask(every time.Duration) jobs.Task {
	return jobs.Task{First: every, Every: every, Blocked: gc.Cluster.WhyDateDoubted, OnSuspend: func() { gc.idleSince = nil },
		Run: func(ctx context.Context) error { return gc.ExpireSessions(ctx, SessionGrace()) }}
}

// ExpireSessions ends the sessions that have looked idle in each call for the time grace. A session's last
// use is stamped by the node that served it, which in 0.4.0 follows no majority, so none is ended while
// the nodes' clocks are far apart. The time for which this node has stood still is not idleness.
// Calls must not overlap.
func (gc *Collector) ExpireSessions(ctx context.Context, grace time.Duration) error {
	gc.Peers.Exchange() // a clock may have jumped since the last exchange
	idle := simhook.Size(simhook.SessionIdle, SessionIdle)
	if skew := gc.Peers.MaxClockSkew(); skew > idle/4 {
		return object.Errorf(object.KindPrecondition, "the nodes' clocks are %v apart: no session expires until they agree", skew.Round(time.Second))
	}
	earlier, now := gc.idleSince, gc.Cluster.Awake.Now()
	gc.idleSince = map[idleSession]time.Duration{}
	err := gc.endIdleSessions(ctx, gc.Cluster.Now().Add(-idle-gc.Cluster.Awake.Asleep()), func(s idleSession) bool {
		since, watched := earlier[s]
		if !watched {
			since = now
		}
		due := now-since >= grace
		if !due && (watched || max(len(earlier), len(gc.idleSince)) < maxWatched) {
			gc.idleSince[s] = since
		}
		return due
	})
	if err != nil {
		gc.idleSince = earlier // it has not visited all
	}
	return err
}

// EndIdleSessions ends the sessions that have not been used since the given time.
func (gc *Collector) EndIdleSessions(since time.Time) error {
	return gc.endIdleSessions(gc.Background.Context(), since, func(idleSession) bool { return true })
}

func (gc *Collector) endIdleSessions(ctx context.Context, since time.Time, isDue func(idleSession) bool) error {
	return gc.Coord.EachLed(object.Control, func(ctx context.Context, p *txn.Partition, r *txn.Replica) error {
		for after, more := (object.ClientID{}), true; more; {
			v, err := r.Machine.Local()
			if err != nil {
				return err
			}
			idle, last, err := v.IdleSessions(since.UnixNano(), after, txn.ScanBatch)
			v.Close()
			if err != nil {
				return err
			}
			for _, s := range idle {
				if !isDue(idleSession{p.ID, r.Group.Tenure().Term, s}) {
					continue
				}
				if err := gc.endSession(ctx, p.ID, s, since); err != nil {
					return err
				}
			}
			after, more = last, !last.IsZero()
		}
		return nil
	})(ctx)
}

// endSession ends a session in one partition, unless it was used after since.
func (gc *Collector) endSession(ctx context.Context, part object.PartitionID, s object.ClientID, since time.Time) error {
	simhook.Reach(simhook.IdleSessionEnded)
	for {
		r, err := gc.Coord.Propose(ctx, part, &namespace.Command{EndSession: &namespace.EndSession{
			Session: s, Since: since.UnixNano(),
		}})
		if err != nil || r.Done {
			return err
		}
	}
}
