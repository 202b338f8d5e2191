package peers

import (
	"time"
)

// The cluster tests of package replication reach private state through these functions.

// SetClockSkew records that a node's clock is ahead of this one's.
func SetClockSkew(tr *Tracker, node string, ahead time.Duration) { tr.table.recordSkew(node, ahead, 0) }
