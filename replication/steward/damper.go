package steward

import (
	"sync"
	"time"
)

// The delay of a step up, after one that a step down has followed. See "Full nodes" in
// ../control/DESIGN.md.
const (
	minReturnDelay = 10 * time.Minute
	maxReturnDelay = 24 * time.Hour
)

// damper keeps data that does not fit from returning to this node again and again. It is safe for
// concurrent use.
type damper struct {
	mu    sync.Mutex
	shed  uint8     // control.Node.Shed, as last seen
	rose  time.Time // the last step up, until a step down follows
	fell  time.Time // the last step down
	delay time.Duration
}

// note follows the steps of this node's share.
func (d *damper) note(shed uint8, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case shed < d.shed:
		d.rose = now
	case shed > d.shed:
		if now.Sub(d.rose) < maxReturnDelay {
			d.delay = min(max(2*d.delay, minReturnDelay), maxReturnDelay)
		} else if !d.rose.IsZero() {
			d.delay = 0
		}
		d.rose, d.fell = time.Time{}, now
	}
	d.shed = shed
}

// delays reports whether the next step up must wait.
func (d *damper) delays(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Sub(d.fell) < d.delay
}

// space returns control.NodeSeen's Free and Steady of this node. Call it after reading the adopted
// epoch and the replica records, for which it then holds.
func (s *Steward) space(nearFull bool) (free uint8, steady bool) {
	free, steady = s.cfg.Space()
	return free, steady && (nearFull || !s.damper.delays(s.cfg.now()))
}
