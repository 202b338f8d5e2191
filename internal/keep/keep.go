// Package keep decides which of a series of snapshots a retention policy keeps.
package keep

import "time"

// Policy is a set of rules. A snapshot stays if any rule keeps it; a rule that is not positive keeps none.
type Policy struct {
	// Last keeps that many of the newest snapshots. The others keep the last snapshot in each of that
	// many periods: the latest ones that have a snapshot. Periods are in UTC, and weeks begin on Monday.
	Last, Hourly, Daily, Weekly, Monthly, Yearly int
	// Within keeps the snapshots that are at most this much older than the newest, so nothing expires
	// only because time passes.
	Within time.Duration
}

// Reasons names, for each of times, the rules that keep it: "last", "hourly", "daily", "weekly",
// "monthly", "yearly" or "within". A time without a reason has expired. The newest always stays, as
// "newest" if no rule keeps it. times must be sorted, oldest first.
func (p Policy) Reasons(times []time.Time) [][]string {
	reasons := make([][]string, len(times))
	newest := len(times) - 1
	for _, r := range p.rules() {
		for i := newest; i >= 0 && r.count > 0; i-- {
			if i == newest || r.period == nil || r.period(times[i].UTC()) != r.period(times[i+1].UTC()) {
				reasons[i] = append(reasons[i], r.name)
				r.count--
			}
		}
	}
	for i, t := range times {
		if p.Within > 0 && times[newest].Sub(t) <= p.Within {
			reasons[i] = append(reasons[i], "within")
		}
	}
	if newest >= 0 && len(reasons[newest]) == 0 {
		reasons[newest] = []string{"newest"}
	}
	return reasons
}

type period struct{ year, index int }

type rule struct {
	name   string
	count  int
	period func(time.Time) period // nil if every snapshot counts
}

func (p Policy) rules() []rule {
	return []rule{
		{"last", p.Last, nil},
		{"hourly", p.Hourly, func(t time.Time) period { return period{t.Year(), 24*t.YearDay() + t.Hour()} }},
		{"daily", p.Daily, func(t time.Time) period { return period{t.Year(), t.YearDay()} }},
		{"weekly", p.Weekly, func(t time.Time) period { year, week := t.ISOWeek(); return period{year, week} }},
		{"monthly", p.Monthly, func(t time.Time) period { return period{t.Year(), int(t.Month())} }},
		{"yearly", p.Yearly, func(t time.Time) period { return period{t.Year(), 0} }},
	}
}
