package txn

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// maxCrossingPause bounds a pause, in case the node that asked for it fails.
const maxCrossingPause = 2 * time.Second

// crossingPause has the time at which the current pause ends, or nil.
type crossingPause struct{ until atomic.Pointer[time.Time] }

// PauseCrossings delays this node's entries that change namespace.Crossings, or ends that delay. It
// gives the recount a moment in which all partitions can be read as one.
func (co *Coordinator) PauseCrossings(pause bool) {
	var until *time.Time
	if pause {
		until = new(time.Time)
		*until = time.Now().Add(maxCrossingPause)
	}
	co.crossings.until.Store(until)
}

// await returns once a command may be proposed, or ctx has ended. It waits for one pause at most.
func (p *crossingPause) await(ctx context.Context, cmd *namespace.Command) {
	until := p.until.Load()
	if until == nil || cmd.Decide == nil && cmd.Split == nil {
		return
	}
	for attempt := 0; p.until.Load() == until && time.Now().Before(*until); attempt++ {
		if background.Backoff(ctx, min(attempt, 4)) != nil {
			return
		}
	}
}
