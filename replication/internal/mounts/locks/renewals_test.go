package locks

import (
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const period, day = time.Minute, 24 * time.Hour

func newRenewals() *renewals {
	return &renewals{period: period, bound: absence.Bound{PerUser: 2, Total: 4}}
}

// at returns the timer of a leader whose awake clock has started at the Unix epoch.
func at(now time.Duration) absence.Timer {
	return absence.Timer{Limit: day, Awake: now, Date: time.Unix(0, int64(now))}
}

func wantSessions(t *testing.T, what string, got []object.ClientID, want ...object.ClientID) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

// A renewal counts only in its term, and an expired session cannot be renewed.
func TestLeasesExpireWithinOneTerm(t *testing.T) {
	t.Parallel()
	r, a, b := newRenewals(), object.ClientID{1}, object.ClientID{2}
	both := []namespace.Lease{{Session: a}, {Session: b}}
	if err := r.renew(1, a, 0); err != nil {
		t.Fatal(err)
	}
	wantSessions(t, "ended", r.review(1, both, at(2*period), false).ending, a)
	assert.Kind(t, r.renew(1, a, 2*period), object.KindSessionEnded)
	wantSessions(t, "ended by a new leader", r.review(2, both, at(4*period), false).ending)
	if err := r.renew(2, a, 6*period); err != nil {
		t.Fatal("a new term inherited an expiry:", err)
	}
	wantSessions(t, "ended", r.review(2, both, at(6*period), false).ending, b)
	// A caller with an outdated term, or none, changes nothing.
	for _, term := range []uint64{0, 1} {
		assert.Kind(t, r.renew(term, a, 6*period), object.KindUnavailable)
		_, err := r.contest(term, a, 8*period)
		assert.Kind(t, err, object.KindUnavailable)
		wantSessions(t, "ended in an old term", r.review(term, both, at(8*period), false).ending)
	}
	assert.Kind(t, r.renew(2, b, 6*period), object.KindSessionEnded)
	if r.review(2, nil, at(8*period), false); len(r.sessions) != 0 {
		t.Fatalf("sessions were never forgotten: %v", r.sessions)
	}
}

func TestFirstOfRenewalAndContestWins(t *testing.T) {
	t.Parallel()
	r, a, b := newRenewals(), object.ClientID{1}, object.ClientID{2}
	both := []namespace.Lease{{Session: a}, {Session: b}}
	r.review(1, both, at(0), true)
	wantSessions(t, "lapsed", r.review(1, both, at(time.Hour), true).lapsed, a, b)
	both[0].Lapsed, both[1].Lapsed = int64(time.Hour), int64(time.Hour)

	if err := r.renew(1, a, time.Hour); err != nil {
		t.Fatal(err)
	}
	for s, want := range map[object.ClientID]time.Duration{a: period, b: 0} {
		if left, err := r.contest(1, s, time.Hour); left != want || err != nil {
			t.Errorf("session %s has %v left: %v", s, left, err)
		}
	}
	assert.Kind(t, r.renew(1, b, time.Hour), object.KindSessionEnded)
	v := r.review(1, both, at(time.Hour), true)
	wantSessions(t, "ended", v.ending, b)
	wantSessions(t, "returned", v.returned, a)

	// The record may lag behind a renewal that the previous leader has confirmed.
	if left, err := r.contest(2, a, 2*day); left != period || err != nil {
		t.Errorf("under a new leader, %v are left: %v", left, err)
	}
	wantSessions(t, "returned unheard", r.review(2, both[:1], at(2*day), true).returned)
	wantSessions(t, "ended by its date", r.review(2, both[:1], at(2*day+61*time.Minute), true).ending, a)
}

func TestLapsedSessionsAreBounded(t *testing.T) {
	t.Parallel()
	r := newRenewals()
	var all []namespace.Lease
	for i, user := range []string{"few", "many", "many", "many", "many"} {
		all = append(all, namespace.Lease{Session: object.ClientID{byte(i + 1)}, User: user, Lapsed: int64(i + 1)})
	}
	if v := r.review(1, all, at(0), true); len(v.ending)+len(v.crowded) > 0 {
		t.Fatalf("within their lease, the verdict is %+v", v)
	}
	if err := r.renew(1, all[1].Session, time.Hour); err != nil {
		t.Fatal(err)
	}
	crowded := r.review(1, all, at(time.Hour), true).crowded
	wantSessions(t, "ended", r.thinOut(1, crowded, nil, at(time.Hour)), all[2].Session)
	assert.Kind(t, r.renew(1, all[2].Session, time.Hour), object.KindSessionEnded)
}

func TestSessionsWithoutLocksMakeRoomForASleeper(t *testing.T) {
	t.Parallel()
	r := newRenewals()
	var all []namespace.Lease
	for i := range 4 {
		all = append(all, namespace.Lease{Session: object.ClientID{byte(i + 1)}, Lapsed: int64(i + 1)})
	}
	sleeper, returning := all[0].Session, all[1].Session
	r.review(1, all, at(0), true)
	crowded := r.review(1, all, at(time.Hour), true).crowded
	if err := r.renew(1, returning, time.Hour+time.Second); err != nil { // while the partitions are read
		t.Fatal(err)
	}
	wantSessions(t, "ended", r.thinOut(1, crowded, map[object.ClientID]bool{sleeper: true}, at(time.Hour)), all[2].Session)
}
