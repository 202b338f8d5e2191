package transport

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/pace"
)

const (
	// paceBurst is how far ahead of its rate a pace lets go, in time: timers are coarse.
	paceBurst = 50 * time.Millisecond
	// snapshotStreams is how many snapshots are sent at a time: each keeps a state and
	// a piece of the log at its leader, so a few quick ones are better than many slow.
	snapshotStreams = 4
)

// snapshotLimits bounds the number and the total rate of the snapshots that a node sends.
type snapshotLimits struct {
	*pace.Pacer
	streams chan struct{} // one token for each snapshot being sent
}

func newSnapshotLimits(rate int64) *snapshotLimits {
	return &snapshotLimits{pace.New(rate, paceBurst), make(chan struct{}, snapshotStreams)}
}

// begin waits for its turn; end gives it up.
func (p *snapshotLimits) begin(ctx context.Context) (end func(), err error) {
	select {
	case p.streams <- struct{}{}:
		return func() { <-p.streams }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// SnapshotRate is the rate now, in bytes a second.
func (n *Node) SnapshotRate() int64 { return n.pace.Rate() }

// SetSnapshotRate changes Options.SnapshotRate, also for what is under way.
func (n *Node) SetSnapshotRate(bytesPerSecond int64) {
	if bytesPerSecond <= 0 {
		bytesPerSecond = DefaultSnapshotRate
	}
	n.pace.SetRate(bytesPerSecond)
}
