package absence

import (
	"slices"
	"testing"
	"time"
)

func TestAbsenceEndsByTheWatchOrByTheDate(t *testing.T) {
	const day = 24 * time.Hour
	now := Timer{Limit: day, Awake: 3 * day, Date: time.Unix(1e9, 0)}
	ago := func(d time.Duration) int64 { return now.Date.Add(-d).UnixNano() }
	for name, c := range map[string]struct {
		watched time.Duration
		began   int64
		over    bool
	}{
		"within the day":             {23 * time.Hour, ago(23 * time.Hour), false},
		"watched for a day":          {day + 1, 0, true},
		"dated in the future":        {day + 1, ago(-day), true},
		"old, under a new leader":    {59 * time.Minute, ago(9 * day), false},
		"old, and watched an hour":   {61 * time.Minute, ago(day + 1), true},
		"undated, and not for a day": {23 * time.Hour, 0, false},
	} {
		if got := now.IsOver(now.Awake-c.watched, c.began); got != c.over {
			t.Errorf("%s: over is %v", name, got)
		}
	}
}

func TestExcessTakesTheOldestOfTheUsersWithMost(t *testing.T) {
	items := []string{"a1", "b5", "b2", "b4", "b3", "c6", "c7"} // a user and a date
	describe := func(s string) (string, int64) { return s[:1], int64(s[1]) }
	for bound, want := range map[Bound][]string{
		{PerUser: 4, Total: 7}: nil,
		{PerUser: 3, Total: 7}: {"b2"},
		{PerUser: 4, Total: 4}: {"b2", "b3", "b4"},
		{PerUser: 1, Total: 7}: {"b2", "b3", "b4", "c6"},
	} {
		got := Excess(bound, items, describe)
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%+v: %v, want %v", bound, got, want)
		}
	}
}
