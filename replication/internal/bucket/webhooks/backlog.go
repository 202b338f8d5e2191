package webhooks

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// backlogs is what a worker has read of the events that a split has left in other partitions. Those only
// become fewer, so an old read holds back too many events, never too few.
type backlogs struct {
	read   map[object.PartitionID]int64 // up to which Backlog.Through
	oldest map[string]int64             // the time of each key's first event
	held   bool                         // an event has had to wait
}

// holds reports whether an event must wait for an earlier one of its key.
func (b *backlogs) holds(e *namespace.Posted) bool {
	first, pending := b.oldest[e.Key]
	waits := pending && first < e.Time
	b.held = b.held || waits
	return waits
}

// readBacklogs adds to b the backlogs that it lacks. Call it after reading the events to send.
func (dp *Dispatcher) readBacklogs(p *txn.Partition, bucket object.InodeID, b *backlogs) error {
	ctx, r := dp.Background.Context(), p.Local()
	if r == nil {
		return object.Errorf(object.KindUnavailable, "partition %d has left this node", p.ID)
	}
	var list []namespace.Backlog
	err := txn.InLocalView(ctx, r, func(v *namespace.View) (err error) {
		list, err = v.Backlogs(bucket)
		return err
	})
	if err != nil {
		return err
	}
	for _, backlog := range list {
		box := outboxID{backlog.Partition, bucket}
		if dp.isDrained(bucket, backlog) || b.read[box.partition] >= backlog.Through {
			continue
		}
		if b.read == nil {
			b.read, b.oldest = map[object.PartitionID]int64{}, map[string]int64{}
		}
		err := dp.Coord.InView(ctx, box.partition, func(v *namespace.View) error { return dp.readBacklog(v, box, backlog.Through, b) })
		if err != nil {
			return err
		}
		b.read[box.partition] = backlog.Through
	}
	return nil
}

func (dp *Dispatcher) isDrained(bucket object.InodeID, backlog namespace.Backlog) bool {
	drained, _ := dp.Outboxes.drained.Get(outboxID{backlog.Partition, bucket})
	expired := dp.dateForExpiry().UnixNano() - int64(maxEventAge) // older events are dropped, not sent
	return max(drained, expired) >= backlog.Through
}

// drainedIn returns the backlogs that a partition can forget. A later call finds those that it misses.
func (dp *Dispatcher) drainedIn(p *txn.Partition, bucket object.InodeID) (list []namespace.Backlog) {
	if r := p.Local(); r != nil {
		_ = txn.InLocalView(dp.Background.Context(), r, func(v *namespace.View) (err error) {
			list, err = v.Backlogs(bucket)
			return err
		})
	}
	return slices.DeleteFunc(list, func(backlog namespace.Backlog) bool { return !dp.isDrained(bucket, backlog) })
}

func (dp *Dispatcher) readBacklog(v *namespace.View, box outboxID, through int64, b *backlogs) error {
	for after, first := dp.Outboxes.cursor(box), true; ; first = false {
		list, err := v.Notices(box.bucket, after, BatchSize)
		if err != nil {
			return err
		}
		if first && (len(list) == 0 || list[0].Time > through) {
			dp.Outboxes.drained.Add(box, through)
		}
		for _, e := range list {
			if e.Time > through {
				return nil
			}
			if known, ok := b.oldest[e.Key]; !ok || e.Time < known {
				b.oldest[e.Key] = e.Time
			}
			after = e.ID
		}
		if len(list) < BatchSize {
			return nil
		}
	}
}
