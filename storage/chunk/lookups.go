package chunk

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// lookups counts the calls that search the disks one after another, without the lock of an ID. Such
// a call would miss a chunk that moved to a disk that it has searched from one that it has not. So a
// move deletes the old copy only after a grace period, as in read-copy-update.
type lookups struct {
	phase  atomic.Uint32
	active [2]atomic.Int64 // by the phase in which they began
}

// begin must precede the caller's look at the list of disks. Pass its result to end.
func (l *lookups) begin() *atomic.Int64 {
	count := &l.active[l.phase.Load()%2]
	count.Add(1)
	return count
}

func (*lookups) end(count *atomic.Int64) { count.Add(-1) }

// awaitEarlier returns once every lookup has ended that was in progress at its call. It sees each
// counter at zero, while new lookups use the other. Calls must not overlap.
func (l *lookups) awaitEarlier(ctx context.Context) error {
	for range l.active {
		count := &l.active[(l.phase.Add(1)-1)%2]
		for pauses := wait.Doubling(time.Millisecond, time.Second, 0); count.Load() > 0; {
			progress.Note(ctx) // the listing of a rebuild may last for hours
			if err := wait.Sleep(ctx, pauses.NextBackOff()); err != nil {
				return err
			}
		}
	}
	return nil
}
