package keep

import (
	"strings"
	"testing"
	"time"
)

func TestPolicyKeepsTheLastOfEachPeriod(t *testing.T) {
	var times []time.Time
	for _, text := range []string{
		"2024-12-28T10:00:00Z",
		"2025-12-28T10:00:00Z",      // a Sunday
		"2026-01-01T01:00:00+02:00", // 2025 in UTC, in the first week of 2026
		"2026-01-02T09:00:00Z",
		"2026-01-02T10:00:00Z",
		"2026-01-02T10:30:00Z",
	} {
		at, err := time.Parse(time.RFC3339, text)
		if err != nil {
			t.Fatal(err)
		}
		times = append(times, at)
	}
	for p, want := range map[Policy]string{
		{}:                         "|||||newest",
		{Last: -1}:                 "|||||newest",
		{Last: 2}:                  "||||last|last",
		{Hourly: 2}:                "|||hourly||hourly",
		{Daily: 9}:                 "daily|daily|daily|||daily",
		{Weekly: 2}:                "|weekly||||weekly",
		{Monthly: 3}:               "monthly||monthly|||monthly",
		{Yearly: 2}:                "||yearly|||yearly",
		{Within: 90 * time.Minute}: "|||within|within|within",
		{Daily: 2, Weekly: 2}:      "|weekly|daily|||daily,weekly",
	} {
		var got []string
		for _, reasons := range p.Reasons(times) {
			got = append(got, strings.Join(reasons, ","))
		}
		if got := strings.Join(got, "|"); got != want {
			t.Errorf("%+v: got %s, want %s", p, got, want)
		}
		if got := p.Reasons(nil); len(got) != 0 {
			t.Errorf("%+v keeps %v of nothing", p, got)
		}
	}
}
