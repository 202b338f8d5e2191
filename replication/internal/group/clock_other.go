//go:build !linux

package group

import "time"

// Go's clock may stop while the machine is suspended, so a leader takes no lease here.
const hasLeaseClock = false

func leaseClock() time.Duration { return 0 }
