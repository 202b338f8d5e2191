package chunks

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CompareOnce fetches all live chunks that this node lacks. remaining reports that some could not
// be fetched.
func (mgr *Manager) CompareOnce(ctx context.Context) (remaining bool, err error) {
	mgr.watermarks.discard()
	return mgr.catchUp(ctx)
}

// catchUp is compare, after which the status no longer shows a repair as waiting.
func (mgr *Manager) catchUp(ctx context.Context) (remaining bool, err error) {
	counts := &mgr.Moves.counts
	reported := counts.reportedMissing.Load()
	defer mgr.SaveWatermarks()
	c, err := mgr.compare(ctx)
	if err != nil {
		return true, err
	}
	counts.reportedMissing.Add(-reported)
	counts.compared.Store(mgr.watermarks.endPass(c.generation).Unix())
	return mgr.endRebuild(c.rebuild) || counts.backlog.sum().chunks > 0, nil
}

// comparison is one pass over the owners.
type comparison struct {
	*Manager
	rebuild    *rebuild
	generation int // of the watermarks
	margins    *margins
}

// compare fetches the chunks that this node lacks after the owners' watermarks.
func (mgr *Manager) compare(ctx context.Context) (*comparison, error) {
	c := &comparison{Manager: mgr, rebuild: &rebuild{}, margins: newMargins(mgr)}
	if !mgr.hasAnySlot() {
		mgr.Moves.counts.backlog.reset()
		mgr.watermarks.discard()
		c.generation = mgr.watermarks.currentGeneration()
		return c, nil
	}
	c.rebuild = mgr.beginRebuild(ctx)
	mgr.SaveWatermarks() // a discard must outlast a crash during the pass
	c.generation = mgr.watermarks.currentGeneration()
	queue := newRepairQueue()
	var fetching errgroup.Group
	fetching.Go(func() (errs error) { // at once, but the counting does not wait for it: it may take days
		for part, ok := queue.take(); ok; part, ok = queue.take() {
			errs = errors.Join(errs, c.fetchMissing(ctx, part))
		}
		return errs
	})
	var errs []error
	for owner := range mgr.Coord.PartitionIDs(txn.FirstData) {
		if ctx.Err() != nil {
			break
		}
		errs = append(errs, c.count(ctx, owner, queue)) // a partition without a leader must not delay the others
	}
	queue.close()
	return c, errors.Join(append(errs, fetching.Wait(), ctx.Err())...)
}

// count enters what this node lacks of an owner into the backlog and the queue.
func (c *comparison) count(ctx context.Context, owner object.PartitionID, queue *repairQueue) error {
	var found deficit
	seen := map[int]bool{}
	add, flush := c.margins.batched(ctx, func(chunk namespace.ChunkRef, margin int) {
		found.add(chunk, 1)
		seen[margin] = true
	})
	through, err := c.eachMissing(ctx, owner, c.rebuild, add)
	if err != nil {
		return err
	}
	flush()
	c.Moves.counts.backlog.change(owner, func(l *deficit) { *l = deficit{found.chunks, found.bytes, min(l.lost, found.chunks)} })
	if found.chunks == 0 {
		c.watermarks.raise(c.generation, owner, through)
	}
	queue.add(owner, seen)
	return nil
}

// fetchMissing fetches the live chunks of a part that this node lacks.
func (c *comparison) fetchMissing(ctx context.Context, part repairPart) error {
	owner := part.owner
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(c.fetchers())
	backlog, remaining := &c.Moves.counts.backlog, deficit{} // the backlog's lock guards remaining
	fetch := func(chunk namespace.ChunkRef) {
		g.Go(func() error {
			ok, lost, err := c.restore(gctx, chunk, c.rebuild)
			if !part.last && (lost || !ok) { // the last part meets it again, and counts it
				return err
			}
			backlog.change(owner, func(l *deficit) {
				if lost {
					remaining.lost++
					l.lost = max(l.lost, remaining.lost)
				}
				if ok {
					l.add(chunk, -1)
				} else {
					remaining.add(chunk, 1)
				}
			})
			return err
		})
	}
	add, flush := fetch, func() {}
	if !part.last {
		add, flush = c.margins.batched(gctx, func(chunk namespace.ChunkRef, margin int) {
			if margin <= part.margin {
				fetch(chunk)
			}
		})
	}
	through, err := c.eachMissing(gctx, owner, c.rebuild, add)
	flush()
	if err := cmp.Or(g.Wait(), err); err != nil || !part.last {
		return err
	}
	backlog.change(owner, func(l *deficit) { *l = remaining })
	if remaining == (deficit{}) {
		c.watermarks.raise(c.generation, owner, through)
	}
	return nil
}
