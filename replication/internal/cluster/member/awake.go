package member

import (
	"sync"
	"time"
)

// AwakeClock counts only the time in which a node could have heard from its clients: not before it
// serves, and not while its process is stopped or its machine suspended. Whatever clients have to renew
// expires by it, so that an outage costs them nothing. It is safe for concurrent use.
type AwakeClock struct {
	uptime func() time.Duration
	// Tick is how often Now must be called. A longer pause than maxMissed of them counts as that many.
	Tick time.Duration

	mu            sync.Mutex // guards the fields below
	started       bool
	last          time.Duration // uptime at the latest reading
	awake, asleep time.Duration
}

const maxMissed = 3

// NewAwakeClock returns a clock for leases of a period. It stands until Start.
func NewAwakeClock(uptime func() time.Duration, period time.Duration) *AwakeClock {
	return &AwakeClock{uptime: uptime, Tick: min(max(period/30, 50*time.Millisecond), time.Second)}
}

// Start is called when the node begins to serve.
func (c *AwakeClock) Start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started, c.last = true, c.uptime()
}

// Now returns the time that has counted since Start.
func (c *AwakeClock) Now() time.Duration {
	awake, _ := c.read()
	return awake
}

// Asleep returns the time that has not.
func (c *AwakeClock) Asleep() time.Duration {
	_, asleep := c.read()
	return asleep
}

func (c *AwakeClock) read() (awake, asleep time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.started {
		now := c.uptime()
		counted := min(now-c.last, maxMissed*c.Tick)
		c.awake, c.asleep, c.last = c.awake+counted, c.asleep+now-c.last-counted, now
	}
	return c.awake, c.asleep
}
