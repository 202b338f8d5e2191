package gc

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ExpireSessions ends idle sessions. A session's last use is stamped by the node that served it, so
// none is ended while the nodes' clocks are far apart. The time for which this node has stood still is
// not idleness.
func (gc *Collector) ExpireSessions() {
	gc.Peers.Exchange() // a clock may have jumped since the last exchange
	idle := simhook.Size(simhook.SessionIdle, SessionIdle)
	if skew := gc.Peers.MaxClockSkew(); skew > idle/4 {
		gc.Background.LogFailure("expiring sessions", object.Errorf(object.KindPrecondition,
			"the nodes' clocks are %v apart: no session expires until they agree", skew.Round(time.Second)))
		return
	}
	gc.Background.LogFailure("expiring sessions", gc.EndIdleSessions(gc.Cluster.Now().Add(-idle-gc.Cluster.Awake.Asleep())))
}

// EndIdleSessions ends the sessions that have not been used since the given time.
func (gc *Collector) EndIdleSessions(since time.Time) error {
	for _, p := range gc.Coord.Partitions() {
		r := p.LeaderReplica()
		for after, more := (object.ClientID{}), r != nil; more; {
			v, err := r.Machine.Local()
			if err != nil {
				return err
			}
			idle, last, err := v.IdleSessions(since.UnixNano(), after, coord.ScanBatch)
			v.Close()
			if err != nil {
				return err
			}
			for _, s := range idle {
				if err := gc.endSession(gc.Background.Context(), p.ID, s, since); err != nil {
					return err
				}
			}
			after, more = last, !last.IsZero()
		}
	}
	return nil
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
