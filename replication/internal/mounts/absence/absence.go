// Package absence decides for how long, and for how many clients, the cluster keeps what a silent
// client has left: its session, its references to open files and its drafts.
package absence

import (
	"cmp"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
)

// Leases is for how many lease periods a client may be silent: a day by default.
const Leases = 2880

// IsAllowed reports whether the cluster keeps anything for that long. Its upgrade must be finished.
func IsAllowed(m *member.Member) bool { return m.Uses(formats.Rules25) }

// Timer judges absences at one instant.
type Timer struct {
	Limit time.Duration
	Awake time.Duration // the node's awake clock
	Date  time.Time     // the date that has certainly come
}

// Now returns the timer of this instant.
func Now(m *member.Member, lease time.Duration) Timer {
	return Timer{Limit: simhook.Size(simhook.AbsenceLimit, Leases*lease), Awake: m.Awake.Now(), Date: m.Earliest()}
}

// Grace is for how long a leader must itself have watched an absence: an hour by default.
func (t Timer) Grace() time.Duration { return t.Limit / 24 }

// IsOver reports whether an absence has reached the limit. This leader has watched it since a time of its awake
// clock. began is the recorded date of its start in Unix nanoseconds, or 0 if there is none.
//
// The awake clock alone would start again with every leader, so that in a cluster which restarts daily nothing
// would ever end. The date alone would end everything after a long outage of the cluster, before any client
// could return.
func (t Timer) IsOver(watchedSince time.Duration, began int64) bool {
	watched := t.Awake - watchedSince
	isOld := began != 0 && t.Date.Sub(time.Unix(0, began)) > t.Limit
	return watched > t.Limit || isOld && watched > t.Grace()
}

// Bound limits the number of things that are kept.
type Bound struct{ PerUser, Total int }

// Excess returns the items that lie beyond a bound. describe returns an item's user, and the date at which its
// absence began. A user loses its oldest items. Beyond the total, the users who have the most lose theirs first,
// so that nobody can crowd out a user who has few.
func Excess[T any](b Bound, items []T, describe func(T) (user string, began int64)) (excess []T) {
	if len(items) <= min(b.PerUser, b.Total) {
		return nil
	}
	type ranked struct {
		item  T
		user  string
		began int64
		rank  int // how many newer items its user has
	}
	all := make([]ranked, len(items))
	for i, item := range items {
		user, began := describe(item)
		all[i] = ranked{item: item, user: user, began: began}
	}
	slices.SortStableFunc(all, func(a, b ranked) int { return cmp.Compare(b.began, a.began) })
	counts := map[string]int{}
	for i := range all {
		all[i].rank = counts[all[i].user]
		counts[all[i].user]++
	}
	slices.SortStableFunc(all, func(a, b ranked) int { return cmp.Compare(a.rank, b.rank) })
	for i, r := range all {
		if i >= b.Total || r.rank >= b.PerUser {
			excess = append(excess, r.item)
		}
	}
	return excess
}
