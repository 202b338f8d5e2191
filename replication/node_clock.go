package replication

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/clock"
)

// ClockReading is what a node knows about the date.
type ClockReading = clock.Reading

// ReadClock returns the node's trusted time, or the range in which it is in doubt. It never waits.
func (n *Node) ReadClock() ClockReading { return n.cluster.Clock.Read() }

// Now returns the date by which credentials are issued and expire.
func (n *Node) Now() time.Time { return n.ReadClock().Best }

// DateFor returns the date by which to judge a request or link whose signature has a date. That is Now,
// unless the node is in doubt.
func (n *Node) DateFor(signature string, signed time.Time, skew time.Duration, isLink bool) time.Time {
	return n.cluster.Clock.DateFor(signature, signed, skew, isLink)
}

// NoteSignature tells the node that a genuine signature was admitted by a date from DateFor.
func (n *Node) NoteSignature(signature string, signed, by time.Time) {
	n.cluster.Clock.NoteSignature(signature, signed, by)
}

// ConfirmClock makes a lone node trust its system clock, which must be close to now. Deletion by age
// then resumes. It fails with KindConflict otherwise, and in a cluster.
func (n *Node) ConfirmClock(now time.Time) error { return n.cluster.Clock.Confirm(now) }

// startClock verifies the date, and keeps watching and recording it. A disk that hangs must not stop
// the watching.
func (n *Node) startClock() {
	c := n.cluster.Clock
	save := func() { n.background.LogFailure("recording the date", c.SaveIfDue()) }
	n.peers.CompareClocks()
	c.Report()
	save()
	n.background.Go(func() { n.background.Every(clock.Tick, c.Report) })
	n.background.Go(func() { n.background.Every(clock.Tick, save) })
}
