package locks

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// roundInterval is how often sessions are reviewed.
func (mgr *Manager) roundInterval() time.Duration {
	return min(max(mgr.LeasePeriod/30, 50*time.Millisecond), time.Second)
}

// ExpireLeases ends the sessions that are contested, closed or silent for too long, whenever this node leads
// the control group. It returns when the node closes.
func (mgr *Manager) ExpireLeases() {
	pauses := wait.Doubling(200*time.Millisecond, maxExpiryBackoff, 0)
	for mgr.roundDue.Sleep(mgr.Background.Context(), mgr.roundInterval()) == nil {
		r := mgr.Coord.Partitions()[object.Control].LeaderReplica()
		if r == nil {
			continue
		}
		if err := mgr.endLeases(r); err != nil {
			mgr.Background.LogFailure("ending sessions", err)
			mgr.Background.Sleep(pauses.NextBackOff())
		} else {
			pauses.Reset()
		}
	}
}

// endLeases runs one round: it reviews the active sessions, and advances those that are ending.
func (mgr *Manager) endLeases(r *txn.Replica) error {
	term := r.Group.Stats().ReadyTerm
	byState, err := leasesOf(r)
	if err != nil || term == 0 {
		return err
	}
	now := absence.Now(mgr.Cluster, mgr.LeasePeriod)
	v := mgr.renewals.review(term, byState[namespace.LeaseActive], now, absence.IsAllowed(mgr.Cluster))
	if err := errors.Join(mgr.markLapsed(v.returned, false, term), mgr.markLapsed(v.lapsed, true, term)); err != nil {
		return err
	}
	if len(v.crowded) > 0 {
		hasLocks, err := mgr.sessionsWithLocks()
		if err != nil {
			return err
		}
		v.ending = append(v.ending, mgr.renewals.thinOut(term, v.crowded, hasLocks, now)...)
	}
	if expired := firstBatch(v.ending); len(expired) > 0 {
		simhook.Reach(simhook.LeaseExpired)
		mgr.Log.Warn("ending silent sessions, because their locks are wanted or they cannot be kept any longer",
			"sessions", len(expired), "first", expired[0])
		if err := mgr.setLease(expired, namespace.LeaseEnding, term); err != nil {
			return err
		}
		mgr.counts.expired.Add(int64(len(expired)))
		if byState, err = leasesOf(r); err != nil {
			return err
		}
	}
	if ending := byState[namespace.LeaseEnding]; len(ending) > 0 {
		if err := mgr.fenceSessions(sessionsOf(firstBatch(ending))); err != nil {
			return err
		}
		if byState, err = leasesOf(r); err != nil {
			return err
		}
	}
	return mgr.dropLocks(sessionsOf(firstBatch(byState[namespace.LeaseFenced])))
}

// sessionsWithLocks reads every partition.
func (mgr *Manager) sessionsWithLocks() (map[object.ClientID]bool, error) {
	var mu sync.Mutex // guards found
	found := map[object.ClientID]bool{}
	return found, mgr.Coord.InEvery(mgr.Background.Context(), fenceConcurrency, func(ctx context.Context, id object.PartitionID) error {
		return mgr.Coord.InView(ctx, id, func(v *namespace.View) error {
			locked, err := v.LockedInodes()
			mu.Lock()
			defer mu.Unlock()
			for s := range locked {
				found[s] = true
			}
			return err
		})
	})
}

// firstBatch returns as much of a list as one entry takes. The rest follows in the next rounds.
func firstBatch[T any](list []T) []T { return list[:min(len(list), leaseBatch)] }

// leasesOf returns the registered sessions by lease state, from a local replica.
func leasesOf(r *txn.Replica) (byState [namespace.LeaseFenced + 1][]namespace.Lease, err error) {
	v, err := r.Machine.Local()
	if err != nil {
		return byState, err
	}
	defer v.Close()
	err = v.Leases(func(l namespace.Lease) {
		if int(l.State) < len(byState) {
			byState[l.State] = append(byState[l.State], l)
		}
	})
	return byState, err
}

func sessionsOf(leases []namespace.Lease) (list []object.ClientID) {
	for _, l := range leases {
		list = append(list, l.Session)
	}
	return list
}

// markLapsed records that the leases of active sessions have lapsed, or that they were renewed since.
func (mgr *Manager) markLapsed(list []object.ClientID, lapsed bool, term uint64) error {
	if len(list) == 0 {
		return nil
	}
	list = firstBatch(list)
	if lapsed {
		simhook.Reach(simhook.LeaseLapsed)
		mgr.Log.Info("sessions are silent; they keep their locks until another client wants one", "sessions", len(list), "first", list[0])
	}
	_, err := mgr.Coord.Apply(mgr.Background.Context(), object.Control,
		&namespace.Command{SetLease: &namespace.SetLease{Sessions: list, Lapsed: &lapsed, Term: term}})
	return err
}

// setLease moves sessions to a state; state 0 deletes them. Unless term is 0, the entry takes
// effect only in that Raft term.
func (mgr *Manager) setLease(list []object.ClientID, to namespace.LeaseState, term uint64) error {
	r, err := mgr.Coord.Propose(mgr.Background.Context(), object.Control,
		&namespace.Command{SetLease: &namespace.SetLease{Sessions: list, State: to, Term: term}})
	if err != nil {
		return err
	}
	return r.Err()
}

// fenceSessions makes every partition refuse the sessions' mutations, then marks them fenced.
func (mgr *Manager) fenceSessions(list []object.ClientID) error {
	err := mgr.Coord.InEvery(mgr.Background.Context(), fenceConcurrency, func(ctx context.Context, id object.PartitionID) error {
		r, err := mgr.Coord.Propose(ctx, id, &namespace.Command{EndSessions: &namespace.EndSessions{Sessions: list}})
		if err != nil {
			return err
		}
		return r.Err()
	})
	if err != nil {
		return err
	}
	return mgr.setLease(list, namespace.LeaseFenced, 0)
}

// dropLocks releases the locks of fenced sessions, then deletes the sessions.
func (mgr *Manager) dropLocks(list []object.ClientID) error {
	if len(list) == 0 {
		return nil
	}
	for id := range mgr.Coord.PartitionIDs(object.Control) {
		var nonEmpty []object.ClientID
		err := mgr.Coord.InView(mgr.Background.Context(), id, func(v *namespace.View) error {
			for _, s := range list {
				has, err := v.HasLocks(s)
				if err != nil {
					return err
				}
				if has {
					nonEmpty = append(nonEmpty, s)
				}
			}
			return nil
		})
		for done := len(nonEmpty) == 0; err == nil && !done; {
			var r *namespace.Result
			if r, err = mgr.Coord.Propose(mgr.Background.Context(), id,
				&namespace.Command{DropLocks: &namespace.DropLocks{Sessions: nonEmpty}}); err == nil {
				done = r.Done
				err = r.Err()
			}
		}
		if err != nil {
			return err
		}
	}
	return mgr.setLease(list, 0, 0)
}
