package txn

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DeferUnstage leaves a staged content to the sweeper, because an indeterminate entry may use it.
func (co *Coordinator) DeferUnstage(part object.PartitionID, c object.ContentID) {
	co.unstages.add(part, c)
}

// DropDeferredStaging unstages the contents that were passed to DeferUnstage no later than before.
// Those that fail stay on the list.
func (co *Coordinator) DropDeferredStaging(ctx context.Context, before time.Time) error {
	var errs []error
	unresponsive := map[object.PartitionID]bool{} // wait for each partition's timeout only once
	for c, part := range co.unstages.take(before) {
		if unresponsive[part] || ctx.Err() != nil {
			co.DeferUnstage(part, c)
			continue
		}
		step, cancel := co.Background.Detached()
		// Propose puts the content back on the list if it fails.
		_, err := co.Propose(step, part, &namespace.Command{Unstage: &namespace.Unstage{Content: c}})
		cancel()
		if err == nil {
			progress.Note(ctx)
		}
		unresponsive[part] = object.IsKind(err, object.KindTimeout) || object.IsKind(err, object.KindUnavailable)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// maxDeferredUnstages bounds memory. Contents beyond it are reclaimed after the next restart.
const maxDeferredUnstages = 1 << 16

// deferredUnstages lists staged contents that an indeterminate entry may use or create. The sweeper
// unstages them once that entry is in the log or never will be. If it was applied, unstaging does
// nothing.
type deferredUnstages struct {
	mu   sync.Mutex
	list map[object.ContentID]deferredUnstage
}

type deferredUnstage struct {
	part  object.PartitionID
	since time.Time
}

func (l *deferredUnstages) add(part object.PartitionID, c object.ContentID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.list == nil {
		l.list = map[object.ContentID]deferredUnstage{}
	}
	if len(l.list) < maxDeferredUnstages {
		l.list[c] = deferredUnstage{part, time.Now()}
	}
}

// take removes and returns the contents that were added no later than before.
func (l *deferredUnstages) take(before time.Time) map[object.ContentID]object.PartitionID {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := map[object.ContentID]object.PartitionID{}
	for c, o := range l.list {
		if !o.since.After(before) {
			out[c] = o.part
			delete(l.list, c)
		}
	}
	return out
}
