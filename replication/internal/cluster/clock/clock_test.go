package clock

import (
	"log/slog"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const day, year = 24 * time.Hour, 365 * 24 * time.Hour

// machine has a Clock. All its durations are offsets from the true time.
type machine struct {
	*Clock
	t            *testing.T
	ahead, slept time.Duration
}

func onMachine(t *testing.T, name string, test func(*machine)) {
	t.Run(name, func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			m, booted := &machine{t: t}, time.Now()
			m.Clock = Open(Options{FS: vfs.OS(), Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
				System: func() time.Time { return time.Now().Add(m.ahead) },
				Uptime: func() time.Duration { return time.Since(booted) + m.slept }})
			m.compare(0)
			test(m)
		})
	})
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// restart follows a crash.
func (m *machine) restart(downtime, ahead time.Duration) {
	m.must(m.SaveIfDue())
	time.Sleep(downtime)
	m.ahead = ahead
	m.Clock = Open(m.o)
}

// compare runs a round with peers that do not correct their clocks, as in 0.4.0.
func (m *machine) compare(others int, ahead ...time.Duration) {
	var samples []Sample
	for _, d := range ahead {
		samples = append(samples, Sample{System: time.Now().Add(d), Best: time.Now().Add(d), Uptime: m.o.Uptime()})
	}
	m.Compare(samples, others)
}

func (m *machine) want(doubt bool, earliest, best, latest time.Duration) {
	m.t.Helper()
	r := m.Read()
	got := [...]time.Duration{time.Until(r.Earliest), time.Until(r.Best), time.Until(r.Latest)}
	if want := [...]time.Duration{earliest, best, latest}; got != want || doubt != (r.Doubt != "") {
		m.t.Errorf("got %v with the doubt %q; want %v, in doubt: %t", got, r.Doubt, want, doubt)
	}
}

func (m *machine) wantTrusted(d time.Duration) { m.t.Helper(); m.want(false, d, d, d) }

func TestLoneNodeFollowsOnlyPlausibleClocks(t *testing.T) {
	onMachine(t, "large steps", func(m *machine) {
		for _, m.ahead = range []time.Duration{year, -year, time.Hour} {
			m.want(true, min(m.ahead, 0), 0, max(m.ahead, 0))
			time.Sleep(30 * day)
			m.want(true, min(m.ahead, 0), 0, max(m.ahead, 0))
		}
		m.ahead = 0
		m.wantTrusted(0)
	})
	onMachine(t, "small steps add up", func(m *machine) {
		m.ahead = 6 * time.Minute
		m.wantTrusted(m.ahead)
		m.ahead *= 2
		m.want(true, m.ahead/2, m.ahead/2, m.ahead)
		time.Sleep(day)
		m.wantTrusted(m.ahead)
	})
	onMachine(t, "sleep is no step", func(m *machine) {
		m.ahead, m.slept = 9*day, 9*day
		m.wantTrusted(9 * day)
	})
	onMachine(t, "a restart hides no step", func(m *machine) {
		m.must(m.Save())
		m.ahead = day
		for range 2 {
			m.restart(0, day)
			m.compare(0)
			m.want(true, 0, day, day)
		}
	})
	onMachine(t, "a start in the past, until NTP works", func(m *machine) {
		m.restart(3*day, -year)
		m.compare(0)
		m.want(true, -year, -3*day, -3*day)
		m.ahead = 0
		m.wantTrusted(0)
	})
	onMachine(t, "a late start, until it is confirmed", func(m *machine) {
		m.restart(60*day, 0)
		m.compare(0)
		if err := m.Confirm(time.Now().Add(-day)); !object.IsKind(err, object.KindConflict) {
			m.t.Errorf("confirming another date returned %v", err)
		}
		m.want(true, -60*day, 0, 0)
		m.must(m.Confirm(time.Now()))
		m.Clock = Open(m.o)
		m.compare(0)
		m.wantTrusted(0)
	})
	onMachine(t, "a damaged record", func(m *machine) {
		m.must(m.Save())
		m.must(os.WriteFile(m.path(), []byte("{"), 0o644))
		for range 2 {
			m.restart(0, 0)
			m.compare(0)
			m.want(true, 0, 0, 0)
		}
	})
	onMachine(t, "a record that no stamp can hold", func(m *machine) {
		for _, year := range []string{"1500", "2605", "9999"} {
			m.must(os.WriteFile(m.path(), []byte(`{"counted":"`+year+`-01-01T00:00:00Z"}`), 0o644))
			m.Clock = Open(m.o)
			m.compare(0)
			m.want(true, 0, 0, 0)
		}
	})
	onMachine(t, "a clock that no stamp can hold", func(m *machine) {
		m.ahead = 280 * year
		m.want(true, 0, 0, 0)
		m.restart(0, m.ahead)
		m.compare(2, m.ahead, m.ahead)
		m.want(true, 0, 0, 0)
		m.compare(0)
		if err := m.Confirm(time.Now().Add(m.ahead)); !object.IsKind(err, object.KindConflict) {
			m.t.Errorf("confirming it returned %v", err)
		}
		m.must(os.Remove(m.path()))
		m.Clock = Open(m.o)
		m.compare(0)
		m.want(true, time.Until(time.Unix(0, 0)), time.Until(lastDate), time.Until(lastDate))
		m.ahead = 0
		m.wantTrusted(0)
	})
	onMachine(t, "a record of 0.5.0", func(m *machine) {
		m.must(os.WriteFile(m.path(), []byte(`{"counted":"1999-12-31T00:00:00Z","ahead":86400}`), 0o644))
		m.Clock = Open(m.o)
		m.compare(0)
		m.want(true, -day, 0, 0)
	})
}

func TestClusterFollowsItsMajority(t *testing.T) {
	onMachine(t, "a step between two rounds", func(m *machine) {
		m.compare(2, 0, 0)
		for _, m.ahead = range []time.Duration{year, -year, 5 * time.Minute} {
			m.wantTrusted(0)
			m.compare(2)
			m.wantTrusted(0)
			m.compare(2, 0, 0)
			m.wantTrusted(0)
		}
		if err := m.Confirm(time.Now().Add(m.ahead)); !object.IsKind(err, object.KindConflict) {
			m.t.Errorf("a confirmation against the majority returned %v", err)
		}
	})
	onMachine(t, "two wrong clocks of five", func(m *machine) {
		m.restart(0, year)
		m.compare(4, year)
		m.want(true, 0, year, year)
		m.compare(4, year, 0, 0, 0)
		m.wantTrusted(0)
	})
	onMachine(t, "a majority that steps", func(m *machine) {
		m.compare(2, year, year)
		m.wantTrusted(year)
	})
	onMachine(t, "two nodes", func(m *machine) {
		m.compare(1, -year)
		m.want(true, -year, 0, 0)
		m.ahead = year
		m.compare(1, 0)
		m.want(true, 0, 0, 0)
		m.restart(time.Hour, -year)
		m.compare(1, 0)
		m.want(true, -year, 0, 0)
		m.ahead = 0
		m.compare(1, 0)
		m.wantTrusted(0)
	})
}

func TestSignatureFromAfterAPauseNeverBecomesFreshAgain(t *testing.T) {
	const pause, skew = 8 * time.Hour, 15 * time.Minute
	for name, event := range map[string]func(*machine){
		"the counted time reaches it": func(m *machine) { time.Sleep(pause) },
		"the list of signatures starts over": func(m *machine) {
			signed := time.Now().Add(pause)
			for i := range maxListed {
				m.NoteSignature(strconv.Itoa(i), signed, signed)
			}
			time.Sleep(pause)
		},
		"after a crash": func(m *machine) {
			time.Sleep(pause)
			m.restart(0, pause)
			m.compare(0)
		},
		"the confirmed clock goes back": func(m *machine) {
			m.must(m.Confirm(time.Now().Add(pause)))
			time.Sleep(pause)
			m.Observe()
			m.ahead = 0
		},
	} {
		onMachine(t, name, func(m *machine) {
			m.ahead = pause
			signed := time.Now().Add(pause)
			m.NoteSignature("a", signed, m.DateFor("a", signed, skew, false))
			event(m)
			if age := m.DateFor("a", signed, skew, false).Sub(signed); age != pause {
				m.t.Errorf("it counts as %v old", age)
			}
		})
	}
}
