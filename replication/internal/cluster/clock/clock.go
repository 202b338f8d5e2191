// Package clock is a node's one source of dates, which a single wrong system clock cannot mislead.
// DESIGN.md has the rules.
package clock

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	// Tick is how often Observe must be called. Smaller steps than that count as drift.
	Tick = time.Second
	// MaxSkew is the difference between clocks above which operators are warned.
	MaxSkew = 5 * time.Second
	// tolerance is the difference up to which the clocks of a cluster agree.
	tolerance = time.Minute
	// maxStep bounds the sum of the steps that a lone node follows. The sum fades by the running time
	// divided by fading.
	maxStep, fading = 10 * time.Minute, 100
	// maxDowntime is how long after its record a lone node may start: a long weekend.
	maxDowntime = 4 * 24 * time.Hour
)

// Stamps are nanoseconds since 1970, which end in 2262, and a retention adds up to 100 years to them. A
// clock outside these dates is known to be wrong.
var firstDate, lastDate = time.Date(1969, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2160, 1, 1, 0, 0, 0, 0, time.UTC)

func isPossible(t time.Time) bool { return t.After(firstDate) && t.Before(lastDate) }

// Bounded returns a date that fits into a stamp, and that is impossible if t is.
func Bounded(t time.Time) time.Time {
	if isPossible(t) {
		return t
	}
	return lastDate
}

// Reading is what a node knows about the date. Unless it has a doubt, all times but System are equal.
type Reading struct {
	// Earliest and Latest bound the date, and Best is the likeliest one.
	Earliest, Best, Latest time.Time
	// Counted is the last trusted date plus the running time since.
	Counted time.Time
	// System is the operating system's clock.
	System time.Time
	// Skew is how far that is ahead of the other nodes, or on a lone node of Counted.
	Skew time.Duration
	// Doubt tells an operator why nothing may be deleted by age, and what to do; "" if the date is trusted.
	Doubt string
	// Era changes whenever Best goes back by more than a small step. It is never 0.
	Era int64
	// Binding is the era to which new credentials must be bound: Era on a lone node in doubt, and else 0.
	Binding int64
}

// Caveat returns the doubt as an addition to a refusal that depends on the date, or "".
func (r Reading) Caveat() string {
	if r.Doubt == "" {
		return ""
	}
	return " (the node doubts the date, because " + r.Doubt + ")"
}

// Explain adds the Caveat to an error, which may be nil.
func (r Reading) Explain(err error) error {
	if err == nil || r.Doubt == "" {
		return err
	}
	return object.Errorf(object.KindOf(err), "%w%s", err, r.Caveat())
}

func (r Reading) after(d time.Duration) Reading {
	r.Earliest, r.Best, r.Latest = r.Earliest.Add(d), r.Best.Add(d), r.Latest.Add(d)
	r.Counted, r.System = r.Counted.Add(d), r.System.Add(d)
	return r
}

func (r *Reading) cover(t time.Time) {
	if t.Before(r.Earliest) {
		r.Earliest = t
	} else if t.After(r.Latest) {
		r.Latest = t
	}
}

// Options are what a Clock depends on.
type Options struct {
	System func() time.Time     // nil: time.Now
	Uptime func() time.Duration // never jumps, and goes on while the machine sleeps
	FS     vfs.FS
	Dir    string // of the record
	Log    *slog.Logger
}

// Clock is safe for concurrent use.
type Clock struct {
	o       Options
	last    atomic.Pointer[Reading]
	stepped atomic.Bool

	saving wait.Mutex // guards saved; taken before mu
	saved  record

	mu sync.Mutex // guards what follows
	// The clocks as of the last observation.
	system, counted, monotonic time.Time
	uptime                     time.Duration

	verified bool          // counted has been trusted since the start
	downtime time.Duration // the longest that is plausible; negative if the record is damaged
	alone    bool
	steps    time.Duration            // the fading sum of those that a lone node has followed
	offset   time.Duration            // of the other nodes' clocks from counted
	disputed []Sample                 // the last round, if it had disagreement and no majority
	skews    map[string]time.Duration // of the other nodes, in the last round
	warned   bool

	history     history
	signedAhead signatureList
}

// Open returns a clock that is in doubt until Compare or Confirm verifies it.
func Open(o Options) *Clock {
	if o.System == nil {
		o.System = time.Now
	}
	c := &Clock{o: o, system: o.System().Round(0), monotonic: time.Now(), uptime: o.Uptime()}
	c.load()
	c.Observe()
	return c
}

// Read returns the date. It takes no lock while the system clock is within a Tick after the last
// observation, which rules out a step.
func (c *Clock) Read() Reading {
	last := c.last.Load()
	if d := c.o.System().Sub(last.System); d >= 0 && d < Tick {
		return last.after(d)
	}
	return c.Observe()
}

// Span returns the range of dates in which the certificates of nodes count as current.
func (c *Clock) Span() (earliest, latest time.Time) {
	r := c.Read()
	r.cover(r.System)
	return r.Earliest, r.Latest
}

// Stepped reports whether the system clock has stepped since the last call.
func (c *Clock) Stepped() bool { return c.stepped.Swap(false) }

// Observe compares the system clock with the running time, and returns the date.
func (c *Clock) Observe() Reading { return c.update(func() {}) }

// update makes a change between an observation and the publication of its result.
func (c *Clock) update(change func()) Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance()
	change()
	r := c.evaluate()
	c.last.Store(&r)
	return r
}

func (c *Clock) advance() {
	system, monotonic, uptime := c.o.System().Round(0), time.Now(), c.o.Uptime()
	passed := system.Sub(c.system)
	if (passed - monotonic.Sub(c.monotonic)).Abs() > Tick { // a step, or the machine has slept
		passed = uptime - c.uptime
		c.stepped.Store(true)
	}
	c.system, c.counted, c.monotonic, c.uptime = system, c.counted.Add(passed), monotonic, uptime
	if !isPossible(c.counted) && isPossible(system) { // the first date of a node without a record
		c.counted = system
	}
	faded := max(passed, 0) / fading
	c.steps -= min(max(c.steps, -faded), faded)
}

// fitsRecord reports whether an unverified node may have been down until a date.
func (c *Clock) fitsRecord(t time.Time) bool {
	d := t.Sub(c.counted)
	return isPossible(t) && c.downtime >= 0 && -maxStep <= d && d <= c.downtime
}

func (c *Clock) trust(t time.Time) {
	c.counted, c.verified, c.disputed, c.offset = t, true, nil, 0
	c.history.settle(t)
	c.signedAhead = signatureList{}
}

// evaluate lets a lone node follow a plausible system clock, and returns the reading.
func (c *Clock) evaluate() Reading {
	doubt := c.doubtInCluster()
	if c.alone {
		doubt = c.followAlone()
	}
	r := Reading{Earliest: c.counted, Best: c.best(), Latest: c.counted, Counted: c.counted, System: c.system,
		Skew: c.system.Sub(c.counted.Add(c.offset)), Doubt: doubt}
	if (c.alone || !c.verified) && isPossible(c.system) {
		r.cover(c.system)
	} else if !isPossible(c.counted) { // nothing is known
		r.cover(time.Unix(0, 0))
	}
	c.history.reach(r.Best)
	r.Era = c.history.Era
	if c.alone && doubt != "" {
		r.Binding = r.Era
	}
	r.cover(r.Best)
	for _, s := range c.disputed {
		if t := s.at(c.uptime).Best; isPossible(t) {
			r.cover(t)
		}
	}
	return r
}

// followAlone trusts the system clock, or returns why not.
func (c *Clock) followAlone() (doubt string) {
	const advice = ": set the system clock, or if it is right, run 'bucketdb cluster confirm-clock'"
	switch ahead := c.system.Sub(c.counted); {
	case !isPossible(c.system):
		return c.impossible()
	case c.verified && (c.steps+ahead).Abs() > maxStep:
		return "the clock has jumped to " + relative(c.steps+ahead) + " the time that the node has counted" + advice
	case c.verified:
		c.steps += ahead
	case c.downtime < 0:
		return "the node cannot read when it last ran" + advice
	case !c.fitsRecord(c.system):
		return "the node has started " + relative(ahead) + " its last record" + advice
	}
	c.trust(c.system)
	return ""
}

func (c *Clock) impossible() string {
	return fmt.Sprintf("the system clock shows the year %d, which cannot be right: set it", c.system.UTC().Year())
}

func relative(d time.Duration) string {
	const day = 24 * time.Hour
	amount := d.Abs().Round(time.Second).String()
	if d.Abs() >= 2*day {
		amount = fmt.Sprint(int64(d.Abs().Round(day)/day), " days")
	}
	if d < 0 {
		return amount + " before"
	}
	return amount + " after"
}

func (c *Clock) best() time.Time {
	switch {
	case c.verified:
		return c.counted
	case c.fitsRecord(c.system):
		return c.system
	}
	for _, s := range c.disputed {
		if t := s.at(c.uptime).System; c.fitsRecord(t) {
			return t
		}
	}
	if isPossible(c.system) && c.system.After(c.counted) { // downtime explains that, and nothing explains the opposite
		return c.system
	}
	return c.counted
}

// Confirm makes a lone node trust its system clock, durably. The operator states the date, so that a
// wrong clock is not confirmed by mistake. It fails with KindConflict if the clock differs from that,
// or if the node is not alone.
func (c *Clock) Confirm(now time.Time) (err error) {
	c.update(func() {
		switch ahead := c.system.Sub(now); {
		case !c.alone:
			err = object.Errorf(object.KindConflict, "a cluster goes by the majority of its clocks, which needs no confirmation: synchronize them with NTP")
		case !isPossible(c.system):
			err = object.Errorf(object.KindConflict, "%s", c.impossible())
		case ahead.Abs() > maxStep:
			err = object.Errorf(object.KindConflict, "the node's clock says %s, which is %s yours: set the one that is wrong",
				c.system.UTC().Format(time.RFC3339), relative(ahead))
		default:
			c.trust(c.system)
			c.steps = 0
		}
	})
	if err != nil {
		return err
	}
	return c.Save()
}

// Report observes the clock, and logs when a doubt begins or ends.
func (c *Clock) Report() {
	r := c.Observe()
	if r.Doubt == uncompared { // the silent nodes are the fault
		return
	}
	c.mu.Lock()
	changed := c.warned != (r.Doubt != "")
	c.warned = r.Doubt != ""
	c.mu.Unlock()
	if changed && r.Doubt != "" {
		c.o.Log.Warn("the node distrusts the date, and deletes nothing by age", "why", r.Doubt)
	} else if changed {
		c.o.Log.Info("the node trusts the date again")
	}
}
