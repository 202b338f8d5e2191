package snapshots

import (
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// follow runs a schedule every 20 minutes for a time, and returns the snapshots that stay.
func follow(s namespace.Schedule, list []namespace.SnapshotRec, from time.Time, d time.Duration) []namespace.SnapshotRec {
	for now := from; now.Before(from.Add(d)); now = now.Add(20 * time.Minute) {
		if isDue(s, list, now) {
			list = append(list, namespace.SnapshotRec{ID: uint64(now.Unix()), Name: now.Format("Jan 2 15:04"), Created: now.UnixNano(), Scheduled: true})
		}
		for _, old := range expired(s, list) {
			list = slices.DeleteFunc(list, func(rec namespace.SnapshotRec) bool { return rec == old })
		}
	}
	return list
}

func TestScheduleKeepsTheFirstSnapshotOfEachPeriod(t *testing.T) {
	t.Parallel()
	start := time.Date(2030, 1, 1, 9, 10, 0, 0, time.UTC) // a Tuesday
	manual := []namespace.SnapshotRec{{ID: 1, Name: "manual", Created: start.UnixNano()}}
	all := namespace.Schedule{Hourly: 2, Daily: 2, Weekly: 2}
	for name, test := range map[string]struct {
		got  []namespace.SnapshotRec
		want []string
	}{
		"all tiers": {follow(all, manual, start, 16*24*time.Hour),
			[]string{"manual", "Jan 7 00:10", "Jan 14 00:10", "Jan 16 00:10", "Jan 17 00:10", "Jan 17 07:10", "Jan 17 08:10"}},
		"daily": {follow(namespace.Schedule{Daily: 3}, nil, start, 30*time.Hour), []string{"Jan 1 09:10", "Jan 2 00:10"}},
		"after an outage": {follow(all, follow(all, nil, start, time.Hour), start.AddDate(0, 6, 0), time.Minute),
			[]string{"Jan 1 09:10", "Jul 1 09:10"}},
		"turned off": {follow(namespace.Schedule{}, follow(all, nil, start, time.Hour), start, 72*time.Hour), []string{"Jan 1 09:10"}},
	} {
		var names []string
		for _, rec := range test.got {
			names = append(names, rec.Name)
		}
		if !slices.Equal(names, test.want) {
			t.Errorf("%s: kept %q, want %q", name, names, test.want)
		}
	}
}

func TestRefusedSnapshotNeverDisplacesTheNewest(t *testing.T) {
	t.Parallel()
	start := time.Date(2030, 1, 1, 9, 10, 0, 0, time.UTC)
	for keep, want := range map[int]int{1: 0, 2: 1} {
		s := namespace.Schedule{Hourly: keep}
		list := follow(s, nil, start, 3*time.Hour)
		if got := displacedAt(s, list, start.Add(5*time.Hour)); !slices.Equal(got, list[:want]) {
			t.Errorf("of %v, %v expire", list, got)
		}
	}
}
